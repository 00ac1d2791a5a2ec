"""`cluster.version` rises only when every node supports the level, and gates what older nodes cannot read."""

import random
from collections.abc import Callable
from typing import Any

import cbor2
import pytest
from msgspec.structs import replace

from kafkawire.access.acls import Acl
from kafkawire.errors import ErrorCode
from kafkawire.versions.admin import UpgradeType
from metadata.controller.commands.acl_commands import AclCreation, CreateAcls
from metadata.controller.commands.feature_commands import FeatureUpdate, FinalizeFeatures, SettleLevel
from metadata.controller.commands.token_commands import CreateDelegationToken
from metadata.controller.controller import Controller
from metadata.controller.decision import ControllerConfig
from metadata.image import EMPTY_IMAGE
from metadata.levels import (
    BROKER_FEATURES,
    CLUSTER_VERSION,
    ELR_VERSION,
    FOUNDING,
    KRAFT_VERSION,
    NEWEST_LEVEL,
    finalized,
    level_of,
)
from metadata.records import (
    AccessControlEntryRecord,
    FeatureLevelRecord,
    RemoveAccessControlEntryRecord,
    SecuredListener,
    SupportedFeature,
)
from metadata.replay import replay
from metadata.serde import UnknownRecordError, decode_record, encode_record
from metadata.snapshot import decode_snapshot, encode_snapshot

UP, DOWN, UNSAFE = UpgradeType
READ = AclCreation(2, "orders", 3, "User:ann", "*", 3, 3)
SECURITY_COMMANDS = [CreateAcls((READ,)), CreateDelegationToken("t", b"t", "User:ann", "User:ann")]


def change(*updates: tuple[str, int, int]) -> FinalizeFeatures:
    return FinalizeFeatures(tuple(FeatureUpdate(*each) for each in updates))


FINALIZE = change((CLUSTER_VERSION, NEWEST_LEVEL, UP))


@pytest.fixture
def upgraded(make_cluster: Callable[..., Any]) -> Any:
    """A cluster of an earlier release, whose brokers 1 and 2 have this release now."""
    cluster = make_cluster()
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, 0))
    cluster.start(1, 2)
    cluster.take_over()
    return cluster


def see_controllers(cluster: Any, levels: dict[int, int | None]) -> None:
    cluster.controller._controller.controller_support = lambda: levels


def old_registration(cluster: Any, broker_id: int, **fields: Any) -> Any:
    return replace(cluster.registration(broker_id), features=(), **fields)


@pytest.mark.parametrize(
    ("seen", "features"),
    [
        ([{}], {CLUSTER_VERSION: NEWEST_LEVEL}),
        ([{2: NEWEST_LEVEL, 3: NEWEST_LEVEL + 1}], {CLUSTER_VERSION: NEWEST_LEVEL}),
        ([{2: NEWEST_LEVEL, 3: None}, {2: None, 3: NEWEST_LEVEL}], {FOUNDING: 1}),
        ([{2: None}, {2: NEWEST_LEVEL}], {CLUSTER_VERSION: NEWEST_LEVEL}),
        ([{2: 0, 3: None}, {2: NEWEST_LEVEL, 3: NEWEST_LEVEL}], {}),
        ([{2: None}, {2: 0}, {2: NEWEST_LEVEL}], {}),
    ],
    ids=["alone", "all new", "one absent", "a late new voter", "an old voter", "a late old voter"],
)
def test_the_level_of_a_new_cluster_follows_its_voters(seen: list[Any], features: dict[str, int]) -> None:
    controller = Controller(ControllerConfig("c"), EMPTY_IMAGE, 1, 0.0, random.Random(1))
    controller.controller_support = iter(seen).__next__
    image = replay(EMPTY_IMAGE, controller.begin(EMPTY_IMAGE).step(EMPTY_IMAGE), 0)
    for _ in seen[1:]:
        image = replay(image, controller.decide(image, SettleLevel(), 0.0, 0).step(image), image.next_offset)
    assert image.features == features


def test_an_upgraded_cluster_keeps_its_level_until_the_command(upgraded: Any) -> None:
    upgraded.ask(SettleLevel())
    assert upgraded.image.features == {}
    upgraded.ask(FINALIZE)
    assert upgraded.image.features == {CLUSTER_VERSION: NEWEST_LEVEL}


def test_the_level_needs_every_broker_and_every_controller(upgraded: Any) -> None:
    upgraded.ask(old_registration(upgraded, 3))
    see_controllers(upgraded, {102: 0, 103: None})
    assert upgraded.refused(FINALIZE).message.endswith("Upgrade these nodes first: broker 3, controller 102.")
    upgraded.pass_time(60)
    upgraded.register(3)
    see_controllers(upgraded, {102: NEWEST_LEVEL, 103: None})
    assert upgraded.refused(FINALIZE).message.endswith("their release is unknown: controller 103.")
    see_controllers(upgraded, {102: NEWEST_LEVEL, 103: NEWEST_LEVEL})
    upgraded.ask(FINALIZE)
    assert level_of(upgraded.image, CLUSTER_VERSION) == NEWEST_LEVEL


@pytest.mark.parametrize("level", [1, 3, NEWEST_LEVEL + 1])
def test_only_defined_levels_are_accepted(upgraded: Any, level: int) -> None:
    assert upgraded.refused(change((CLUSTER_VERSION, level, UP))).code is ErrorCode.INVALID_UPDATE_VERSION


def test_other_features_change_only_once_old_nodes_are_excluded(upgraded: Any) -> None:
    others = (KRAFT_VERSION, 1, UP), (ELR_VERSION, 0, DOWN)
    for each in others:
        assert "needs cluster.version 5" in upgraded.refused(change(each)).message
    upgraded.ask(change(*others, (CLUSTER_VERSION, NEWEST_LEVEL, UP)))
    assert (level_of(upgraded.image, KRAFT_VERSION), level_of(upgraded.image, ELR_VERSION)) == (1, 0)
    assert finalized(decode_snapshot(encode_snapshot(upgraded.image))) == finalized(upgraded.image)
    for name, level in ((KRAFT_VERSION, 0), (CLUSTER_VERSION, 4), (CLUSTER_VERSION, 0)):
        assert "Can't downgrade" in upgraded.refused(change((name, level, UNSAFE))).message


def test_a_broker_needs_the_level_of_the_cluster(upgraded: Any) -> None:
    future = (SupportedFeature(CLUSTER_VERSION, NEWEST_LEVEL, NEWEST_LEVEL + 1),)
    assert (
        "broker 3 is too new" in upgraded.refused(replace(upgraded.registration(3), features=future)).message
    )
    upgraded.ask(FINALIZE)
    refused = upgraded.refused(old_registration(upgraded, 3))
    assert (refused.code, refused.code.retriable) == (ErrorCode.UNSUPPORTED_VERSION, False)
    assert "broker 3 is too old" in refused.message
    upgraded.ask(replace(upgraded.registration(3), features=future))
    assert [each.features for each in upgraded.image.brokers.values()] == [*[BROKER_FEATURES] * 2, future]


@pytest.mark.parametrize("command", SECURITY_COMMANDS, ids=["acl", "token"])
def test_acls_and_tokens_need_level_4(upgraded: Any, command: Any) -> None:
    assert "needs cluster.version 4" in upgraded.refused(command).message
    upgraded.ask(change((CLUSTER_VERSION, 4, UP)))
    upgraded.ask(command)
    assert upgraded.image.acls or upgraded.image.delegation_tokens
    upgraded.ask(old_registration(upgraded, 3))  # 0.3.0 reads level 4, and states no level


@pytest.mark.parametrize("command", SECURITY_COMMANDS, ids=["acl", "token"])
@pytest.mark.parametrize("sign", ["an acl", "a secured broker", "founding"])
def test_a_cluster_that_may_use_acls_and_tokens_keeps_them(upgraded: Any, command: Any, sign: str) -> None:
    acl = Acl.from_codes(*READ)
    if sign == "founding":
        upgraded.inherit(FeatureLevelRecord(FOUNDING, 1))
    elif sign == "an acl":
        upgraded.inherit(AccessControlEntryRecord(acl))
        upgraded.take_over()
        upgraded.inherit(RemoveAccessControlEntryRecord(acl))
    else:
        upgraded.ask(old_registration(upgraded, 3, secured_listeners=(SecuredListener("PLAINTEXT", "SSL"),)))
        upgraded.take_over()
        upgraded.pass_time(60)
        upgraded.register(3)
    upgraded.ask(command)
    assert upgraded.image.acls or upgraded.image.delegation_tokens


def test_only_a_level_that_excludes_old_nodes_is_unreadable_for_them() -> None:
    def version(name: str, level: int) -> int:
        return int(cbor2.loads(encode_record(FeatureLevelRecord(name, level)))[1])

    assert (version(FOUNDING, 1), version(CLUSTER_VERSION, 4), version(CLUSTER_VERSION, 5)) == (0, 0, 5)
    with pytest.raises(UnknownRecordError, match=r"has cluster\.version 99, and this release supports"):
        decode_record(encode_record(FeatureLevelRecord(CLUSTER_VERSION, 99)))


@pytest.mark.parametrize("disabled_after", [0, 1, 2], ids="after {} failures".format)
def test_without_elr_only_the_last_member_of_the_isr_is_elected(
    make_cluster: Callable[..., Any], disabled_after: int
) -> None:
    cluster = make_cluster()
    cluster.start(1, 2, 3)
    cluster.create("t", (1, 2, 3), min_insync_replicas="3")
    for failures, broker_id in enumerate((3, 2, 1)):
        if failures == disabled_after:
            cluster.ask(change((ELR_VERSION, 0, DOWN)))
        cluster.fence(broker_id)
    cluster.heartbeat(2)
    assert not cluster.partition().has_leader
    cluster.heartbeat(1)
    partition = cluster.partition()
    assert (partition.leader, partition.elr, partition.recovering) == (1, (), False)


def test_a_quorum_becomes_dynamic_only_with_all_its_voters(make_cluster: Callable[..., Any]) -> None:
    cluster = make_cluster()
    request = change((KRAFT_VERSION, 1, UP))
    see_controllers(cluster, {2: NEWEST_LEVEL, 3: None})
    assert cluster.refused(request).message.endswith("their directory id is unknown: controller 3.")
    see_controllers(cluster, {2: NEWEST_LEVEL, 3: NEWEST_LEVEL})
    cluster.ask(request)
    assert cluster.image.features[KRAFT_VERSION] == 1

"""Epochs and targets of KIP-848 groups, and the partitions that members own between two targets."""

from typing import Any

import pytest

from coordinator.decision import LogRecord
from coordinator.group.consumer.formats import decode, encode
from coordinator.group.consumer.members import ConsumerMember, CurrentAssignment
from coordinator.group.consumer.records import (
    EpochChange,
    GroupEpoch,
    MemberChange,
    ProgressChange,
    TargetChange,
    TargetEpochChange,
)
from kafkawire.consumer_protocol import Subscription, write_subscription
from kafkawire.errors import ErrorCode

ALL = [("t", number) for number in range(4)]
CLASSIC = {"protocols": {"range": write_subscription(Subscription(1, ("t",)))}, "requires_member_id": False}


@pytest.fixture
def host(make_groups: Any) -> Any:
    host = make_groups()
    host.set_topics(t=4, u=2)
    return host


@pytest.fixture
def paced(make_groups: Any) -> Any:
    """Groups that are assigned at most once a second."""
    host = make_groups(consumer={"assignment_interval_ms": 1000})
    host.set_topics(t=4, u=2)
    return host


def group(host: Any) -> Any:
    return host.shard.consumer.groups["g"]


def named(host: Any, assignment: Any) -> list[tuple[str, int]]:
    return sorted((host.topics.name_of(topic), number) for topic, number in assignment)


# -- epochs ---------------------------------------------------------------------------------------


def test_the_first_assignment_has_epoch_2(host: Any) -> None:
    assert host.come("a").epoch == 2
    assert host.replayed().consumer.groups["g"].epoch == 2


def test_a_stored_group_with_an_assignment_in_epoch_1_goes_on(host: Any) -> None:
    owned = frozenset((host.topics.id_of("t"), number) for number in range(4))
    for change in (
        MemberChange("g", "a", ConsumerMember("a", topics=("t",), rebalance_timeout_ms=30_000)),
        EpochChange("g", GroupEpoch(1, host.topics.hash_of(["t"]))),
        TargetChange("g", "a", owned),
        TargetEpochChange("g", 1),
        ProgressChange("g", "a", CurrentAssignment(1, assigned=owned)),
    ):
        host.log.append(LogRecord(*encode(change), host.clock.now_ms, len(host.log)))
    host.reload()
    reply = host.beat("a", 1, owned=ALL)
    assert (reply.epoch, reply.assignment, group(host).state, len(host.log)) == (1, None, "Stable", 5)
    assert host.come("b").epoch == 2


def test_a_member_that_upgrades_a_group_before_its_first_generation_gets_epoch_2(make_groups: Any) -> None:
    host = make_groups(initial_rebalance_delay_ms=3000)
    host.set_topics(t=4)
    waiting = host.join(**CLASSIC)
    assert host.come("new").epoch == 2
    assert host.join(waiting.reply.member_id, **CLASSIC).reply.generation == 2


def test_a_static_member_that_upgrades_a_group_without_an_assignment_gets_one(make_groups: Any) -> None:
    host = make_groups(initial_rebalance_delay_ms=3000)
    host.set_topics(t=4)
    host.join(**CLASSIC, instance_id="static")
    assert named(host, host.come("new", instance_id="static").assignment) == ALL


def test_an_empty_group_needs_no_assignment(host: Any) -> None:
    host.come("a")
    host.beat("a", -1)
    assert group(host).target_epoch == group(host).epoch


def test_a_member_keeps_its_epoch_from_one_revocation_to_the_next(host: Any) -> None:
    epoch = host.come("a").epoch
    host.come("b")
    kept = named(host, host.beat("a", epoch, owned=ALL).assignment)
    host.come("c")
    host.come("d")
    reply = host.beat("a", epoch, owned=kept)
    assert (reply.epoch, len(reply.assignment)) == (epoch, 1)


@pytest.mark.parametrize("state", ["revoking", "waiting"])
def test_a_fenced_member_joins_again_in_any_state(host: Any, state: str) -> None:
    epoch = host.come("a").epoch
    host.come("b")
    host.beat("a", epoch, owned=ALL)
    reply = host.come("a" if state == "revoking" else "b")
    assert (reply.epoch, len(reply.assignment)) == (epoch + 1, 2 if state == "revoking" else 0)


def test_removing_an_expression_begins_an_epoch(host: Any) -> None:
    epoch = host.come("a", regex="t").epoch
    assert host.beat("a", epoch, regex="").epoch == epoch + 1


# -- static members -------------------------------------------------------------------------------


def test_the_assignor_changes_with_the_majority_of_returning_static_members(host: Any) -> None:
    for name in "abc":
        epoch = host.come(name, instance_id=name, assignor="uniform").epoch
    for name in "abc":
        host.beat(name, -2, instance_id=name)
    epochs = [host.come(name * 2, instance_id=name, assignor="range").epoch for name in "abc"]
    assert epochs == [epoch, epoch + 1, epoch + 1]
    assert [named(host, group(host).targets[each]) for each in ("bb", "cc")] == [[("t", 2)], [("t", 3)]]


def test_asking_for_the_default_assignor_begins_no_epoch(host: Any) -> None:
    epoch = host.come("a").epoch
    assert host.beat("a", epoch, assignor="uniform").epoch == epoch


@pytest.mark.parametrize("protocol", ["consumer", "classic"])
def test_a_static_member_returns_to_a_full_group(make_groups: Any, protocol: str) -> None:
    host = make_groups(consumer={"max_size": 2})
    host.set_topics(t=4)
    host.come("a")
    epoch = host.come("b", instance_id="one").epoch
    assert host.come("c", instance_id="two") is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert host.come("c", instance_id="one") is ErrorCode.UNRELEASED_INSTANCE_ID
    host.beat("b", -2, instance_id="one")
    if protocol == "consumer":
        assert host.come("c", instance_id="one").epoch == epoch
    else:
        assert host.join(instance_id="one", **CLASSIC).reply.generation == epoch


def test_a_static_member_returns_to_a_full_classic_group(make_groups: Any) -> None:
    host = make_groups(max_size=1)
    first = host.join(instance_id="one").reply
    host.sync(first.member_id, first.generation)
    assert host.join(instance_id="two").reply.error is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert host.join(instance_id="one").reply.generation == first.generation


def test_a_member_that_changes_its_instance_id_frees_the_old_id(host: Any) -> None:
    host.come("a", instance_id="one")
    host.come("a", instance_id="two")
    assert group(host).static == host.replayed().consumer.groups["g"].static == {"two": "a"}


def test_no_partition_is_left_over_when_a_member_takes_the_place_of_a_static_member(host: Any) -> None:
    host.come("a", instance_id="one")
    host.come("b", instance_id="two")
    host.beat("b", -2, instance_id="two")
    assert named(host, host.come("a", instance_id="two").assignment) == ALL


# -- the assignment interval ----------------------------------------------------------------------


def test_members_that_join_within_the_interval_share_one_assignment(paced: Any) -> None:
    epoch = paced.come("a").epoch
    assert [paced.come(name).epoch for name in "bc"] == [epoch, epoch]
    paced.pass_time(0.875, step=0.125)
    assert (paced.beat("b", epoch).epoch, group(paced).state) == (epoch, "Assigning")
    paced.pass_time(0.125)
    assert paced.beat("b", epoch).epoch == epoch + 2
    assert paced.come("d").epoch == epoch + 2, "a round counts as an assignment"
    paced.pass_time(3)
    assert paced.come("e").epoch == epoch + 4


def test_a_shorter_interval_applies_to_a_group_that_waits(paced: Any) -> None:
    paced.timings["g"] = paced.timing("g")._replace(assignment_interval_ms=15_000)
    paced.come("a")
    paced.come("b")
    paced.pass_time(5)
    assert group(paced).state == "Assigning"
    del paced.timings["g"]
    paced.pass_time(0.25)
    assert group(paced).state == "Reconciling"


def test_the_first_member_of_an_emptied_group_does_not_wait(paced: Any) -> None:
    paced.come("a")
    paced.beat("a", -1)
    assert named(paced, paced.come("b").assignment) == ALL


def test_a_member_revokes_an_unsubscribed_topic_before_the_next_assignment(paced: Any) -> None:
    first = paced.come("a", ("t", "u"))
    reply = paced.beat("a", first.epoch, topics=("t",), owned=named(paced, first.assignment))
    assert (reply.epoch, named(paced, reply.assignment)) == (first.epoch, ALL)
    assert group(paced).progress["a"].previous_epoch == first.epoch
    assert paced.beat("a", first.epoch, owned=ALL).assignment is None, "the old target gives nothing back"
    assert named(paced, group(paced).owners) == ALL


def test_a_revoking_member_also_revokes_an_unsubscribed_topic(host: Any) -> None:
    epoch = host.come("a").epoch
    host.come("b")
    host.beat("a", epoch, owned=ALL)
    assert host.beat("a", epoch, topics=(), owned=ALL).assignment == frozenset()
    assert named(host, group(host).progress["a"].revoking) == ALL


def test_classic_members_rejoin_only_for_a_new_assignment(paced: Any) -> None:
    paced.come("a")
    paced.come("b")
    paced.pass_time(1)
    joined = paced.join(**CLASSIC).reply
    paced.pass_time(1)
    joined = paced.join(joined.member_id, **CLASSIC).reply
    paced.beat("b", -1)
    assert paced.sync(joined.member_id, joined.generation).reply.error is ErrorCode.NONE
    paced.pass_time(1)
    assert paced.heartbeat(joined.member_id, joined.generation) is ErrorCode.REBALANCE_IN_PROGRESS
    assert paced.join(joined.member_id, **CLASSIC).reply.generation > joined.generation


def test_a_downgrade_with_an_outdated_assignment_rebalances(paced: Any) -> None:
    paced.come("a", instance_id="one")
    paced.join(**CLASSIC)
    paced.join(instance_id="one", **CLASSIC)
    assert paced.describe().state == "PreparingRebalance"


# -- loading --------------------------------------------------------------------------------------


def test_a_load_that_misses_a_compacted_revocation_ends_with_the_right_owners(host: Any) -> None:
    epoch = host.come("a").epoch
    later = host.come("b").epoch
    kept = named(host, host.beat("a", epoch, owned=ALL).assignment)
    host.beat("a", epoch, owned=kept)
    revocation = host.log[-1]
    assert isinstance(decode(revocation.key, revocation.value), ProgressChange)
    host.beat("b", later, owned=[])
    host.come("c", ("u",))
    host.beat("a", later, owned=kept)
    host.log.remove(revocation)
    assert host.replayed().consumer.groups["g"].owners == group(host).owners


def test_a_load_that_meets_offsets_before_their_group_makes_no_classic_group(host: Any) -> None:
    host.commit(member_id="a", generation=host.come("a").epoch)
    host.log.insert(0, host.log.pop())
    host.reload()
    assert (list(host.shard.classic.groups), list(group(host).members), host.committed()) == ([], ["a"], 1)

"""Sends every request of the API table, in every version. A new request is covered without a change here."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, get_args, get_origin, get_type_hints
from uuid import UUID

import msgspec
import pytest

from kafkawire.apis import APIS, Api, ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_response, encode_request, request_class
from kafkawire.private.disks import DISCARD_DAMAGE, DiscardDamage, ReplicaName
from kafkawire.private.table import PRIVATE_CALLS
from kraft.server.broker.access.declarations import EachItem, OpenToAll
from kraft.server.broker.access.gate import PermissionGate, UndeclaredPermissionError
from kraft.server.broker.access.items.cluster import metadata
from kraft.server.broker.access.permissions import PERMISSIONS
from kraft.server.broker.network.dispatch import Dispatcher
from kraft.server.stepping.turns import Turns
from tests.node.protocol.conftest import Wire
from tests.security.access.guarded import (
    BATCH,
    CLUSTER_DENIED,
    GROUP_DENIED,
    TOPIC_DENIED,
    TRANSACTION_DENIED,
    GuardedNode,
    codes_of,
    create_acls,
    create_topics,
    rule,
)

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("guarded")]

DENIALS = {TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTION_DENIED}
OPEN = {"ApiVersions", "SaslHandshake", "SaslAuthenticate", "GetTelemetrySubscriptions", "PushTelemetry"}
ONLY_LISTS = {"ListGroups", "ListTransactions", "DescribeCluster"}
"""Requests that name no resource, and show each client its own part."""
OF_TOKENS = {f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe")}
"""Requests that go by a token's owner. The tests of tokens have them."""
GUARDED = [api for api in APIS.values() if api.name not in OPEN | OF_TOKENS]


@dataclass(frozen=True)
class Names:
    topic: str
    topic_id: UUID
    group: str
    transaction: str


def sample(make: Any, names: Names) -> Any:
    """A request with one entry in each list, which names these resources wherever it can."""
    by_field = {
        **dict.fromkeys(
            ("name", "topic", "topic_name", "resource_name", "subscribed_topic_names"), names.topic
        ),
        **dict.fromkeys(("group_id", "groups", "groups_names", "group_ids", "coordinator_keys"), names.group),
        **dict.fromkeys(
            ("transactional_id", "transactional_ids", "v3_and_below_transactional_id"), names.transaction
        ),
        **dict.fromkeys(("partitions", "partition_indexes"), 0),
        **dict.fromkeys(("protocol_type", "protocol_name"), "consumer"),
        "topic_id": names.topic_id,
        "resource_type": 2,
        "acks": 1,
        "records": BATCH,
    }
    values = {}
    for field, hint in get_type_hints(make).items():
        is_list = False
        inner = hint
        while get_args(inner):
            is_list = is_list or get_origin(inner) is list
            inner = get_args(inner)[0]
        if is_list and issubclass(inner, msgspec.Struct):
            values[field] = [sample(inner, names)]
        elif field in by_field:
            values[field] = [by_field[field]] if is_list else by_field[field]
    if make.__name__ in ("MetadataRequestTopic", "DeleteTopicState"):  # a name or an id, but not both
        del values["topic_id"]
    return make(**values)


def exchange(wire: Wire, api: Api, version: int, message: Any) -> tuple[bytes, Any]:
    wire.send(encode_request(api.key, version, 1, message, "test"))
    frame = wire.frame()
    return frame, decode_response(api.key, version, frame)


def versions(api: Api) -> range:
    return range(api.min_version, api.max_version + 1)


@pytest.fixture(scope="module")
def hidden(shared_node: GuardedNode) -> Names:
    """A topic with a record, a group with an offset, and an open transaction that has the topic."""
    admin = shared_node.admin
    topic = "hidden-t"
    group = "hidden-g"
    transaction = "hidden-x"
    create_topics(admin, topic)
    assert admin.produce(topic, BATCH).error_code == 0
    offsets = [{"name": topic, "partitions": [{"committed_offset": 1}]}]
    assert codes_of(admin.call(ApiKey.OFFSET_COMMIT, 8, group_id=group, topics=offsets)) == {0}
    producer = admin.call(
        ApiKey.INIT_PRODUCER_ID, 4, transactional_id=transaction, transaction_timeout_ms=600_000
    )
    added = admin.call(
        ApiKey.ADD_PARTITIONS_TO_TXN,
        3,
        v3_and_below_transactional_id=transaction,
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_topics=[{"name": topic, "partitions": [0]}],
    )
    assert codes_of(added) == {0}
    return Names(topic, UUID(bytes=admin.topic_id(topic)), group, transaction)


def test_only_the_known_requests_are_open() -> None:
    assert {
        APIS[key].name for key, each in PERMISSIONS.items() if isinstance(each, OpenToAll)
    } - OF_TOKENS == OPEN


@pytest.mark.parametrize("api", GUARDED, ids=lambda api: api.name)
def test_a_stranger_is_refused_and_cannot_tell_what_exists(
    node: GuardedNode, hidden: Names, api: Api
) -> None:
    stranger = node.connect("stranger")
    make = request_class(api.key)
    missing = Names("absent-t", hidden.topic_id, "absent-g", "absent-x")
    for version in versions(api):
        frame, response = exchange(stranger, api, version, sample(make, hidden))
        errors = codes_of(response) - {0}
        has_no_code = api.name in ONLY_LISTS or (api.key is ApiKey.DESCRIBE_LOG_DIRS and version < 3)
        assert b"hidden" not in frame if has_no_code else errors and errors <= DENIALS, (version, response)
        other, _ = exchange(stranger, api, version, sample(make, missing))
        assert frame.replace(b"hidden", b"absent") == other
    assert not node.events("audit.change", principal="User:stranger")
    assert node.admin.fetch_one(hidden.topic, 0).high_watermark == 1


@pytest.mark.parametrize("api", GUARDED, ids=lambda api: api.name)
def test_rights_on_a_group_and_a_transaction_open_no_topic(
    node: GuardedNode, hidden: Names, api: Api
) -> None:
    create_acls(
        node.admin, rule("insider", "ALL", "GROUP", "*"), rule("insider", "ALL", "TRANSACTIONAL_ID", "*")
    )
    insider = node.connect("insider")
    version = api.max_version
    own = f"own-{api.name}"
    offsets = [{"name": hidden.topic, "partitions": [{"committed_offset": 1}]}]
    if api.subject == "share_groups":
        assert codes_of(node.admin.call(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id=own)) == {0}
    else:
        assert codes_of(node.admin.call(ApiKey.OFFSET_COMMIT, 8, group_id=own, topics=offsets)) == {0}
    message = sample(request_class(api.key), Names(hidden.topic, hidden.topic_id, own, own))
    if api.key in (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE):  # topics are checked inside a share session
        assert codes_of(insider.call(ApiKey.SHARE_FETCH, 2, group_id=own, member_id="m")) == {0}
        message.member_id = "m"
        message.share_session_epoch = 1
        message.topics[0].partitions[0].acknowledgement_batches[0].acknowledge_types = [1]
    sent = encode_request(api.key, version, 1, message, "test")
    if api.key is not ApiKey.JOIN_GROUP and (b"hidden-t" in sent or hidden.topic_id.bytes in sent):
        errors = codes_of(exchange(insider, api, version, message)[1]) - {0}
        assert errors in ({TOPIC_DENIED}, {CLUSTER_DENIED})
    else:  # the response may list topics
        message = sample(request_class(api.key), Names("", hidden.topic_id, own, own))
        if api.key is ApiKey.DESCRIBE_TRANSACTIONS:
            message.transactional_ids = [hidden.transaction]
        assert b"hidden-t" not in exchange(insider, api, version, message)[0]


@pytest.mark.parametrize("api", GUARDED, ids=lambda api: api.name)
def test_a_request_for_everything_shows_a_stranger_nothing(
    node: GuardedNode, hidden: Names, api: Api
) -> None:
    stranger = node.connect("stranger")
    make = request_class(api.key)
    nullable = {name: None for name, hint in get_type_hints(make).items() if type(None) in get_args(hint)}
    for values in ({}, {name: None for name in nullable if name in ("topics", "users", "topic_partitions")}):
        message = make(**values, **({"acks": 1} if api.key is ApiKey.PRODUCE else {}))
        frame, _ = exchange(stranger, api, api.max_version, message)
        assert b"hidden" not in frame
        assert hidden.topic_id.bytes not in frame


def test_each_private_call_needs_describe_and_each_that_changes_needs_more(node: GuardedNode) -> None:
    def refused(wire: Wire) -> set[str]:
        asked = {name: wire.call(ApiKey.PRIVATE_CALL, 0, name=name) for name in PRIVATE_CALLS}
        return {name for name, response in asked.items() if response.error_code == CLUSTER_DENIED}

    assert refused(node.connect("stranger")) == {
        name for name, call in PRIVATE_CALLS.items() if not call.is_checked_by_handler
    }
    _, describer = node.user(("DESCRIBE", "CLUSTER"))
    assert refused(describer) == {name for name, call in PRIVATE_CALLS.items() if call.changes} - {
        "iceberg.drop"  # needs DELETE on its topic: see tests/iceberg/test_catalog.py
    }


def test_a_discard_of_damaged_records_needs_delete_on_the_topic_too(node: GuardedNode) -> None:
    argument = msgspec.json.encode(DiscardDamage(ReplicaName("paid", bytes(16), 0), 0, 1))

    def outcome(*rights: tuple[str, ...]) -> int:
        _, wire = node.user(*rights)
        return wire.call(ApiKey.PRIVATE_CALL, 0, name=DISCARD_DAMAGE.name, argument=argument).error_code

    alter = ("ALTER", "CLUSTER")
    delete = ("DELETE", "TOPIC", "paid")
    assert [outcome(delete), outcome(alter), outcome(alter, delete)] == [
        CLUSTER_DENIED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.REPLICA_NOT_AVAILABLE,
    ]


def test_the_verification_of_a_backup_needs_alter_on_the_cluster(node: GuardedNode) -> None:
    _, describer = node.user(("DESCRIBE", "CLUSTER"))
    response = describer.call(
        ApiKey.PRIVATE_CALL, 0, name="backups.verify_point", argument=b'{"catalog": ""}'
    )
    assert response.error_code == CLUSTER_DENIED


def test_the_comparison_of_a_mirror_needs_read_on_the_topic(node: GuardedNode) -> None:
    asked = b'{"name": "old", "topic": "orders", "partition": 0, "start": 0, "end": 1}'
    _, describer = node.user(("DESCRIBE", "CLUSTER"))
    response = describer.call(ApiKey.PRIVATE_CALL, 0, name="mirrors.compare", argument=asked)
    assert response.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


def dispatcher_with(permissions: Any, frames: tuple[ApiKey, ...]) -> Dispatcher:
    context: Any = SimpleNamespace(rights=SimpleNamespace(enabled=False))
    handlers: Any = dict.fromkeys((api.key for api in APIS.values()), print)
    framed = {key: handlers.pop(key) for key in frames}
    return Dispatcher(framed, handlers, PermissionGate(context, permissions), Turns(float), print)


@pytest.mark.parametrize("key", [ApiKey.FETCH, ApiKey.DELETE_TOPICS])
def test_no_broker_starts_with_an_undeclared_request(key: ApiKey) -> None:
    dispatcher_with(PERMISSIONS, (ApiKey.FETCH,))
    with pytest.raises(UndeclaredPermissionError, match=APIS[key].name):
        dispatcher_with({each: row for each, row in PERMISSIONS.items() if each is not key}, (ApiKey.FETCH,))


def test_a_fast_path_cannot_go_around_the_declared_checks() -> None:
    with pytest.raises(UndeclaredPermissionError, match="Metadata takes bytes"):
        dispatcher_with({**PERMISSIONS, ApiKey.METADATA: EachItem(metadata)}, (ApiKey.METADATA,))

"""What happens when rights differ within a request, or change while a client is connected."""

import itertools
from typing import Any
from uuid import UUID, uuid4

import pytest

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kafkawire.authorized_operations import bits
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.admin.operations.errors import OperationError, denial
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
from tests.waiting import eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("guarded")]
_numbers = itertools.count()


@pytest.fixture
def topics(node: GuardedNode) -> tuple[str, str]:
    """Two new topics. Tests grant rights on the first."""
    number = next(_numbers)
    names = f"pair{number}-own", f"pair{number}-other"
    create_topics(node.admin, *names)
    return names


def commit(wire: Wire, group: str, *names: str) -> dict[str, int]:
    topics = [{"name": name, "partitions": [{"committed_offset": 7}]} for name in names]
    response = wire.call(ApiKey.OFFSET_COMMIT, 8, group_id=group, topics=topics)
    return {topic.name: topic.partitions[0].error_code for topic in response.topics}


def committed(wire: Wire, group: str) -> list[str]:
    (found,) = wire.call(ApiKey.OFFSET_FETCH, 8, groups=[{"group_id": group, "topics": None}]).groups
    return sorted(topic.name for topic in found.topics)


# -- produce and fetch ----------------------------------------------------------------------------


@pytest.mark.parametrize("version", [9, 13])
def test_a_revocation_stops_a_connected_producer(
    node: GuardedNode, topics: tuple[str, str], version: int
) -> None:
    user, wire = node.user(("WRITE", "TOPIC", topics[0]))
    own, other = (name if version < 13 else node.admin.topic_id(name) for name in topics)
    assert [wire.produce(own, BATCH, version=version).base_offset for _ in range(2)] == [0, 1]
    results = wire.produced(
        wire.send_produce([(other, 0, BATCH), (own, 0, BATCH), (other, 9, BATCH)], version=version), version
    )
    assert sorted(each.error_code for each in results) == [0, TOPIC_DENIED, TOPIC_DENIED]
    node.revoke(rule(user, "WRITE", "TOPIC", topics[0]))
    assert wire.produce(own, BATCH, version=version).error_code == TOPIC_DENIED
    assert [len(node.admin.read(name)) for name in topics] == [3, 0]


def test_a_refused_producer_without_acks_loses_its_connection(
    node: GuardedNode, topics: tuple[str, str]
) -> None:
    _, wire = node.user()
    wire.send_produce([(topics[0], 0, BATCH)], acks=0)
    assert wire.is_closed()
    assert not node.admin.read(topics[0])


def transactional(wire: Wire, name: str, producer_id: int, batches: dict[str, bool], copies: int = 1) -> Any:
    def batch(is_transactional: bool) -> bytes:
        ids = (
            {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0} if is_transactional else {}
        )
        return build_batch([(1_700_000_000_000, None, b"v")], transactional=is_transactional, **ids)

    data = [
        {"name": topic, "partition_data": [{"records": batch(each)}] * copies}
        for topic, each in batches.items()
    ]
    return wire.call(ApiKey.PRODUCE, 12, transactional_id=name, acks=1, timeout_ms=5000, topic_data=data)


@pytest.mark.parametrize("copies", [1, 3000])
def test_a_foreign_transactional_id_fails_every_batch(
    node: GuardedNode, topics: tuple[str, str], copies: int
) -> None:
    _, wire = node.user(*(("WRITE", "TOPIC", name) for name in topics))
    response = transactional(wire, "foreign", 1, {topics[0]: False, topics[1]: True}, copies)
    assert codes_of(response) == {TRANSACTION_DENIED}
    assert not node.admin.read(topics[0])


def test_a_refused_topic_does_not_join_the_transaction(node: GuardedNode, topics: tuple[str, str]) -> None:
    own, other = topics
    _, wire = node.user(("WRITE", "TOPIC", own), ("WRITE", "TRANSACTIONAL_ID", own))
    producer = wire.call(ApiKey.INIT_PRODUCER_ID, 5, transactional_id=own, transaction_timeout_ms=60_000)
    response = transactional(wire, own, producer.producer_id, {own: True, other: True})
    assert {each.name: codes_of(each) for each in response.responses} == {own: {0}, other: {TOPIC_DENIED}}
    (state,) = node.admin.call(ApiKey.DESCRIBE_TRANSACTIONS, 0, transactional_ids=[own]).transaction_states
    assert [each.topic for each in state.topics] == [own]


def test_an_idempotent_producer_needs_one_writable_topic(node: GuardedNode) -> None:
    grants = [("READ", "TOPIC", "any"), ("WRITE", "TOPIC", "any"), ("IDEMPOTENT_WRITE", "CLUSTER")]
    responses = [
        node.user(each)[1].call(ApiKey.INIT_PRODUCER_ID, 4, transactional_id=None) for each in grants
    ]
    assert [each.error_code for each in responses] == [CLUSTER_DENIED, 0, 0]


@pytest.mark.parametrize("version", [12, 17])
def test_a_revocation_reaches_a_waiting_fetch_and_its_session(
    node: GuardedNode, topics: tuple[str, str], version: int
) -> None:
    user, wire = node.user(("READ", "TOPIC", topics[0]))
    topic = topics[0] if version < 13 else node.admin.topic_id(topics[0])
    session = wire.fetch((topic, 0, 0), session=(0, 0), version=version).session_id
    waiting = wire.send_fetch([], session=(session, 1), max_wait_ms=60_000, version=version)
    node.revoke(rule(user, "READ", "TOPIC", topics[0]))
    node.admin.produce(topics[0], BATCH)
    for response in (wire.fetched(waiting, version), wire.fetch(session=(session, 2), version=version)):
        assert [(each.error_code, each.high_watermark, each.records.size) for each in response.results] == [
            (TOPIC_DENIED, -1, 0)
        ]


def test_a_fetch_session_belongs_to_its_principal(node: GuardedNode, topics: tuple[str, str]) -> None:
    owner = node.connect("admin")
    stranger = node.connect("stranger")
    session = owner.fetch((topics[0], 0, 0), session=(0, 0)).session_id
    guessed = stranger.fetch(session=(session, 1))
    assert (guessed.error_code, guessed.results) == (ErrorCode.FETCH_SESSION_ID_NOT_FOUND, [])
    stranger.fetch(session=(session, -1))
    assert owner.fetch(session=(session, 1)).error_code == 0


def test_a_long_fetch_is_checked_in_each_partition(node: GuardedNode, topics: tuple[str, str]) -> None:
    _, wire = node.user(("READ", "TOPIC", topics[0]))
    for name in topics:
        node.admin.produce(name, BATCH)
    results = wire.fetch((topics[0], 0, 0), *((topics[1], index, 0) for index in range(1000))).results
    assert [(each.error_code, each.records.size > 0) for each in results] == [(0, True)] + [
        (TOPIC_DENIED, False)
    ] * 1000


def test_a_replica_id_gives_a_reader_nothing(node: GuardedNode, topics: tuple[str, str]) -> None:
    _, wire = node.user(("READ", "TOPIC", topics[0]))
    assert wire.fetch_one(topics[0], 0, replica_id=2).error_code == TOPIC_DENIED


# -- topics ---------------------------------------------------------------------------------------


def test_a_topic_is_created_automatically_only_with_create(node: GuardedNode) -> None:
    names = ["auto-created", "auto-described", "auto-unseen"]
    user, wire = node.user(
        ("DESCRIBE", "TOPIC", names[0]),
        ("CREATE", "TOPIC", names[0]),
        ("DESCRIBE", "TOPIC", names[1]),
        ("CREATE", "TOPIC", names[2]),
    )
    response = wire.call(ApiKey.METADATA, 12, topics=[{"name": name} for name in names])
    assert [each.error_code for each in sorted(response.topics, key=lambda each: each.name)] == [
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        TOPIC_DENIED,
        TOPIC_DENIED,
    ]

    def existing() -> set[str]:
        return {each.name for each in node.admin.call(ApiKey.METADATA, 12, topics=None).topics} & set(names)

    assert eventually(existing) == {names[0]}
    assert [each["resource"] for each in node.events("audit.change", principal=f"User:{user}")] == [
        "TOPIC:auto-created"
    ]


def test_a_reader_is_not_denied_a_topic_whose_logs_are_being_opened(node: GuardedNode) -> None:
    """Clients retry an unknown topic, but give up after a denial."""
    name = "being-opened"
    _, reader = node.user(("READ", "TOPIC", name))
    creator = node.connect("admin")
    new = {"name": name, "num_partitions": 300, "replication_factor": 1}
    creation = creator.request(ApiKey.CREATE_TOPICS, 7, topics=[new])
    # The refusal of a deletion tells the reader that the broker knows the topic.
    asked = [{"name": name}]
    assert any(
        codes_of(reader.call(ApiKey.DELETE_TOPICS, 6, topics=asked)) == {TOPIC_DENIED} for _ in range(10**5)
    )
    assert TOPIC_DENIED not in codes_of(reader.call(ApiKey.METADATA, 12, topics=asked))
    assert codes_of(creator.response(ApiKey.CREATE_TOPICS, 7, creation)) == {0}
    assert codes_of(creator.call(ApiKey.DELETE_TOPICS, 6, topics=asked, timeout_ms=60_000)) == {0}


def test_an_id_reveals_no_hidden_name(node: GuardedNode, topics: tuple[str, str]) -> None:
    _, wire = node.user(("DESCRIBE", "TOPIC", topics[0]))
    asked = [
        {"name": None, "topic_id": each}
        for each in (*(UUID(bytes=node.admin.topic_id(name)) for name in topics), uuid4())
    ]
    rest = [(None, TOPIC_DENIED), (None, ErrorCode.UNKNOWN_TOPIC_ID)]
    described = wire.call(ApiKey.METADATA, 12, topics=asked).topics
    assert [(each.name, each.error_code) for each in described] == [(topics[0], 0), *rest]
    deleted = wire.call(ApiKey.DELETE_TOPICS, 6, topics=asked).responses
    assert [(each.name, each.error_code) for each in deleted] == [(topics[0], TOPIC_DENIED), *rest]
    assert topics[1] not in repr(deleted)


def test_pages_of_topics_skip_hidden_topics(node: GuardedNode) -> None:
    create_topics(node.admin, *(f"page-{letter}" for letter in "abcde"))
    _, wire = node.user(("READ", "TOPIC", "page-b"), ("DESCRIBE", "TOPIC", "page-d"))
    first = wire.call(ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, response_partition_limit=1, cursor=None)
    assert ([each.name for each in first.topics], first.next_cursor.topic_name) == (["page-b"], "page-d")
    assert first.topics[0].topic_authorized_operations == bits([AclOperation.READ, AclOperation.DESCRIBE])
    second = wire.call(
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        0,
        response_partition_limit=1,
        cursor={"topic_name": "page-c", "partition_index": 5},
    )
    assert ([(each.name, len(each.partitions)) for each in second.topics], second.next_cursor) == (
        [("page-d", 1)],
        None,
    )


def test_a_creator_sees_the_settings_only_with_describe_configs(node: GuardedNode) -> None:
    _, wire = node.user(("CREATE", "CLUSTER"), ("DESCRIBE_CONFIGS", "TOPIC", "made-open"))
    asked = [
        {"name": name, "num_partitions": 1, "replication_factor": 1} for name in ("made-open", "made-shut")
    ]
    results = wire.call(ApiKey.CREATE_TOPICS, 7, topics=asked).topics
    shown = [
        (each.error_code, each.topic_config_error_code, each.num_partitions, bool(each.configs))
        for each in results
    ]
    assert shown == [(0, 0, 1, True), (0, TOPIC_DENIED, -1, False)]


def test_a_malformed_config_change_is_named_before_the_rights(node: GuardedNode) -> None:
    stranger = node.connect("stranger")
    twice = [{"resource_type": 2, "resource_name": "any"}] * 2
    loggers = [{"resource_type": 8, "resource_name": "1"}]
    assert codes_of(stranger.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=twice)) == {
        ErrorCode.INVALID_REQUEST
    }
    assert codes_of(stranger.call(ApiKey.ALTER_CONFIGS, 2, resources=loggers)) == {ErrorCode.INVALID_REQUEST}
    assert codes_of(stranger.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=loggers)) == {CLUSTER_DENIED}


@pytest.mark.parametrize("api", [ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS])
def test_the_right_to_change_configs_cannot_send_the_records_elsewhere(
    node: GuardedNode, api: ApiKey
) -> None:
    def refusal(name: str, *rights: str) -> OperationError | None:
        _, wire = node.user(*((each, "CLUSTER", "kafka-cluster") for each in rights))
        change = [{"resource_type": 4, "resource_name": "", "configs": [{"name": name, "value": "100"}]}]
        (found,) = wire.call(api, 1, resources=change, validate_only=True).responses
        is_denied = found.error_code == CLUSTER_DENIED
        return denial(CLUSTER_DENIED, "ALTER_CONFIGS", found.error_message) if is_denied else None

    assert refusal("backup.interval.ms", "ALTER_CONFIGS") is None
    for name in ("object.storage.url", "object.storage.endpoint", "object.storage.secrets.key"):
        assert "you lack ALTER on the cluster" in str(refusal(name, "ALTER_CONFIGS"))
        assert refusal(name, "ALTER_CONFIGS", "ALTER") is None


# -- groups ---------------------------------------------------------------------------------------


def test_commits_and_heartbeats_follow_a_revocation(node: GuardedNode, topics: tuple[str, str]) -> None:
    own, other = topics
    user, wire = node.user(("READ", "GROUP", own), ("READ", "TOPIC", own))
    assert [commit(wire, own, own) for _ in range(2)] == [{own: 0}] * 2, (
        "the general path, then the fast path"
    )
    assert commit(wire, own, other, own) == {own: 0, other: TOPIC_DENIED}
    assert commit(wire, other, own) == {own: GROUP_DENIED}
    assert committed(node.admin, own) == [own]
    assert wire.call(ApiKey.HEARTBEAT, 4, group_id=own).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    node.revoke(rule(user, "READ", "GROUP", own))
    assert commit(wire, own, own) == {own: GROUP_DENIED}
    assert wire.call(ApiKey.HEARTBEAT, 4, group_id=own).error_code == GROUP_DENIED


def test_lists_have_only_the_visible_groups_and_offsets(node: GuardedNode, topics: tuple[str, str]) -> None:
    for group in topics:
        commit(node.admin, group, *topics)
    _, wire = node.user(("DESCRIBE", "GROUP", topics[0]), ("DESCRIBE", "TOPIC", topics[0]))
    assert committed(wire, topics[0]) == [topics[0]]
    assert [each.group_id for each in wire.call(ApiKey.LIST_GROUPS, 4).groups] == [topics[0]]
    _, operator = node.user(("DESCRIBE", "CLUSTER"))
    assert set(topics) <= {each.group_id for each in operator.call(ApiKey.LIST_GROUPS, 4).groups}


def test_an_expression_matches_what_its_subscriber_may_describe(
    node: GuardedNode, topics: tuple[str, str]
) -> None:
    own, other = topics
    user, wire = node.user(("READ", "GROUP", own), ("READ", "TOPIC", own))
    ids = {UUID(bytes=node.admin.topic_id(name)): name for name in topics}
    state: dict[str, Any] = {"member_epoch": 0, "topic_partitions": []}

    def assigned() -> set[str | None]:
        response = wire.call(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            1,
            group_id=own,
            member_id="m",
            rebalance_timeout_ms=60_000,
            subscribed_topic_regex=".*",
            **state,
        )
        assert response.error_code == 0
        owned = [
            {"topic_id": each.topic_id, "partitions": each.partitions}
            for each in response.assignment.topic_partitions
        ]
        state.update(member_epoch=response.member_epoch, topic_partitions=owned)
        return {ids.get(each["topic_id"]) for each in owned}

    assert eventually(assigned) == {own}
    create_acls(node.admin, rule(user, "DESCRIBE", "TOPIC", other))
    eventually(lambda: assigned() == {own, other})
    _, watcher = node.user(("DESCRIBE", "GROUP", own), ("DESCRIBE", "TOPIC", own))
    (group,) = watcher.call(ApiKey.CONSUMER_GROUP_DESCRIBE, 1, group_ids=[own]).groups
    assert (group.error_code, group.members) == (TOPIC_DENIED, [])
    node.revoke(rule(user, "READ", "TOPIC", own))
    eventually(lambda: assigned() == {other})


# -- the audit log --------------------------------------------------------------------------------


def test_the_audit_log_has_denials_and_changes_with_their_rules(
    node: GuardedNode, topics: tuple[str, str]
) -> None:
    own, other = topics
    user, wire = node.user(("ALL", "TOPIC", own), ("WRITE", "TOPIC", other, "DENY"))
    for _ in range(3):
        assert [wire.produce(name, BATCH).error_code for name in topics] == [0, TOPIC_DENIED]
    change = [
        {"resource_type": 2, "resource_name": own, "configs": [{"name": "retention.ms", "value": "5000"}]}
    ]
    for validate_only in (True, False):
        assert codes_of(
            wire.call(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, resources=change, validate_only=validate_only)
        ) == {0}
    caller = {
        "principal": f"User:{user}",
        "peer": "{}:{}".format(*wire.socket.getsockname()),
        "listener": "PLAINTEXT",
        "client": "test",
    }
    assert node.events("audit.denied", **caller) == [
        {
            **caller,
            "request": "Produce",
            "operation": "WRITE",
            "resource": f"TOPIC:{other}",
            "reason": "denied by an ACL",
            "rule": f"DENY User:{user} WRITE on TOPIC literal:{other} from *",
        }
    ]
    assert [(each["change"], each["rule"]) for each in node.events("audit.change", **caller)] == [
        ("set retention.ms = 5000", f"ALLOW User:{user} ALL on TOPIC literal:{own} from *")
    ]
    assert node.events("audit.change", change=f"create ALLOW User:{user} ALL on TOPIC literal:{own} from *")
    assert not node.events("audit.allowed")


def test_the_audit_log_has_no_secret(node: GuardedNode) -> None:
    configs = [
        {"name": name, "value": "hunter2"}
        for name in ("ssl.key.password", "listener.name.a.ssl.keystore.password", "acme.token")
    ]
    node.admin.call(
        ApiKey.ALTER_CONFIGS, 2, resources=[{"resource_type": 4, "resource_name": "1", "configs": configs}]
    )
    upsertion = {
        "name": "audited",
        "mechanism": 1,
        "iterations": 4096,
        "salt": b"hunter2",
        "salted_password": b"hunter2".ljust(32),
    }
    node.admin.call(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, upsertions=[upsertion])
    changes = {each["change"] for each in node.events("audit.change")}
    assert {"set ssl.key.password of BROKER 1", "set the SCRAM-SHA-256 password of audited"} <= changes
    assert "hunter2" not in node.log_path.read_text()


def test_a_client_cannot_hide_a_change_by_leaving(node: GuardedNode, topics: tuple[str, str]) -> None:
    user, wire = node.user(("DELETE", "TOPIC", topics[0]))
    wire.request(ApiKey.DELETE_TOPICS, 6, topics=[{"name": topics[0]}], timeout_ms=5000)
    wire.close()
    eventually(
        lambda: (
            topics[0] not in {each.name for each in node.admin.call(ApiKey.METADATA, 12, topics=None).topics}
        )
    )
    assert node.events("audit.change", principal=f"User:{user}", change=f"delete topic {topics[0]}")


def test_the_metrics_count_denials(node: GuardedNode) -> None:
    before = node.metric('kraft_audit_events_total{category="denials"}')
    stranger = node.connect("stranger")
    for _ in range(2):
        assert commit(stranger, "counted", "any") == {"any": GROUP_DENIED}
    assert node.metric('kraft_audit_events_total{category="denials"}') == before + 2
    assert node.metric('kraft_audit_omitted_lines_total{category="denials"}') >= 1

"""The requests of the matrix, in the order in which each principal sends them.

Listings come first, and deletions last. Requests that concern the whole cluster are valid but change nothing.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any
from uuid import uuid4

from interop.security.acls import Kind, Operation, acl
from interop.security.matrix.probe import FOUR, THREE, Probe, numbered, topic_ids, topics
from interop.security.matrix.stage import BOTH, Stage, adding, batch, joining, token_for
from interop.security.wire import Fields
from kafkawire.apis import ApiKey as Key
from kafkawire.consumer_protocol import Subscription, write_subscription

_TIMEOUT = {"timeout_ms": 60_000}
_OPERATIONS = {"include_authorized_operations": True}
_ANY = 1
_TOPIC = 2
_BROKER = 4
_LOGGER = 8
_METRICS = 16
_GROUP = 32
"""The types of config resources."""


def _listings() -> Iterator[Probe]:
    yield Probe(Key.METADATA, "all topics", lambda _: {"topics": None}, lists=True)
    yield Probe(Key.DESCRIBE_TOPIC_PARTITIONS, "all topics", lambda _: {}, lists=True)
    yield Probe(Key.LIST_GROUPS, "", lambda _: {}, lists=True)
    yield Probe(Key.LIST_TRANSACTIONS, "", lambda _: {}, lists=True)
    yield Probe(Key.OFFSET_FETCH, "all topics", _all_offsets, (2, 10), lists=True)
    yield Probe(Key.LIST_CONFIG_RESOURCES, "topics", lambda _: {"resource_types": [_TOPIC]}, (1,), lists=True)
    yield Probe(Key.DESCRIBE_LOG_DIRS, "all topics", lambda _: {"topics": None}, lists=True)
    yield Probe(
        Key.DESCRIBE_LOG_DIRS,
        "by name",
        lambda s: {"topics": topics(s, FOUR, "topic", partitions=[0])},
        lists=True,
    )


def _all_offsets(stage: Stage) -> Fields:
    return {"groups": [{"group_id": stage.group(), "topics": None}]}


def _cluster() -> Iterator[Probe]:
    software = {"client_software_name": "interop", "client_software_version": "1"}
    yield Probe(Key.API_VERSIONS, "", lambda _: software)
    no_creation = {"allow_auto_topic_creation": False}
    with_bits = {**no_creation, "include_topic_authorized_operations": True}
    cluster_bits = {"include_cluster_authorized_operations": True}
    yield Probe(Key.METADATA, "existing", lambda s: {"topics": topics(s, BOTH)}, (0,))
    yield Probe(Key.METADATA, "by name", lambda s: {"topics": topics(s), **no_creation}, (4, 13))
    yield Probe(Key.METADATA, "by id", lambda s: {"topics": topic_ids(s, name=None), **no_creation}, (12, 13))
    yield Probe(Key.METADATA, "operations", lambda s: {"topics": topics(s), **with_bits}, (8, 13))
    yield Probe(Key.METADATA, "cluster operations", lambda _: cluster_bits, (8, 10))
    yield Probe(Key.METADATA, "creates", lambda s: {"topics": topics(s, numbered(s, "auto"))})
    yield Probe(Key.DESCRIBE_TOPIC_PARTITIONS, "by name", lambda s: {"topics": topics(s)})
    yield Probe(Key.DESCRIBE_CLUSTER, "operations", lambda _: cluster_bits)
    quorum = [{"topic_name": "__cluster_metadata", "partitions": [{}]}]
    yield Probe(Key.DESCRIBE_QUORUM, "", lambda _: {"topics": quorum})
    feature = [{"feature": "unknown", "max_version_level": 1, "upgrade_type": 1}]
    yield Probe(Key.UPDATE_FEATURES, "unknown feature", lambda _: {"feature_updates": feature})
    yield Probe(Key.UNREGISTER_BROKER, "unknown broker", lambda _: {"broker_id": 99})
    stranger = {"cluster_id": "another", "voter_id": 99}
    yield Probe(Key.ADD_RAFT_VOTER, "another cluster", lambda _: {**stranger, **_TIMEOUT})
    yield Probe(Key.REMOVE_RAFT_VOTER, "another cluster", lambda _: stranger)
    yield Probe(Key.UNREGISTER_CONTROLLER, "unknown controller", lambda _: {"controller_id": 99})
    yield Probe(Key.GET_TELEMETRY_SUBSCRIPTIONS, "", lambda _: {})
    yield Probe(Key.PUSH_TELEMETRY, "unknown subscription", lambda _: {"client_instance_id": uuid4()})


def _produce(stage: Stage, roles: Sequence[str] = (), acks: int = -1, transaction: str = "") -> Fields:
    fields: dict[str, Any] = {"acks": acks, **_TIMEOUT}
    records = batch()
    if transaction:
        producer = dict(stage.producers[transaction])
        fields["transactional_id"] = producer.pop("transactional_id")
        records = batch(**producer, base_sequence=stage.turn - 1, transactional=True)
    data = [{"records": records}]
    if stage.version >= 13:
        return {**fields, "topic_data": topic_ids(stage, roles or THREE, partition_data=data)}
    return {**fields, "topic_data": topics(stage, roles or FOUR, partition_data=data)}


def _fetch(stage: Stage, **more: Any) -> Fields:
    wanted = [{"partition_max_bytes": 1000}]
    if stage.version >= 13:
        return {"topics": topic_ids(stage, partitions=wanted), **more}
    return {"topics": topics(stage, name="topic", partitions=wanted), **more}


def _records() -> Iterator[Probe]:
    yield Probe(Key.PRODUCE, "by name", _produce, (3, 12))
    yield Probe(Key.PRODUCE, "by id", _produce, (13,))
    for side in BOTH:
        yield Probe(Key.PRODUCE, f"acks=0, {side} topic", partial(_produce, roles=[side], acks=0))
    for side in BOTH:
        yield Probe(Key.PRODUCE, f"{side} transaction", partial(_produce, roles=BOTH, transaction=side))
    yield Probe(Key.FETCH, "by name", _fetch, (4, 12))
    yield Probe(Key.FETCH, "by id", _fetch, (13, 18))
    yield Probe(Key.FETCH, "new session", partial(_fetch, session_epoch=0), (7, 18))
    replica: Fields = {"replica_id": 7, "replica_state": {"replica_id": 7}}
    yield Probe(Key.FETCH, "as a replica", partial(_fetch, **replica))
    yield Probe(Key.LIST_OFFSETS, "", lambda s: {"topics": topics(s, partitions=[{"timestamp": -1}])})
    epoch = [{"current_leader_epoch": -1, "leader_epoch": 0}]
    yield Probe(
        Key.OFFSET_FOR_LEADER_EPOCH, "", lambda s: {"topics": topics(s, FOUR, "topic", partitions=epoch)}
    )
    yield Probe(Key.DESCRIBE_PRODUCERS, "", lambda s: {"topics": topics(s, partition_indexes=[0])})
    yield Probe(
        Key.DELETE_RECORDS, "", lambda s: {"topics": topics(s, partitions=[{"offset": 1}]), **_TIMEOUT}
    )


def _offsets(stage: Stage, ids_from: int, offset: int) -> list[Fields]:
    entries = topic_ids if stage.version >= ids_from else topics
    return entries(stage, partitions=[{"committed_offset": offset}])


def _offset_fetch(stage: Stage, *groups: str) -> Fields:
    wanted = (topic_ids if stage.version >= 10 else topics)(stage, partition_indexes=[0])
    return {"groups": [{"group_id": stage.group(role), "topics": wanted} for role in groups]}


def _join(stage: Stage, side: str) -> Fields:
    """The subscription names a foreign topic, which the classic protocol does not check."""
    metadata = write_subscription(Subscription(version=0, topics=(stage.topic("foreign"),)))
    return {
        "group_id": stage.group(f"{side}-new{stage.turn}"),
        "session_timeout_ms": 600_000,
        "rebalance_timeout_ms": 600_000,
        "protocol_type": "consumer",
        "protocols": [{"name": "range", "metadata": metadata}],
    }


def _one_group(side: str) -> Iterator[Probe]:
    def stranger(stage: Stage) -> Fields:
        return {"group_id": stage.group(side), "member_id": "stranger"}

    def commit(stage: Stage) -> Fields:
        return {"group_id": stage.group(side), "topics": _offsets(stage, 10, 2)}

    def deletion(stage: Stage) -> Fields:
        return {"group_id": stage.group(f"{side}-spare3"), "topics": topics(stage, partitions=[{}])}

    case = f"{side} group"
    yield Probe(Key.FIND_COORDINATOR, case, lambda s: {"coordinator_keys": [s.group(side)]}, (0, 3))
    yield Probe(Key.OFFSET_FETCH, case, lambda s: _offset_fetch(s, side), (1, 2, 7))
    yield Probe(Key.OFFSET_COMMIT, case, commit, (2, 9))
    yield Probe(Key.OFFSET_COMMIT, f"{case}, by id", commit, (10,))
    yield Probe(Key.OFFSET_DELETE, case, deletion)
    yield Probe(Key.JOIN_GROUP, case, lambda s: _join(s, side))
    protocol = {"protocol_type": "consumer", "protocol_name": "range"}
    yield Probe(Key.SYNC_GROUP, f"{case}, unknown member", lambda s: {**stranger(s), **protocol})
    yield Probe(Key.HEARTBEAT, f"{case}, unknown member", stranger)
    leaving = {"members": [{"member_id": "stranger", "group_instance_id": None}]}
    yield Probe(
        Key.LEAVE_GROUP, f"{case}, unknown member", lambda s: {**stranger(s), **leaving}, exact=("members",)
    )


def _subscribe(stage: Stage, group: str, roles: Sequence[str]) -> Fields:
    return joining(stage, group, subscribed_topic_names=[stage.topic(role) for role in roles])


def _groups() -> Iterator[Probe]:
    def groups(stage: Stage, roles: Sequence[str] = FOUR) -> list[str]:
        return [stage.group(role) for role in roles]

    live = ("own-live", "own-missing", "own-wide", "foreign-live", "foreign-missing")
    yield Probe(Key.FIND_COORDINATOR, "groups", lambda s: {"coordinator_keys": groups(s, BOTH)}, (4, 6))
    yield Probe(Key.DESCRIBE_GROUPS, "", lambda s: {"groups": groups(s)})
    yield Probe(Key.DESCRIBE_GROUPS, "operations", lambda s: {"groups": groups(s), **_OPERATIONS}, (3, 6))
    yield Probe(
        Key.CONSUMER_GROUP_DESCRIBE, "operations", lambda s: {"group_ids": groups(s, live), **_OPERATIONS}
    )
    yield Probe(Key.OFFSET_FETCH, "two groups", lambda s: _offset_fetch(s, *BOTH), (8, 9))
    yield Probe(Key.OFFSET_FETCH, "two groups, by id", lambda s: _offset_fetch(s, *BOTH), (10,))
    for side in BOTH:
        yield from _one_group(side)
    heartbeat = partial(Probe, Key.CONSUMER_GROUP_HEARTBEAT)
    yield heartbeat("own group and topics", partial(_subscribe, group="own-auto1", roles=FOUR[:2]))
    yield heartbeat("own group, a foreign topic", partial(_subscribe, group="own-auto2", roles=BOTH))
    yield heartbeat("foreign group", partial(_subscribe, group="foreign-auto1", roles=["own"]))
    yield heartbeat(
        "regex", lambda s: joining(s, "own-auto3", subscribed_topic_regex=s.topic("foreign")), (1,)
    )
    yield Probe(
        Key.DELETE_GROUPS, "", lambda s: {"groups_names": groups(s, [*numbered(s, "spare"), *FOUR[1::2]])}
    )


def _share_groups() -> Iterator[Probe]:
    def join(stage: Stage, group: str, roles: Sequence[str]) -> Fields:
        """Kafka assigns partitions later than this broker, so the topics do not exist."""
        names = [stage.topic(role) for role in roles]
        return {"group_id": stage.group(group), "member_id": "member", "subscribed_topic_names": names}

    def change(stage: Stage, group: str, **more: Any) -> Fields:
        return {"group_id": stage.group(group), "topics": topics(stage, FOUR, "topic_name", **more)}

    def offsets(stage: Stage, *, named: bool) -> Fields:
        asked = topics(stage, FOUR, "topic_name", partitions=[0]) if named else None
        return {"groups": [{"group_id": stage.group(f"{side}-queue"), "topics": asked} for side in BOTH]}

    heartbeat = partial(Probe, Key.SHARE_GROUP_HEARTBEAT)
    missing = FOUR[1::2]
    yield heartbeat("own group and topic", partial(join, group="own-share", roles=missing[:1]))
    yield heartbeat("own group, a foreign topic", partial(join, group="own-share", roles=missing))
    yield heartbeat("foreign group", partial(join, group="foreign-share", roles=missing[:1]))
    roles = ("own-share", "foreign-share", *missing)
    yield Probe(
        Key.SHARE_GROUP_DESCRIBE,
        "operations",
        lambda s: {"group_ids": [s.group(role) for role in roles], **_OPERATIONS},
    )
    for side in BOTH:
        alter = partial(change, group=f"{side}-queue", partitions=[{"start_offset": 0}])
        yield Probe(Key.ALTER_SHARE_GROUP_OFFSETS, f"{side} group", alter)
    yield Probe(Key.DESCRIBE_SHARE_GROUP_OFFSETS, "by name", partial(offsets, named=True))
    yield Probe(Key.DESCRIBE_SHARE_GROUP_OFFSETS, "all topics", partial(offsets, named=False), (0,))
    for side in BOTH:
        yield Probe(Key.DELETE_SHARE_GROUP_OFFSETS, f"{side} group", partial(change, group=f"{side}-queue"))


def _share_records() -> Iterator[Probe]:
    """These come before the other requests for records, while each topic has exactly one record.

    No request has an unknown topic id: with an authorizer, Kafka then fails with UNKNOWN_SERVER_ERROR.
    """

    def session(stage: Stage, member: str, epoch: int, group: str = "own-tasks") -> Fields:
        return {"group_id": stage.group(group), "member_id": member, "share_session_epoch": epoch}

    def acquire(stage: Stage, side: str) -> Fields:
        limits = {"max_records": 1, "batch_size": 1, "min_bytes": 1, "max_wait_ms": 60_000}
        return {**session(stage, side, 0), **limits, "topics": topic_ids(stage, [side], partitions=[{}])}

    def accept(stage: Stage, side: str) -> Fields:
        return {**session(stage, side, 1), "topics": topic_ids(stage, BOTH, partitions=[accepted])}

    def look(stage: Stage, epoch: int, partition: Fields) -> Fields:
        """A fetch of no records. Its response does not depend on how soon the share partitions load."""
        asked = topic_ids(stage, BOTH, partitions=[partition])
        return {**session(stage, f"m{stage.turn}", epoch), "min_bytes": 1, "max_wait_ms": 1, "topics": asked}

    def foreign(stage: Stage, epoch: int) -> Fields:
        return session(stage, f"m{stage.turn}", epoch, "foreign-tasks")

    accepted = {"acknowledgement_batches": [{"acknowledge_types": [1]}]}
    fetch = partial(Probe, Key.SHARE_FETCH)
    acknowledge = partial(Probe, Key.SHARE_ACKNOWLEDGE)
    for version, side in enumerate(BOTH, 1):
        yield fetch(f"{side} topic", partial(acquire, side=side), (version,))
    yield fetch("no records", partial(look, epoch=0, partition={}))
    yield fetch("accepts another member's records", partial(look, epoch=1, partition=accepted))
    for version, side in enumerate(BOTH, 1):
        yield acknowledge(f"holder of the {side} record", partial(accept, side=side), (version,))
    yield fetch("foreign group", partial(foreign, epoch=0))
    yield acknowledge("foreign group", partial(foreign, epoch=1))


def _one_transaction(transaction: str, group: str) -> Iterator[Probe]:
    def named(stage: Stage) -> Fields:
        return {**stage.producers[transaction], "group_id": stage.group(group)}

    def commit(stage: Stage) -> Fields:
        return {**named(stage), "topics": _offsets(stage, 6, 3)}

    case = f"{transaction} transaction, {group} group"
    yield Probe(Key.ADD_OFFSETS_TO_TXN, case, named)
    yield Probe(Key.TXN_OFFSET_COMMIT, case, commit, (0, 5))
    yield Probe(Key.TXN_OFFSET_COMMIT, f"{case}, by id", commit, (6,))


def _transactions() -> Iterator[Probe]:
    def find(stage: Stage, roles: Sequence[str]) -> Fields:
        return {"key_type": 1, "coordinator_keys": [stage.transaction(role) for role in roles]}

    def begin(stage: Stage, side: str) -> Fields:
        return {
            "transactional_id": stage.transaction(f"{side}-new{stage.turn}"),
            "transaction_timeout_ms": 60_000,
        }

    def marker(stage: Stage) -> Fields:
        return {"markers": [{"producer_id": 10**9, "topics": topics(stage, partition_indexes=[0])}]}

    def verify(stage: Stage) -> Fields:
        asked = {"verify_only": True, "topics": topics(stage, BOTH, partitions=[0])}
        return {"transactions": [{**stage.producers[side], **asked} for side in BOTH]}

    yield Probe(Key.FIND_COORDINATOR, "transactions", partial(find, roles=BOTH), (4, 6))
    yield Probe(Key.DESCRIBE_TRANSACTIONS, "", lambda s: {"transactional_ids": [*map(s.transaction, FOUR)]})
    yield Probe(Key.INIT_PRODUCER_ID, "idempotent", lambda _: {"transactional_id": None})
    for side in BOTH:
        yield Probe(Key.FIND_COORDINATOR, f"{side} transaction", partial(find, roles=[side]), (1,))
        yield Probe(Key.INIT_PRODUCER_ID, f"{side} transaction", partial(begin, side=side))
    add = partial(Probe, Key.ADD_PARTITIONS_TO_TXN)
    yield add("own topic", lambda s: adding(s, "own", "own"), (0, 3))
    yield add("mixed topics", lambda s: adding(s, "own", *FOUR), (0, 3))
    yield add("foreign transaction", lambda s: adding(s, "foreign", *BOTH), (0, 3))
    yield add("verification", verify, (4, 5))
    for pair in (("own", "own"), ("own", "foreign"), ("foreign", "own")):
        yield from _one_transaction(*pair)
    yield Probe(Key.END_TXN, "own transaction", lambda s: s.producers[f"own-spare{s.turn}"])
    yield Probe(Key.END_TXN, "foreign transaction", lambda s: s.producers["foreign"], (0,))
    yield Probe(Key.WRITE_TXN_MARKERS, "", marker)


def _config_resources(stage: Stage, kind: int) -> list[Fields]:
    names = {
        _TOPIC: [stage.topic(role) for role in FOUR],
        _GROUP: [stage.group(role) for role in BOTH],
        _METRICS: [stage.user()],
    }
    return [{"resource_type": kind, "resource_name": name} for name in names.get(kind, ["1"])]


def _configs() -> Iterator[Probe]:
    def describe(stage: Stage, kind: int) -> Fields:
        return {
            "resources": [{**each, "configuration_keys": None} for each in _config_resources(stage, kind)]
        }

    def alter(stage: Stage, kind: int, name: str, value: str) -> Fields:
        configs = [{"name": name, "value": value}]
        resources = [{**each, "configs": configs} for each in _config_resources(stage, kind)]
        return {"resources": resources, "validate_only": kind != _TOPIC}

    for case, kind, name, value in (
        ("topics", _TOPIC, "retention.ms", "987654321"),
        ("groups", _GROUP, "consumer.heartbeat.interval.ms", "6000"),
        ("broker", _BROKER, "log.retention.ms", "987654321"),
        ("client metrics", _METRICS, "interval.ms", "60000"),
        ("loggers", _LOGGER, "root", "INFO"),
    ):
        yield Probe(Key.DESCRIBE_CONFIGS, case, partial(describe, kind=kind))
        for key in (Key.ALTER_CONFIGS, Key.INCREMENTAL_ALTER_CONFIGS):
            yield Probe(key, case, partial(alter, kind=kind, name=name, value=value))
    yield Probe(Key.LIST_CONFIG_RESOURCES, "client metrics", lambda _: {}, (0,))
    yield Probe(Key.DESCRIBE_CLIENT_QUOTAS, "", _quota_filter)
    yield Probe(Key.ALTER_CLIENT_QUOTAS, "", _quota, (1,))
    yield Probe(
        Key.ALTER_CLIENT_QUOTAS, "validate only", lambda s: {**_quota(s), "validate_only": True}, (0,)
    )


def _quota_filter(stage: Stage) -> Fields:
    return {"components": [{"entity_type": "user", "match_type": 0, "match": stage.user()}]}


def _quota(stage: Stage) -> Fields:
    entity = [{"entity_type": "user", "entity_name": stage.user()}]
    return {"entries": [{"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1e6}]}]}


def _acl_filter(user: str) -> Fields:
    anything = dict.fromkeys(
        ("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), _ANY
    )
    return {**anything, "resource_name_filter": None, "host_filter": None, "principal_filter": f"User:{user}"}


def _security() -> Iterator[Probe]:
    def creation(stage: Stage) -> Fields:
        return {"creations": [acl(stage.user(), Operation.READ, Kind.TOPIC, stage.topic(f"new{stage.turn}"))]}

    def deletion(stage: Stage) -> Fields:
        return {"filters": [{**_acl_filter(stage.user()), "resource_name_filter": stage.topic("new1")}]}

    def credential(stage: Stage) -> Fields:
        secret = {"mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
        deletions = [{"name": stage.user("own-missing"), "mechanism": 1}]
        return {"upsertions": [{"name": stage.user(), **secret}], "deletions": deletions}

    yield Probe(Key.SASL_HANDSHAKE, "again", lambda _: {"mechanism": "PLAIN"}, (1,), reconnects=True)
    yield Probe(Key.SASL_AUTHENTICATE, "without a handshake", lambda _: {}, reconnects=True)
    yield Probe(Key.DESCRIBE_ACLS, "", lambda _: _acl_filter("reader-prefixed"))
    yield Probe(Key.CREATE_ACLS, "", creation)
    yield Probe(Key.DELETE_ACLS, "", deletion)
    yield Probe(Key.DESCRIBE_USER_SCRAM_CREDENTIALS, "unknown user", _scram_user)
    yield Probe(Key.ALTER_USER_SCRAM_CREDENTIALS, "", credential)


def _scram_user(stage: Stage) -> Fields:
    return {"users": [{"name": stage.user()}]}


def _user(name: str) -> Fields:
    return {"principal_type": "User", "principal_name": name}


def _tokens() -> Iterator[Probe]:
    def describe(stage: Stage) -> Fields:
        return {"owners": [_user(name) for name in stage.token_owners().values()]}

    def create(stage: Stage, role: str) -> Fields:
        return token_for(stage.user(role))

    def use(stage: Stage, role: str, period: str) -> Fields:
        return {"hmac": stage.tokens.get(role, b"unknown"), period: 3_600_000}

    creation = partial(Probe, Key.CREATE_DELEGATION_TOKEN)
    yield Probe(Key.DESCRIBE_DELEGATION_TOKEN, "", describe, lists=True)
    yield creation("for oneself", lambda _: {"owner_principal_type": None, "owner_principal_name": None})
    yield creation("for an own user", partial(create, role="own-new1"), (3,))
    yield creation("for a foreign user", partial(create, role="foreign-new1"), (3,))
    for key, period in (
        (Key.RENEW_DELEGATION_TOKEN, "renew_period_ms"),
        (Key.EXPIRE_DELEGATION_TOKEN, "expiry_time_period_ms"),
    ):
        for case, role in (
            ("as owner", "own-self"),
            ("as renewer", "foreign-renewable"),
            ("of an own user", "own"),
            ("unknown token", "unknown"),
        ):
            yield Probe(key, case, partial(use, role=role, period=period))


def _topics() -> Iterator[Probe]:
    def create(stage: Stage, roles: Sequence[str], **more: Any) -> Fields:
        return {"topics": topics(stage, roles, num_partitions=1, replication_factor=1), **more}

    def move(stage: Stage) -> Fields:
        return {"dirs": [{"path": "/unknown", "topics": topics(stage, partitions=[0])}]}

    def reassign(stage: Stage) -> Fields:
        return {"topics": topics(stage, partitions=[{"replicas": [1]}])}

    def grow(stage: Stage) -> Fields:
        return {"topics": topics(stage, count=1 + stage.turn, assignments=None), **_TIMEOUT}

    def delete(stage: Stage) -> Fields:
        return {"topics": topics(stage, [*numbered(stage, "spare"), *FOUR[1::2]]), **_TIMEOUT}

    def delete_by_id(stage: Stage) -> Fields:
        return {
            "topics": topic_ids(stage, ("own-spare3", "foreign-spare3", "unknown"), name=None),
            **_TIMEOUT,
        }

    yield Probe(Key.ALTER_REPLICA_LOG_DIRS, "unknown directory", move)
    yield Probe(
        Key.ELECT_LEADERS, "", lambda s: {"topic_partitions": topics(s, FOUR, "topic", partitions=[0])}
    )
    yield Probe(Key.ALTER_PARTITION_REASSIGNMENTS, "", reassign)
    yield Probe(
        Key.LIST_PARTITION_REASSIGNMENTS, "by name", lambda s: {"topics": topics(s, partition_indexes=[0])}
    )
    yield Probe(Key.LIST_PARTITION_REASSIGNMENTS, "all topics", lambda _: {})
    yield Probe(Key.CREATE_TOPICS, "new", lambda s: create(s, numbered(s, "new")))
    yield Probe(Key.CREATE_TOPICS, "validate only", lambda s: create(s, FOUR, validate_only=True), (2, 5, 7))
    yield Probe(Key.CREATE_PARTITIONS, "", grow)
    yield Probe(Key.DELETE_TOPICS, "by name", delete)
    yield Probe(Key.DELETE_TOPICS, "by id", delete_by_id, (6,))


def _mistakes() -> Iterator[Probe]:
    """Requests that are also invalid. They show whether validation or permission comes first."""

    def twice(stage: Stage, **more: Any) -> Fields:
        return {"topics": topics(stage, FOUR[1::2] * 2, **more)}

    def bad_value(stage: Stage, kind: int, name: str) -> Fields:
        configs = [{"name": name, "value": "abc"}]
        return {"resources": [{**each, "configs": configs} for each in _config_resources(stage, kind)]}

    def repeated(stage: Stage) -> Fields:
        return {"resources": _config_resources(stage, _TOPIC) * 2}

    def bad_acl(stage: Stage) -> Fields:
        return {"creations": [acl(stage.user(), Operation.READ, Kind.CLUSTER, "another")]}

    illegal = [{"name": "illegal!"}]
    yield Probe(Key.METADATA, "illegal name", lambda _: {"topics": illegal}, (13,))
    yield Probe(Key.DESCRIBE_TOPIC_PARTITIONS, "illegal name", lambda _: {"topics": illegal})
    yield Probe(Key.CREATE_TOPICS, "illegal name", lambda _: {"topics": illegal}, (7,))
    yield Probe(
        Key.CREATE_TOPICS, "names twice", partial(twice, num_partitions=1, replication_factor=1), (7,)
    )
    yield Probe(Key.CREATE_PARTITIONS, "names twice", partial(twice, count=2), (3,))
    yield Probe(Key.DELETE_TOPICS, "names twice", twice, (6,))
    for key in (Key.ALTER_CONFIGS, Key.INCREMENTAL_ALTER_CONFIGS):
        yield Probe(key, "topics, bad value", partial(bad_value, kind=_TOPIC, name="retention.ms"), (1,))
        yield Probe(key, "broker, bad value", partial(bad_value, kind=_BROKER, name="log.retention.ms"), (1,))
    # Kafka never answers an AlterConfigs request with a name twice.
    yield Probe(Key.INCREMENTAL_ALTER_CONFIGS, "names twice", repeated, (1,))
    yield Probe(Key.HEARTBEAT, "empty group id", lambda _: {}, (4,))
    yield Probe(
        Key.FIND_COORDINATOR, "share key", lambda _: {"key_type": 2, "coordinator_keys": ["bad"]}, (6,)
    )
    yield Probe(Key.CREATE_ACLS, "another cluster", bad_acl, (3,))


def _afterwards() -> Iterator[Probe]:
    def retention(stage: Stage) -> Fields:
        resources = _config_resources(stage, _TOPIC)
        return {"resources": [{**each, "configuration_keys": ["retention.ms"]} for each in resources]}

    def start(stage: Stage) -> Fields:
        return {"topics": topics(stage, BOTH, partitions=[{"timestamp": -2}])}

    def offsets(stage: Stage) -> Fields:
        roles = (*BOTH, "own-spare3", "foreign-spare3")
        return {"groups": [{"group_id": stage.group(role), "topics": None} for role in roles]}

    def queues(stage: Stage) -> Fields:
        return {"groups": [{"group_id": stage.group(f"{side}-queue"), "topics": None} for side in BOTH]}

    probe = partial(Probe, case="afterwards")
    yield probe(Key.METADATA, build=lambda _: {"topics": None}, only=(13,))
    yield probe(Key.LIST_GROUPS, build=lambda _: {}, only=(0,))
    yield probe(Key.LIST_OFFSETS, build=start, only=(1,), exact=("offset",))
    yield probe(Key.DESCRIBE_PRODUCERS, build=lambda s: {"topics": topics(s, BOTH, partition_indexes=[0])})
    yield probe(Key.OFFSET_FETCH, build=offsets, only=(8,), exact=("committed_offset",))
    yield probe(Key.DESCRIBE_SHARE_GROUP_OFFSETS, build=queues, only=(0,))
    yield probe(Key.DESCRIBE_CONFIGS, build=retention, only=(4,), exact=("configs", "value"))
    yield probe(Key.DESCRIBE_CLIENT_QUOTAS, build=_quota_filter, only=(1,))
    yield probe(Key.DESCRIBE_USER_SCRAM_CREDENTIALS, build=_scram_user)
    yield probe(Key.DESCRIBE_ACLS, build=lambda s: _acl_filter(s.user()), only=(3,))


PROBES = (
    *(*_listings(), *_cluster(), *_share_records(), *_records(), *_groups(), *_share_groups()),
    *(*_transactions(), *_configs(), *_security(), *_tokens(), *_mistakes(), *_topics()),
)

AFTERWARDS = tuple(_afterwards())
"""The super user's look at a principal's resources. It shows whether a refused request changed anything."""

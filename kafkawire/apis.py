"""The API table: which requests this broker answers, and in which versions.

Dispatch, the ApiVersions response, the codec and `docs/protocol.md` derive from the table. The minimum
versions are exactly those of Kafka 4.2, because clients hard-code some of them (kafka-go sends
FindCoordinator 0, librdkafka OffsetForLeaderEpoch 2). The maximum versions are those of Kafka 4.2 or later.
The exceptions are versions of unsupported features.
"""

from collections.abc import Mapping
from enum import Enum, IntEnum, auto
from types import MappingProxyType

import msgspec


class ApiKey(IntEnum):
    """Kafka's numbers (`org.apache.kafka.common.protocol.ApiKeys`) of the requests that are declared here."""

    PRODUCE = 0
    FETCH = 1
    LIST_OFFSETS = 2
    METADATA = 3
    OFFSET_COMMIT = 8
    OFFSET_FETCH = 9
    FIND_COORDINATOR = 10
    JOIN_GROUP = 11
    HEARTBEAT = 12
    LEAVE_GROUP = 13
    SYNC_GROUP = 14
    DESCRIBE_GROUPS = 15
    LIST_GROUPS = 16
    SASL_HANDSHAKE = 17
    API_VERSIONS = 18
    CREATE_TOPICS = 19
    DELETE_TOPICS = 20
    DELETE_RECORDS = 21
    INIT_PRODUCER_ID = 22
    OFFSET_FOR_LEADER_EPOCH = 23
    ADD_PARTITIONS_TO_TXN = 24
    ADD_OFFSETS_TO_TXN = 25
    END_TXN = 26
    WRITE_TXN_MARKERS = 27
    TXN_OFFSET_COMMIT = 28
    DESCRIBE_ACLS = 29
    CREATE_ACLS = 30
    DELETE_ACLS = 31
    DESCRIBE_CONFIGS = 32
    ALTER_CONFIGS = 33
    ALTER_REPLICA_LOG_DIRS = 34
    DESCRIBE_LOG_DIRS = 35
    SASL_AUTHENTICATE = 36
    CREATE_PARTITIONS = 37
    CREATE_DELEGATION_TOKEN = 38
    RENEW_DELEGATION_TOKEN = 39
    EXPIRE_DELEGATION_TOKEN = 40
    DESCRIBE_DELEGATION_TOKEN = 41
    DELETE_GROUPS = 42
    ELECT_LEADERS = 43
    INCREMENTAL_ALTER_CONFIGS = 44
    ALTER_PARTITION_REASSIGNMENTS = 45
    LIST_PARTITION_REASSIGNMENTS = 46
    OFFSET_DELETE = 47
    DESCRIBE_CLIENT_QUOTAS = 48
    ALTER_CLIENT_QUOTAS = 49
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50
    ALTER_USER_SCRAM_CREDENTIALS = 51
    DESCRIBE_QUORUM = 55
    UPDATE_FEATURES = 57
    DESCRIBE_CLUSTER = 60
    DESCRIBE_PRODUCERS = 61
    UNREGISTER_BROKER = 64
    DESCRIBE_TRANSACTIONS = 65
    LIST_TRANSACTIONS = 66
    CONSUMER_GROUP_HEARTBEAT = 68
    CONSUMER_GROUP_DESCRIBE = 69
    GET_TELEMETRY_SUBSCRIPTIONS = 71
    PUSH_TELEMETRY = 72
    LIST_CONFIG_RESOURCES = 74
    DESCRIBE_TOPIC_PARTITIONS = 75
    SHARE_GROUP_HEARTBEAT = 76
    SHARE_GROUP_DESCRIBE = 77
    SHARE_FETCH = 78
    SHARE_ACKNOWLEDGE = 79
    ADD_RAFT_VOTER = 80
    REMOVE_RAFT_VOTER = 81
    DESCRIBE_SHARE_GROUP_OFFSETS = 90
    ALTER_SHARE_GROUP_OFFSETS = 91
    DELETE_SHARE_GROUP_OFFSETS = 92
    UNREGISTER_CONTROLLER = 94
    PRIVATE_CALL = 10000


class Effect(Enum):
    """Whether a request can change the cluster's state. After a lost response, a read is safe to repeat."""

    READS = auto()
    CHANGES = auto()


class Api(msgspec.Struct, frozen=True):
    """One row: a request that is answered in the versions `min_version` to `max_version`, both included.

    `advertised_min` is the minimum in ApiVersions. The two minimums differ for Produce alone: older
    librdkafka switches compression off unless version 0 is advertised, yet never sends it (KAFKA-18659).
    `flexible_from` is the first version with compact lengths and tagged fields (KIP-482), or None.
    `forwarded` marks the requests that the broker forwards to the active controller. `subject` names the
    folder of the API's declaration and of its handler.
    """

    key: ApiKey
    name: str
    min_version: int
    max_version: int
    advertised_min: int
    flexible_from: int | None
    forwarded: bool = False
    subject: str = ""
    effect: Effect = Effect.CHANGES

    def accepts(self, version: int) -> bool:
        """True if a request of this version is answered."""
        return self.min_version <= version <= self.max_version

    def is_flexible(self, version: int) -> bool:
        """True if this version has compact lengths and tagged fields."""
        return self.flexible_from is not None and version >= self.flexible_from


def _api(
    key: ApiKey,
    subject: str,
    effect: Effect,
    versions: range,
    flexible_from: int | None,
    *,
    advertised_min: int | None = None,
    forwarded: bool = False,
) -> Api:
    name = "".join(word.capitalize() for word in key.name.split("_"))
    low = versions[0]
    high = versions[-1]
    advertised = low if advertised_min is None else advertised_min
    return Api(key, name, low, high, advertised, flexible_from, forwarded, subject, effect)


def _versions(first: int, last: int) -> range:
    return range(first, last + 1)


_READS = Effect.READS
_CHANGES = Effect.CHANGES

_TABLE = (
    _api(ApiKey.PRODUCE, "records", _CHANGES, _versions(3, 13), 9, advertised_min=0),
    _api(ApiKey.FETCH, "records", _READS, _versions(4, 18), 12),
    _api(ApiKey.LIST_OFFSETS, "records", _READS, _versions(1, 11), 6),
    _api(ApiKey.METADATA, "cluster", _READS, _versions(0, 13), 9),
    _api(ApiKey.OFFSET_COMMIT, "groups", _CHANGES, _versions(2, 10), 8),
    _api(ApiKey.OFFSET_FETCH, "groups", _READS, _versions(1, 10), 6),
    _api(ApiKey.FIND_COORDINATOR, "groups", _READS, _versions(0, 6), 3),
    _api(ApiKey.JOIN_GROUP, "groups", _CHANGES, _versions(0, 9), 6),
    _api(ApiKey.HEARTBEAT, "groups", _CHANGES, _versions(0, 4), 4),
    _api(ApiKey.LEAVE_GROUP, "groups", _CHANGES, _versions(0, 5), 4),
    _api(ApiKey.SYNC_GROUP, "groups", _CHANGES, _versions(0, 5), 4),
    _api(ApiKey.DESCRIBE_GROUPS, "groups", _READS, _versions(0, 6), 5),
    _api(ApiKey.LIST_GROUPS, "groups", _READS, _versions(0, 5), 3),
    _api(ApiKey.SASL_HANDSHAKE, "security", _CHANGES, _versions(0, 1), None),
    _api(ApiKey.API_VERSIONS, "cluster", _READS, _versions(0, 5), 3),
    _api(ApiKey.CREATE_TOPICS, "topics", _CHANGES, _versions(2, 7), 5, forwarded=True),
    _api(ApiKey.DELETE_TOPICS, "topics", _CHANGES, _versions(1, 6), 4, forwarded=True),
    _api(ApiKey.DELETE_RECORDS, "records", _CHANGES, _versions(0, 2), 2),
    _api(ApiKey.INIT_PRODUCER_ID, "transactions", _CHANGES, _versions(0, 5), 2),
    _api(ApiKey.OFFSET_FOR_LEADER_EPOCH, "records", _READS, _versions(2, 4), 4),
    _api(ApiKey.ADD_PARTITIONS_TO_TXN, "transactions", _CHANGES, _versions(0, 5), 3),
    _api(ApiKey.ADD_OFFSETS_TO_TXN, "transactions", _CHANGES, _versions(0, 4), 3),
    _api(ApiKey.END_TXN, "transactions", _CHANGES, _versions(0, 5), 3),
    _api(ApiKey.WRITE_TXN_MARKERS, "transactions", _CHANGES, _versions(1, 2), 1),
    _api(ApiKey.TXN_OFFSET_COMMIT, "transactions", _CHANGES, _versions(0, 6), 3),
    _api(ApiKey.DESCRIBE_ACLS, "security", _READS, _versions(1, 3), 2),
    _api(ApiKey.CREATE_ACLS, "security", _CHANGES, _versions(1, 3), 2),
    _api(ApiKey.DELETE_ACLS, "security", _CHANGES, _versions(1, 3), 2),
    _api(ApiKey.DESCRIBE_CONFIGS, "configs", _READS, _versions(1, 4), 4),
    _api(ApiKey.ALTER_CONFIGS, "configs", _CHANGES, _versions(0, 2), 2, forwarded=True),
    _api(ApiKey.ALTER_REPLICA_LOG_DIRS, "topics", _CHANGES, _versions(1, 2), 2),
    _api(ApiKey.DESCRIBE_LOG_DIRS, "topics", _READS, _versions(1, 5), 2),
    _api(ApiKey.SASL_AUTHENTICATE, "security", _CHANGES, _versions(0, 2), 2),
    _api(ApiKey.CREATE_PARTITIONS, "topics", _CHANGES, _versions(0, 3), 2, forwarded=True),
    _api(ApiKey.CREATE_DELEGATION_TOKEN, "security", _CHANGES, _versions(1, 3), 2, forwarded=True),
    _api(ApiKey.RENEW_DELEGATION_TOKEN, "security", _CHANGES, _versions(1, 2), 2, forwarded=True),
    _api(ApiKey.EXPIRE_DELEGATION_TOKEN, "security", _CHANGES, _versions(1, 2), 2, forwarded=True),
    _api(ApiKey.DESCRIBE_DELEGATION_TOKEN, "security", _READS, _versions(1, 3), 2),
    _api(ApiKey.DELETE_GROUPS, "groups", _CHANGES, _versions(0, 3), 2),
    _api(ApiKey.ELECT_LEADERS, "topics", _CHANGES, _versions(0, 2), 2, forwarded=True),
    _api(ApiKey.INCREMENTAL_ALTER_CONFIGS, "configs", _CHANGES, _versions(0, 1), 1, forwarded=True),
    _api(ApiKey.ALTER_PARTITION_REASSIGNMENTS, "topics", _CHANGES, _versions(0, 1), 0, forwarded=True),
    _api(ApiKey.LIST_PARTITION_REASSIGNMENTS, "topics", _READS, _versions(0, 0), 0),
    _api(ApiKey.OFFSET_DELETE, "groups", _CHANGES, _versions(0, 0), None),
    _api(ApiKey.DESCRIBE_CLIENT_QUOTAS, "configs", _READS, _versions(0, 1), 1),
    _api(ApiKey.ALTER_CLIENT_QUOTAS, "configs", _CHANGES, _versions(0, 1), 1, forwarded=True),
    _api(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, "security", _READS, _versions(0, 0), 0),
    _api(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, "security", _CHANGES, _versions(0, 0), 0, forwarded=True),
    _api(ApiKey.DESCRIBE_QUORUM, "cluster", _READS, _versions(0, 2), 0, forwarded=True),
    _api(ApiKey.UPDATE_FEATURES, "cluster", _CHANGES, _versions(0, 2), 0, forwarded=True),
    _api(ApiKey.DESCRIBE_CLUSTER, "cluster", _READS, _versions(0, 2), 0),
    _api(ApiKey.DESCRIBE_PRODUCERS, "transactions", _READS, _versions(0, 0), 0),
    _api(ApiKey.UNREGISTER_BROKER, "cluster", _CHANGES, _versions(0, 0), 0, forwarded=True),
    _api(ApiKey.DESCRIBE_TRANSACTIONS, "transactions", _READS, _versions(0, 0), 0),
    _api(ApiKey.LIST_TRANSACTIONS, "transactions", _READS, _versions(0, 2), 0),
    _api(ApiKey.CONSUMER_GROUP_HEARTBEAT, "groups", _CHANGES, _versions(0, 1), 0),
    _api(ApiKey.CONSUMER_GROUP_DESCRIBE, "groups", _READS, _versions(0, 1), 0),
    _api(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, "telemetry", _CHANGES, _versions(0, 0), 0),
    _api(ApiKey.PUSH_TELEMETRY, "telemetry", _CHANGES, _versions(0, 0), 0),
    _api(ApiKey.LIST_CONFIG_RESOURCES, "configs", _READS, _versions(0, 1), 0),
    _api(ApiKey.DESCRIBE_TOPIC_PARTITIONS, "topics", _READS, _versions(0, 0), 0),
    _api(ApiKey.SHARE_GROUP_HEARTBEAT, "share_groups", _CHANGES, _versions(1, 1), 0),
    _api(ApiKey.SHARE_GROUP_DESCRIBE, "share_groups", _READS, _versions(1, 1), 0),
    _api(ApiKey.SHARE_FETCH, "share_groups", _CHANGES, _versions(1, 2), 0),
    _api(ApiKey.SHARE_ACKNOWLEDGE, "share_groups", _CHANGES, _versions(1, 2), 0),
    _api(ApiKey.ADD_RAFT_VOTER, "cluster", _CHANGES, _versions(0, 1), 0, forwarded=True),
    _api(ApiKey.REMOVE_RAFT_VOTER, "cluster", _CHANGES, _versions(0, 0), 0, forwarded=True),
    _api(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, "share_groups", _READS, _versions(0, 1), 0),
    _api(ApiKey.ALTER_SHARE_GROUP_OFFSETS, "share_groups", _CHANGES, _versions(0, 0), 0),
    _api(ApiKey.DELETE_SHARE_GROUP_OFFSETS, "share_groups", _CHANGES, _versions(0, 0), 0),
    _api(ApiKey.UNREGISTER_CONTROLLER, "cluster", _CHANGES, _versions(0, 0), 0, forwarded=True),
)

APIS: Mapping[int, Api] = MappingProxyType({int(api.key): api for api in _TABLE})
"""Every API that is answered, by its key."""

NEWEST_FOR_CLIENTS: Mapping[int, int] = MappingProxyType({int(ApiKey.ADD_PARTITIONS_TO_TXN): 3})
"""The last version that a client may choose, where later versions need a broker's permission (KIP-890)."""

CLIENT_APIS: Mapping[int, Api] = MappingProxyType({})
"""The APIs that clients send to Apache Kafka, and that this broker does not answer. There is none."""

_PRIVATE_CALL = _api(ApiKey.PRIVATE_CALL, "cluster", _CHANGES, _versions(0, 0), 0)

PRIVATE_APIS: Mapping[int, Api] = MappingProxyType({int(_PRIVATE_CALL.key): _PRIVATE_CALL})
"""The APIs that Kafka lacks (see `kafkawire.private`). They are advertised only to `OWN_SOFTWARE`."""

OWN_SOFTWARE = "kraft-client"
"""The name of this project's client in ApiVersions."""
CLAIMER_PREFIX = "kraft-"
"""The start of the id of each share group member that claims its locks from a new leader."""

SERVED_APIS: Mapping[int, Api] = MappingProxyType({**APIS, **PRIVATE_APIS})
"""Every API that a broker has a handler for."""

DECLARED_APIS: Mapping[int, Api] = MappingProxyType({**SERVED_APIS, **CLIENT_APIS})
"""Every API that has messages in `kafkawire.protocol`."""

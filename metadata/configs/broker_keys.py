"""The configuration keys of brokers: Kafka's names and defaults."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from msgspec.structs import replace

from kafkawire.kernels import IS_COMPILED
from metadata.configs.acl_keys import ACLS
from metadata.configs.autopilot_keys import AUTOPILOT
from metadata.configs.bucket_keys import BUCKET
from metadata.configs.group_keys import GROUPS
from metadata.configs.join_keys import JOINING
from metadata.configs.link_keys import LINKS
from metadata.configs.network_keys import NETWORK
from metadata.configs.node_keys import (
    CONSOLE,
    FAILURE_DETECTION,
    HTTP_API,
    IDENTITY,
    LOGGING,
    METRICS,
    MIRRORS,
    broker_setting,
    controller_setting,
)
from metadata.configs.quota_keys import QUOTAS
from metadata.configs.registry_keys import REGISTRY
from metadata.configs.remote_read_keys import REMOTE_READS
from metadata.configs.restore_keys import RESTORE
from metadata.configs.sasl_keys import LOGINS
from metadata.configs.share_keys import SHARE_GROUPS
from metadata.configs.takeover_keys import TAKEOVER
from metadata.configs.tls_keys import TLS
from metadata.configs.topic_keys import RECORDS, REPLICATION, RETENTION, SEGMENTS, TIERING
from metadata.configs.types import (
    INT_MAX,
    LONG_MAX,
    NO_EFFECT,
    Between,
    BuiltInClass,
    ConfigKey,
    ConfigType,
    KeyScope,
    OneOf,
    PositiveOrUnlimited,
    UpdateMode,
)
from metadata.levels import Level

_BOOLEAN = ConfigType.BOOLEAN
_SHORT = ConfigType.SHORT
_INT = ConfigType.INT
_LONG = ConfigType.LONG
_NATURAL: Final = Between(0, LONG_MAX)
_POSITIVE: Final = Between(1, LONG_MAX)
_RETENTION: Final = PositiveOrUnlimited()


TOPICS: Final = (
    broker_setting(
        "auto.create.topics.enable",
        _BOOLEAN,
        True,
        "Create an unknown topic when a client requests its metadata.",
    ),
    broker_setting(
        "auto.create.topics.describe.enable",
        _BOOLEAN,
        False,
        "Ours. Describe a topic in the response that creates it. With `false`, that response reports the "
        "topic as unknown, as Kafka's does, and the client asks again.",
    ),
    broker_setting(
        "short.waits.enable",
        _BOOLEAN,
        True,
        "Ours. End a waiting fetch when another request waits behind it, and answer the first request for a "
        "coordinator or a producer id without an error. With `false`, clients wait and retry as with Kafka.",
    ),
    broker_setting(
        "num.partitions",
        _INT,
        1,
        "Default number of partitions of a new topic.",
        Between(1, INT_MAX),
        scope=KeyScope.NODE,
    ),
    broker_setting(
        "default.replication.factor",
        _INT,
        1,
        "Replication factor of a new topic that names none. If it is not set, such a topic gets one replica "
        "on each machine, up to three, and grows when brokers arrive.",
        Between(1, 32767),
        scope=KeyScope.NODE,
    ),
    broker_setting(
        "delete.topic.enable", _BOOLEAN, True, "Whether topics can be deleted.", scope=KeyScope.NODE
    ),
    controller_setting(
        "auto.leader.rebalance.enable",
        _BOOLEAN,
        True,
        "Move leadership back to the preferred leaders automatically.",
    ),
    controller_setting(
        "leader.imbalance.check.interval.seconds",
        _LONG,
        300,
        "Interval between checks of the leader balance.",
        _POSITIVE,
    ),
)

REPLICA_FETCHING: Final = (
    broker_setting(
        "replica.lag.time.max.ms",
        _LONG,
        30_000,
        "Time after which a lagging follower is removed from the ISR.",
        _POSITIVE,
    ),
    broker_setting(
        "replica.fetch.wait.max.ms",
        _INT,
        500,
        "Maximum time that a follower's fetch waits for records.",
        _NATURAL,
    ),
    broker_setting(
        "replica.fetch.min.bytes",
        _INT,
        1,
        "Minimum size of a reply to a follower's fetch. Accepted, without effect.",
        _NATURAL,
    ),
    broker_setting(
        "replica.fetch.max.bytes",
        _INT,
        1_048_576,
        "Maximum size of one partition's records in a reply to a follower. A larger batch is still sent.",
        _NATURAL,
    ),
    broker_setting(
        "replica.fetch.response.max.bytes",
        _INT,
        10_485_760,
        "Maximum size of all replies in flight from a leader to a follower. "
        "Raise it for a network with a higher bandwidth-delay product. A larger batch is still sent.",
        _NATURAL,
    ),
    broker_setting(
        "replica.fetch.backoff.ms",
        _INT,
        1000,
        "Pause after a follower's fetch has failed. Accepted, without effect.",
        _NATURAL,
    ),
    broker_setting(
        "replica.selector.class",
        ConfigType.STRING,
        None,
        "With Kafka's rack-aware selector, a leader sends a consumer to an in-sync follower whose "
        "`broker.rack` is the consumer's `client.rack` (KIP-392). Other classes cannot be loaded.",
        BuiltInClass("org.apache.kafka.common.replica.RackAwareReplicaSelector"),
    ),
    broker_setting(
        "replica.high.watermark.checkpoint.interval.ms",
        _LONG,
        5000,
        "Interval between checkpoints of the high watermarks.",
        _POSITIVE,
    ),
    *(
        # kafka-reassign-partitions removes these keys from every broker on verify or cancel.
        ConfigKey(
            name,
            _LONG,
            LONG_MAX,
            f"Bytes a second {what}.",
            limits=_NATURAL,
            scope=KeyScope.BROKER,
            update=UpdateMode.PER_BROKER,
            hides_default=True,
        )
        for name, what in (
            ("leader.replication.throttled.rate", "that this broker sends to throttled replicas"),
            ("follower.replication.throttled.rate", "that this broker's throttled replicas fetch"),
            (
                "replica.alter.log.dirs.io.max.bytes.per.second",
                "that this broker copies between its log directories",
            ),
        )
    ),
)

CORDONED_LOG_DIRS: Final = "cordoned.log.dirs"

LOG_MANAGER: Final = (
    ConfigKey(
        CORDONED_LOG_DIRS,
        ConfigType.LIST,
        (),
        "The entries of `log.dirs` that get no new replicas, or `*` for all.",
        scope=KeyScope.BROKER,
        update=UpdateMode.PER_BROKER,
        since=Level.SELF_MANAGEMENT,
        default_needs_level=False,
    ),
    broker_setting(
        "log.stray.retention.ms",
        _LONG,
        30 * 86_400_000,
        "Ours. A stray log is removed when the running broker has seen it for this long; never with -1.",
        Between(-1, LONG_MAX),
    ),
    broker_setting(
        "log.flush.single.copy.enable",
        _BOOLEAN,
        True,
        "Ours. While a leader is the only in-sync replica, its records are committed only after a sync to "
        "disk. With `false`, as in Kafka, a power loss of that machine can lose acknowledged records.",
    ),
    broker_setting(
        "log.append.thread",
        ConfigType.STRING,
        "auto",
        "Ours. With `always`, a thread writes each append, so that a hanging disk blocks only its writers."
        " With `auto`, that holds for several log directories, and after the disk has been slow.",
        OneOf(("auto", "always")),
    ),
    broker_setting(
        "log.dir.failure.timeout.ms",
        _LONG,
        30_000,
        "The node stops if no controller has confirmed the failure of a log directory within this time.",
        _POSITIVE,
    ),
    broker_setting(
        "log.retention.check.interval.ms",
        _LONG,
        300_000,
        "Interval between checks for expired segments.",
        _POSITIVE,
    ),
    broker_setting(
        "log.flush.scheduler.interval.ms",
        _LONG,
        LONG_MAX,
        "Used if `log.flush.interval.ms` is not set.",
        _NATURAL,
    ),
    broker_setting(
        "log.flush.offset.checkpoint.interval.ms",
        _INT,
        60_000,
        "Interval between syncs of all written logs, and checkpoints of their recovery points.",
        _NATURAL,
    ),
    broker_setting(
        "log.flush.start.offset.checkpoint.interval.ms",
        _INT,
        60_000,
        "Interval between checkpoints of the log start offsets. Accepted, without effect.",
        _NATURAL,
    ),
    broker_setting("log.retention.minutes", _INT, None, "As `log.retention.ms`, in minutes.", _RETENTION),
    broker_setting("log.retention.hours", _INT, 168, "As `log.retention.ms`, in hours.", _RETENTION),
    broker_setting("log.roll.hours", _INT, 168, "As `log.roll.ms`, in hours.", Between(1, INT_MAX)),
    broker_setting(
        "log.roll.jitter.hours", _INT, 0, "As `log.roll.jitter.ms`, in hours.", Between(0, INT_MAX)
    ),
    broker_setting("log.cleaner.enable", _BOOLEAN, True, "Run log compaction."),
    broker_setting(
        "log.cleaner.backoff.ms",
        _LONG,
        15_000,
        "Pause when no log needs compaction.",
        _NATURAL,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.cleaner.dedupe.buffer.size",
        _LONG,
        134_217_728,
        "Memory for keys during compaction, 24 bytes each. A log with more keys needs several passes.",
        _POSITIVE,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.cleaner.io.buffer.size",
        _INT,
        524_288,
        "Size of each read and write during compaction.",
        _POSITIVE,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.cleaner.io.max.bytes.per.second",
        ConfigType.DOUBLE,
        1.7976931348623157e308,
        "Limit on the sum of compaction's reads and writes.",
        Between(1, None),
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.validate.all.records",
        ConfigType.BOOLEAN,
        IS_COMPILED,
        "Ours. Check every produced record, as Kafka does. With `false`, the broker checks the first batches "
        "of each connection and codec, doubtful batches and a sample. The default is `true` on a broker "
        "with compiled record kernels, and `false` on any other.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.dir.reserve.bytes",
        _LONG,
        -1,
        "Ours. Free space below which a log directory rejects writes. -1 is 5 % of its volume, from 16 MiB "
        "to 1 GiB.",
        Between(-1, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "log.scrub.interval.ms",
        _LONG,
        604_800_000,
        "Ours. Interval between verifications of all batches on the disk. The first runs at start-up.",
        _POSITIVE,
    ),
    broker_setting(
        "log.scrub.io.max.bytes.per.second",
        _LONG,
        4_194_304,
        "Ours. Limit on the reads that verify checksums.",
        _POSITIVE,
    ),
    broker_setting(
        "log.cleaner.io.buffer.load.factor",
        ConfigType.DOUBLE,
        0.9,
        "Load factor of compaction's key map. Accepted, without effect.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
)

THREADS: Final = tuple(
    # A node is one event loop. These keys stay dynamic, since Kafka's documentation uses one as its example.
    broker_setting(
        name,
        _INT,
        default,
        f"Threads {what}. Accepted, without effect.",
        limits,
        update=UpdateMode.CLUSTER_WIDE,
    )
    for name, default, what, limits in (
        ("background.threads", 10, "for work in the background", _POSITIVE),
        ("log.cleaner.threads", 1, "that compact", _NATURAL),
        ("num.io.threads", 8, "that work on requests", _POSITIVE),
        ("num.network.threads", 3, "that read requests and write responses", _POSITIVE),
        ("num.recovery.threads.per.data.dir", 2, "that recover logs after an unclean stop", _POSITIVE),
        ("num.replica.fetchers", 1, "that fetch from each other broker", _POSITIVE),
    )
)

PRODUCERS: Final = (
    broker_setting(
        "producer.id.expiration.ms",
        _INT,
        86_400_000,
        "Time after which an idle producer's state expires.",
        _POSITIVE,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "producer.id.expiration.check.interval.ms",
        _INT,
        600_000,
        "Interval between checks for expired producers.",
        _POSITIVE,
    ),
    broker_setting(
        "transactional.id.expiration.ms",
        _INT,
        604_800_000,
        "Time after which an idle transactional id expires.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.max.timeout.ms",
        _INT,
        900_000,
        "Maximum transaction timeout that a producer may request.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.state.log.num.partitions", _INT, 50, "Partitions of `__transaction_state`.", _POSITIVE
    ),
    broker_setting(
        "transaction.state.log.replication.factor",
        _SHORT,
        3,
        "Replicas of `__transaction_state`; fewer while there are fewer brokers.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.state.log.min.isr",
        _INT,
        2,
        "`min.insync.replicas` of `__transaction_state`, capped at its number of replicas.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.state.log.segment.bytes",
        _INT,
        104_857_600,
        "`segment.bytes` of `__transaction_state`. Values below 1 MiB count as 1 MiB.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        _INT,
        10_000,
        "Interval between checks for timed-out transactions. Accepted, without effect.",
        _POSITIVE,
    ),
    broker_setting(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        _INT,
        3_600_000,
        "Interval between checks for expired transactional ids.",
        _POSITIVE,
    ),
)

_MORE: Final = {
    "min.insync.replicas": " All nodes use the value in the metadata (KIP-966), which the active "
    "controller takes from its file if the cluster has none. It can be changed only for the whole cluster.",
}


def _topic_key_synonyms(own: frozenset[str]) -> tuple[ConfigKey, ...]:
    """The first broker synonym of each topic key. Further synonyms are in `own`."""
    keys = []
    for topic_key in (*RETENTION, *SEGMENTS, *RECORDS, *REPLICATION, *TIERING):
        for synonym in topic_key.synonyms[:1]:
            if synonym.name in own:
                continue
            only = len(topic_key.synonyms) == 1
            more = _MORE.get(synonym.name, "") if topic_key.obeyed else f" {NO_EFFECT}"
            keys.append(
                replace(
                    topic_key,
                    name=synonym.name,
                    default=topic_key.default if only else None,
                    doc=f"Default of the topic setting `{topic_key.name}`.{more}",
                    limits=_RETENTION if synonym.name == "log.retention.ms" else topic_key.limits,
                    scope=KeyScope.NODE,
                    update=UpdateMode.CLUSTER_WIDE,
                    synonyms=(),
                )
            )
    return tuple(keys)


_GROUPS: Final[tuple[tuple[str, tuple[ConfigKey, ...]], ...]] = (
    ("Identity, addresses and directories", IDENTITY),
    ("Failure detection and quorum", FAILURE_DETECTION),
    ("Autopilot", AUTOPILOT),
    ("Topics", TOPICS),
    ("Replication", REPLICA_FETCHING),
    ("Network", NETWORK),
    ("ACLs and the audit log", ACLS),
    ("TLS", TLS),
    ("Logins", LOGINS),
    ("Links between nodes, and secrets", LINKS),
    ("The identity of a deployment", JOINING),
    ("Client quotas", QUOTAS),
    ("Mirrors", MIRRORS),
    ("Console", CONSOLE),
    ("Schema registry", REGISTRY),
    ("Bucket and backups", BUCKET),
    ("Reads of tiered topics", REMOTE_READS),
    ("Restore", RESTORE),
    ("Takeover from Apache Kafka", TAKEOVER),
    ("HTTP API", HTTP_API),
    ("Logs", LOG_MANAGER),
    ("Threads", THREADS),
    ("Producers and transactions", PRODUCERS),
    ("Groups", GROUPS),
    ("Share groups", SHARE_GROUPS),
    ("Logging", LOGGING),
    ("Metrics", METRICS),
)

NODE_KEY_GROUPS: Final[tuple[tuple[str, tuple[ConfigKey, ...]], ...]] = (
    *_GROUPS,
    (
        "Defaults of topic settings",
        _topic_key_synonyms(frozenset(key.name for _, keys in _GROUPS for key in keys)),
    ),
)
"""Every key of a node, under the headings of the documentation."""

BROKER_KEYS: Final[Mapping[str, ConfigKey]] = MappingProxyType(
    {key.name: key for _, keys in NODE_KEY_GROUPS for key in keys}
)
"""All static and dynamic keys of a node, by name."""

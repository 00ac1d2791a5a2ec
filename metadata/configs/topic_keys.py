"""The configuration keys of topics: Kafka's names, defaults and limits (`TopicConfig`, `LogConfig`)."""

from typing import Final

from metadata.configs.types import (
    INT_MAX,
    LONG_MAX,
    NO_EFFECT,
    Between,
    ConfigKey,
    ConfigType,
    GzipLevel,
    OneOf,
    SomeOf,
    Synonym,
    ThrottledReplicas,
)
from metadata.levels import Level

_BOOLEAN = ConfigType.BOOLEAN
_STRING = ConfigType.STRING
_INT = ConfigType.INT
_LONG = ConfigType.LONG
_LONGEST_JAVA_ARRAY: Final = INT_MAX - 8
_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS

MIN_SEGMENT_BYTES: Final = 1024 * 1024
"""The lowest `segment.bytes` of any topic. The broker keys of the internal topics accept less."""

COMPRESSION_TYPES: Final = ("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")
TIMESTAMP_TYPES: Final = ("CreateTime", "LogAppendTime")
CLEANUP_POLICIES: Final = ("compact", "delete")

KEEPS_UNFINISHED_TASKS: Final = "retention.keep.unfinished.tasks"
BACKUP_ENABLE: Final = "backup.enable"

RETENTION: Final = (
    ConfigKey(
        "cleanup.policy",
        ConfigType.LIST,
        ("delete",),
        "`delete` removes old segments by age and size. `compact` keeps the last record of each key. Both "
        "may be set. An empty list keeps everything.",
        SomeOf(CLEANUP_POLICIES, may_be_empty=True),
        synonyms=(Synonym("log.cleanup.policy"),),
    ),
    ConfigKey(
        "retention.ms",
        _LONG,
        7 * _DAY_MS,
        "Time that records are kept under the `delete` policy; -1 is no limit.",
        Between(-1, LONG_MAX),
        synonyms=(
            Synonym("log.retention.ms"),
            Synonym("log.retention.minutes", 60_000),
            Synonym("log.retention.hours", _HOUR_MS),
        ),
    ),
    ConfigKey(
        "retention.bytes",
        _LONG,
        -1,
        "Partition size above which the `delete` policy removes the oldest segments; -1 is no limit.",
        synonyms=(Synonym("log.retention.bytes"),),
    ),
    ConfigKey(
        KEEPS_UNFINISHED_TASKS,
        _BOOLEAN,
        False,
        "Keeps records beyond `retention.ms` until each share group of the topic has finished them. A topic "
        "without a share group keeps all records. `retention.bytes` still applies. Not in Kafka.",
        since=Level.KEPT_TASKS,
        is_implicit=True,
    ),
    ConfigKey(
        BACKUP_ENABLE,
        _BOOLEAN,
        True,
        "With `false`, the backup has the topic's configs, and none of its records. Not in Kafka.",
        since=Level.CHECKED_BACKUPS,
    ),
    ConfigKey(
        "file.delete.delay.ms",
        _LONG,
        60_000,
        "Time that a deleted segment's files stay on disk, so that running reads can finish.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.segment.delete.delay.ms"),),
    ),
    ConfigKey(
        "delete.retention.ms",
        _LONG,
        _DAY_MS,
        "Time that a compacted topic keeps tombstones.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.cleaner.delete.retention.ms"),),
    ),
    ConfigKey(
        "min.compaction.lag.ms",
        _LONG,
        0,
        "Minimum age of a record before it is compacted.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.cleaner.min.compaction.lag.ms"),),
    ),
    ConfigKey(
        "max.compaction.lag.ms",
        _LONG,
        LONG_MAX,
        "Age at which a record is due for compaction.",
        Between(1, LONG_MAX),
        synonyms=(Synonym("log.cleaner.max.compaction.lag.ms"),),
    ),
    ConfigKey(
        "min.cleanable.dirty.ratio",
        ConfigType.DOUBLE,
        0.5,
        "Uncompacted share of a log at which compaction starts.",
        Between(0, 1),
        synonyms=(Synonym("log.cleaner.min.cleanable.ratio"),),
    ),
)

SEGMENTS: Final = (
    ConfigKey(
        "segment.bytes",
        _INT,
        1_073_741_824,
        "The size at which a segment is closed and the next one begins. Only closed segments are deleted.",
        Between(MIN_SEGMENT_BYTES, INT_MAX),
        synonyms=(Synonym("log.segment.bytes"),),
    ),
    ConfigKey(
        "internal.segment.bytes",
        _INT,
        None,
        "Replaces `segment.bytes`, and may be below 1 MiB. For tests.",
        Between(100, INT_MAX),
        hides_default=True,
    ),
    ConfigKey(
        "segment.ms",
        _LONG,
        7 * _DAY_MS,
        "The age at which a segment is closed even if it is not full.",
        Between(1, LONG_MAX),
        synonyms=(Synonym("log.roll.ms"), Synonym("log.roll.hours", _HOUR_MS)),
    ),
    ConfigKey(
        "segment.jitter.ms",
        _LONG,
        0,
        "Maximum random time subtracted from `segment.ms`, so that segments do not all roll at once.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.roll.jitter.ms"), Synonym("log.roll.jitter.hours", _HOUR_MS)),
    ),
    ConfigKey(
        "segment.index.bytes",
        _INT,
        10_485_760,
        "The largest size of a segment's offset index.",
        Between(4, INT_MAX),
        synonyms=(Synonym("log.index.size.max.bytes"),),
    ),
    ConfigKey(
        "index.interval.bytes",
        _INT,
        4096,
        "Bytes of log between two index entries.",
        Between(0, INT_MAX),
        synonyms=(Synonym("log.index.interval.bytes"),),
    ),
    ConfigKey(
        "preallocate",
        _BOOLEAN,
        False,
        "Whether a segment's file is given its full size when it is created. Accepted, without effect.",
        synonyms=(Synonym("log.preallocate"),),
    ),
    ConfigKey(
        "flush.messages",
        _LONG,
        LONG_MAX,
        "Records between syncs to disk. With 1, acknowledged records survive a power loss of all replicas. "
        "The default relies on replication, and syncs each record only while a single replica is in sync.",
        Between(1, LONG_MAX),
        synonyms=(Synonym("log.flush.interval.messages"),),
    ),
    ConfigKey(
        "flush.ms",
        _LONG,
        LONG_MAX,
        "Time after which appended records are synced to disk, checked several times a second.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.flush.interval.ms"), Synonym("log.flush.scheduler.interval.ms")),
    ),
)

RECORDS: Final = (
    ConfigKey(
        "max.message.bytes",
        _INT,
        1_048_588,
        "Maximum size of a record batch, after compression.",
        Between(0, INT_MAX),
        synonyms=(Synonym("message.max.bytes"),),
    ),
    ConfigKey(
        "max.decompressed.message.bytes",
        _INT,
        _LONGEST_JAVA_ARRAY,
        "Maximum size of one record of a compressed batch, after decompression. A low limit makes the leader "
        "decode most compressed batches. A whole batch may decompress to 128 MiB at most.",
        Between(1, _LONGEST_JAVA_ARRAY),
        synonyms=(Synonym("max.decompressed.message.bytes"),),
    ),
    ConfigKey(
        "compression.type",
        _STRING,
        "producer",
        "Codec on disk. The leader recompresses batches of other codecs. `producer` keeps the producer's "
        "codec.",
        OneOf(COMPRESSION_TYPES),
        synonyms=(Synonym("compression.type"),),
    ),
    *(
        ConfigKey(
            f"compression.{codec}.level",
            _INT,
            default,
            f"Compression level that the leader uses if `compression.type` is `{codec}`.",
            limits,
            synonyms=(Synonym(f"compression.{codec}.level"),),
        )
        for codec, default, limits in (
            ("gzip", -1, GzipLevel()),
            ("lz4", 9, Between(1, 17)),
            ("zstd", 3, Between(-131_072, 22)),
        )
    ),
    ConfigKey(
        "message.timestamp.type",
        _STRING,
        "CreateTime",
        "Whether a record carries the producer's time or the time at which it was appended.",
        OneOf(TIMESTAMP_TYPES),
        synonyms=(Synonym("log.message.timestamp.type"),),
    ),
    ConfigKey(
        "message.timestamp.before.max.ms",
        _LONG,
        LONG_MAX,
        "Maximum time that a record's CreateTime may be in the past.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.message.timestamp.before.max.ms"),),
    ),
    ConfigKey(
        "message.timestamp.after.max.ms",
        _LONG,
        _HOUR_MS,
        "Maximum time that a record's CreateTime may be in the future.",
        Between(0, LONG_MAX),
        synonyms=(Synonym("log.message.timestamp.after.max.ms"),),
    ),
)

REPLICATION: Final = (
    ConfigKey(
        "min.insync.replicas",
        _INT,
        1,
        "Minimum ISR size for writes with acks=all, capped at the replication factor. With a smaller ISR, "
        "the high watermark does not advance. If neither the topic nor the cluster has a value, it is 2 for "
        "a topic with three or more replicas.",
        Between(1, INT_MAX),
        synonyms=(Synonym("min.insync.replicas"),),
    ),
    ConfigKey(
        "unclean.leader.election.enable",
        _BOOLEAN,
        False,
        "Whether a replica that may miss acknowledged records can become leader when no other is left.",
        synonyms=(Synonym("unclean.leader.election.enable"),),
    ),
    ConfigKey(
        "leader.replication.throttled.replicas",
        ConfigType.LIST,
        (),
        "Replicas whose replication is throttled at the leader. In-sync followers are exempt.",
        ThrottledReplicas(),
    ),
    ConfigKey(
        "follower.replication.throttled.replicas",
        ConfigType.LIST,
        (),
        "Replicas whose replication is throttled at the follower. In-sync followers are exempt.",
        ThrottledReplicas(),
    ),
)

REMOTE_STORAGE: Final = "remote.storage.enable"
COPY_DISABLE: Final = "remote.log.copy.disable"
DELETE_ON_DISABLE: Final = "remote.log.delete.on.disable"
_DELAYS_UPLOADS: Final = f"Delays uploads in Kafka. Here the backup uploads all records at once. {NO_EFFECT}"

TIERING: Final = (
    ConfigKey(
        REMOTE_STORAGE,
        _BOOLEAN,
        False,
        "Lets uploaded records leave the disks, and serves them from the bucket. Needs `object.storage.url`.",
        since=Level.BUCKET,
        default_needs_level=False,
    ),
    ConfigKey(
        "local.retention.ms",
        _LONG,
        -2,
        "Time that the records of a tiered topic stay on disk; -2 is `retention.ms`, and -1 is no limit.",
        Between(-2, LONG_MAX),
        synonyms=(Synonym("log.local.retention.ms"),),
    ),
    ConfigKey(
        "local.retention.bytes",
        _LONG,
        -2,
        "Size on disk above which a tiered partition drops its oldest uploaded segments; -2 is "
        "`retention.bytes`, and -1 is no limit.",
        Between(-2, LONG_MAX),
        synonyms=(Synonym("log.local.retention.bytes"),),
    ),
    ConfigKey(
        COPY_DISABLE,
        _BOOLEAN,
        False,
        "Keeps all further records of a tiered topic on disk. Older records stay readable in the bucket, and "
        "the backup continues.",
    ),
    ConfigKey(
        DELETE_ON_DISABLE,
        _BOOLEAN,
        False,
        "Must be true to switch tiering off, which deletes the records that only the bucket has.",
    ),
    ConfigKey("remote.copy.lag.ms", _LONG, 0, _DELAYS_UPLOADS, Between(-1, LONG_MAX)),
    ConfigKey("remote.copy.lag.bytes", _LONG, -1, _DELAYS_UPLOADS, Between(-1, LONG_MAX)),
)

DEAD_LETTERS: Final = (
    ConfigKey(
        "errors.deadletterqueue.group.enable",
        _BOOLEAN,
        False,
        "Lets share groups write their dead letters to the topic.",
    ),
)

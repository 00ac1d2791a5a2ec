"""The configuration keys of share groups (KIP-932), their coordinator and their dead letters (KIP-1191)."""

from typing import Final

import msgspec

from kafkawire.durations import reset_duration_ms
from metadata.configs.node_keys import broker_setting
from metadata.configs.types import (
    INT_MAX,
    NO_EFFECT,
    Anything,
    Between,
    ConfigKey,
    ConfigType,
    ConfigValue,
    KeyScope,
    OneOf,
    SomeOf,
    Synonym,
    UpdateMode,
    Validator,
)
from metadata.levels import Level

_BOOLEAN = ConfigType.BOOLEAN
_STRING = ConfigType.STRING
_SHORT = ConfigType.SHORT
_INT = ConfigType.INT
_ANY: Final = Anything()
_NATURAL: Final = Between(0, INT_MAX)
_POSITIVE: Final = Between(1, INT_MAX)
_HOUR_MS: Final = 3_600_000


class OffsetReset(msgspec.Struct, frozen=True):
    """`earliest`, `latest`, or `by_duration:` and a duration (KIP-1106)."""

    def problem(self, value: ConfigValue) -> str | None:
        text = str(value)
        if text in {"earliest", "latest"} or reset_duration_ms(text) is not None:
            return None
        return "Value must be earliest, latest, or by_duration: and an ISO 8601 duration like PT30M"

    def __str__(self) -> str:
        return "[earliest, latest, by_duration:PnDTnHnMn.nS]"


class DeadLetterTopic(msgspec.Struct, frozen=True):
    """A name outside the names of internal topics, or nothing."""

    def problem(self, value: ConfigValue) -> str | None:
        return "DLQ topic name must not start with '__'" if str(value).startswith("__") else None

    def __str__(self) -> str:
        return "no leading `__`"


_TUNABLE: Final = (
    (
        "record.lock.duration.ms",
        "Time for which a member holds an acquired record, unless it renews the lock.",
        Between(1000, INT_MAX),
        (30_000, Between(1000, _HOUR_MS)),
        (15_000, Between(1000, 30_000)),
        (60_000, Between(30_000, _HOUR_MS)),
    ),
    (
        "delivery.count.limit",
        "Deliveries of a record after which a share group gives up on the record.",
        Between(2, INT_MAX),
        (5, Between(2, 10)),
        (2, Between(2, 5)),
        (10, Between(5, 25)),
    ),
    (
        "partition.max.record.locks",
        "Records of one partition that a share group may have in flight.",
        Between(100, INT_MAX),
        (2000, Between(100, 10_000)),
        (100, Between(100, 2000)),
        (4000, Between(2000, 10_000)),
    ),
    (
        "session.timeout.ms",
        "Time without a heartbeat after which a member is removed from a share group.",
        _POSITIVE,
        (45_000, _POSITIVE),
        (45_000, _POSITIVE),
        (60_000, _POSITIVE),
    ),
    (
        "heartbeat.interval.ms",
        "Heartbeat interval of a share group. Half the session timeout, if not below that timeout.",
        _POSITIVE,
        (5000, _POSITIVE),
        (5000, _POSITIVE),
        (15_000, _POSITIVE),
    ),
    (
        "assignment.interval.ms",
        "Shortest time between two assignments of a share group. A member without partitions does not wait.",
        _NATURAL,
        (1000, _NATURAL),
        (0, _NATURAL),
        (15_000, _NATURAL),
    ),
)
"""Name, meaning, and a group's valid values. Then default and valid values of the node's value and bounds."""

SHARE_LIMITS: Final = {
    f"share.{name}": (f"group.share.min.{name}", f"group.share.max.{name}") for name, *_ in _TUNABLE
}
"""The node keys with the smallest and the largest value of each group key."""

SHARE_GROUPS: Final = (
    *(
        broker_setting(
            f"group.share.{name}",
            _INT,
            default,
            doc,
            limits,
            update=UpdateMode.CLUSTER_WIDE if name == "assignment.interval.ms" else UpdateMode.READ_ONLY,
        )
        for name, doc, _, (default, limits), _, _ in _TUNABLE
    ),
    *(
        broker_setting(
            f"group.share.{end}.{name}",
            _INT,
            default,
            f"The {word} `share.{name}` that a group may be given.",
            limits,
            scope=KeyScope.NODE,
        )
        for name, _, _, _, low, high in _TUNABLE
        for end, word, (default, limits) in (("min", "smallest", low), ("max", "largest", high))
    ),
    broker_setting(
        "group.share.max.size", _INT, 200, "Maximum number of members of a share group.", Between(1, 1000)
    ),
    broker_setting(
        "group.share.max.share.sessions", _INT, 2000, "Maximum number of share sessions.", _POSITIVE
    ),
    broker_setting(
        "group.share.assignors",
        ConfigType.LIST,
        ("simple",),
        "The assignor of share groups.",
        SomeOf(("simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor")),
    ),
    broker_setting(
        "share.coordinator.state.topic.num.partitions",
        _INT,
        50,
        "Partitions of `__share_group_state`.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.state.topic.replication.factor",
        _SHORT,
        3,
        "Replicas of `__share_group_state`; fewer while there are fewer brokers.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.state.topic.min.isr",
        _SHORT,
        2,
        "`min.insync.replicas` of `__share_group_state`; at most its number of replicas.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.state.topic.segment.bytes",
        _INT,
        104_857_600,
        "`segment.bytes` of `__share_group_state`. Values below 1 MiB count as 1 MiB.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.state.topic.prune.interval.ms",
        _INT,
        300_000,
        "Interval at which `__share_group_state` loses the records that later snapshots replace.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.cold.partition.snapshot.interval.ms",
        _INT,
        300_000,
        "Age at which a snapshot is written again if it keeps `__share_group_state` from being pruned.",
        _POSITIVE,
    ),
    broker_setting(
        "share.coordinator.snapshot.update.records.per.snapshot",
        _INT,
        500,
        "Updates of a share partition's state between two snapshots.",
        Between(0, 500),
    ),
    broker_setting(
        "share.coordinator.write.timeout.ms",
        _INT,
        5000,
        "Time that a write of a share partition's state waits for its replication.",
        _POSITIVE,
    ),
    broker_setting(
        "errors.deadletterqueue.auto.create.topics.enable",
        _BOOLEAN,
        False,
        "Create a share group's dead letter topic if it is missing.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "errors.deadletterqueue.topic.name.prefix",
        _STRING,
        "dlq.",
        "The prefix that the name of a dead letter topic must have. Empty allows any name.",
        update=UpdateMode.CLUSTER_WIDE,
    ),
)
"""Node keys that apply to share groups."""


def _of_group(
    name: str, kind: ConfigType, default: ConfigValue, doc: str, limits: Validator = _ANY, *node_keys: Synonym
) -> ConfigKey:
    return ConfigKey(
        name,
        kind,
        default,
        doc,
        limits=limits,
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        synonyms=node_keys,
        since=Level.QUEUES,
    )


SHARE: Final = (
    *(
        _of_group(f"share.{name}", _INT, default, doc, limits, Synonym(f"group.share.{name}"))
        for name, doc, limits, (default, _), _, _ in _TUNABLE
    ),
    _of_group(
        "share.auto.offset.reset",
        _STRING,
        "latest",
        "The offset at which the share group starts in a topic that is new to the group.",
        OffsetReset(),
    ),
    _of_group(
        "share.isolation.level",
        _STRING,
        "read_uncommitted",
        "With `read_committed`, the share group gets no records of open or aborted transactions.",
        OneOf(("read_committed", "read_uncommitted")),
    ),
    _of_group("share.renew.acknowledge.enable", _BOOLEAN, True, "Whether members may renew their locks."),
    _of_group(
        "share.redelivery.backoff.ms",
        _INT,
        0,
        "Ours. Time before the second delivery of a record; it doubles with each further delivery. "
        "0 delivers at once, as Kafka does.",
        Between(0, 24 * _HOUR_MS),
    ),
    _of_group(
        "share.redelivery.backoff.max.ms",
        _INT,
        60_000,
        "Ours. The limit of that doubling. A value below `share.redelivery.backoff.ms` turns doubling off.",
        Between(0, 24 * _HOUR_MS),
    ),
    _of_group(
        "errors.deadletterqueue.topic.name",
        _STRING,
        "",
        "The topic for records that the share group rejects or gives up. Empty drops these records.",
        DeadLetterTopic(),
    ),
    _of_group(
        "errors.deadletterqueue.copy.record.enable",
        _BOOLEAN,
        False,
        "Whether a dead letter has a copy of the record, besides the record's position.",
    ),
    ConfigKey(
        "share.assignor.offload.enable",
        _BOOLEAN,
        True,
        f"Tunes internals of Kafka's group coordinator. {NO_EFFECT}",
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        since=Level.QUEUES,
        hides_default=True,
    ),
)
"""Per-group keys (Kafka's `GroupConfig`)."""

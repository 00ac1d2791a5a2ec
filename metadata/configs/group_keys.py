"""The configuration keys for groups: node-wide keys, and per-group overrides (KIP-848)."""

from typing import Final

import msgspec

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import (
    INT_MAX,
    LONG_MAX,
    Between,
    ConfigKey,
    ConfigType,
    ConfigValue,
    KeyScope,
    OneOf,
    SomeOf,
    Synonym,
    UpdateMode,
)

_SHORT = ConfigType.SHORT
_INT = ConfigType.INT
_LONG = ConfigType.LONG
_NATURAL: Final = Between(0, LONG_MAX)
_POSITIVE: Final = Between(1, LONG_MAX)

ASSIGNOR_NAMES: Final = {
    "uniform": "uniform",
    "range": "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor": "uniform",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor": "range",
}
"""The assignor for each entry that `group.consumer.assignors` may have."""


class RebalanceProtocols(msgspec.Struct, frozen=True):
    """Kafka's group protocols. The classic protocol cannot be turned off."""

    def problem(self, value: ConfigValue) -> str | None:
        named = {item.lower() for item in value} if isinstance(value, tuple) else set()
        if not named <= {"classic", "consumer", "share", "streams"}:
            return "Each value must be one of: classic, consumer, share, streams"
        return (
            None if "classic" in named else "The classic protocol is always enabled. Add classic to the list"
        )

    def __str__(self) -> str:
        return "classic; optionally consumer, share, streams"


class BuiltInAssignors(msgspec.Struct, frozen=True):
    """Distinct assignors of `ASSIGNOR_NAMES`."""

    def problem(self, value: ConfigValue) -> str | None:
        items = value if isinstance(value, tuple) else ()
        for item in items:
            if item not in ASSIGNOR_NAMES:
                return f"{item} is not built in, and a node cannot load Java classes. Use uniform or range"
        return SomeOf(("uniform", "range")).problem(tuple(ASSIGNOR_NAMES[item] for item in items))

    def __str__(self) -> str:
        return "[uniform, range], or Kafka's class names of these"


GROUPS: Final = (
    broker_setting(
        "group.coordinator.rebalance.protocols",
        ConfigType.LIST,
        ("classic", "consumer"),
        "Group protocols. Without `consumer`, KIP-848 is off. `share` and `streams` have no effect.",
        RebalanceProtocols(),
    ),
    broker_setting(
        "offsets.topic.num.partitions", _INT, 50, "Partitions of `__consumer_offsets`.", _POSITIVE
    ),
    broker_setting(
        "offsets.topic.replication.factor",
        _SHORT,
        3,
        "Replicas of `__consumer_offsets`; fewer while there are fewer brokers.",
        _POSITIVE,
    ),
    broker_setting(
        "offsets.topic.segment.bytes",
        _INT,
        104_857_600,
        "`segment.bytes` of `__consumer_offsets`. Values below 1 MiB count as 1 MiB.",
        _POSITIVE,
    ),
    broker_setting(
        "coordinator.checkpoint.interval.records",
        _INT,
        1000,
        "Minimum records between the checkpoints that speed up a coordinator's failover. 0 writes none.",
        _NATURAL,
    ),
    broker_setting(
        "offsets.retention.minutes",
        _INT,
        10_080,
        "Time after which the offsets of an empty group expire. If not set, an offset lasts as long as its "
        "topic's retention: at least the default, and at most a year.",
        _POSITIVE,
    ),
    broker_setting(
        "offsets.retention.check.interval.ms",
        _LONG,
        600_000,
        "Interval between checks for expired offsets.",
        _POSITIVE,
    ),
    broker_setting("offset.metadata.max.bytes", _INT, 4096, "The longest metadata of a committed offset."),
    broker_setting(
        "group.initial.rebalance.delay.ms",
        _INT,
        3000,
        "Time that an empty group waits for more members before it rebalances.",
        _NATURAL,
    ),
    broker_setting(
        "group.min.session.timeout.ms",
        _INT,
        6000,
        "Minimum session timeout that a member may request.",
        _NATURAL,
    ),
    broker_setting(
        "group.max.session.timeout.ms",
        _INT,
        1_800_000,
        "Maximum session timeout that a member may request.",
        _NATURAL,
    ),
    broker_setting(
        "group.max.size", _INT, INT_MAX, "Maximum number of members of a classic group.", _POSITIVE
    ),
    broker_setting(
        "group.consumer.session.timeout.ms", _INT, 45_000, "Session timeout of KIP-848 groups.", _POSITIVE
    ),
    broker_setting(
        "group.consumer.heartbeat.interval.ms",
        _INT,
        5000,
        "Heartbeat interval of KIP-848 groups. Half the session timeout, if not below that timeout.",
        _POSITIVE,
    ),
    broker_setting(
        "group.consumer.assignment.interval.ms",
        _INT,
        1000,
        "Shortest time between two assignments of a KIP-848 group.",
        _NATURAL,
        update=UpdateMode.CLUSTER_WIDE,
    ),
    broker_setting(
        "group.consumer.max.size", _INT, INT_MAX, "Maximum number of members of a KIP-848 group.", _POSITIVE
    ),
    broker_setting(
        "group.consumer.assignors",
        ConfigType.LIST,
        ("uniform", "range"),
        "Assignors of KIP-848 groups; the first is the default.",
        BuiltInAssignors(),
    ),
    broker_setting(
        "group.consumer.migration.policy",
        ConfigType.STRING,
        "bidirectional",
        "Directions in which a non-empty group may convert between the classic protocol and KIP-848. "
        "`disabled` also keeps classic members out of a KIP-848 group.",
        OneOf(("disabled", "upgrade", "downgrade", "bidirectional")),
    ),
    *(
        broker_setting(
            f"group.consumer.{end}.{name}.ms",
            _INT,
            default,
            f"The {word} `consumer.{name}.ms` that a group may be given.",
            _NATURAL if name == "assignment.interval" else _POSITIVE,
            scope=KeyScope.NODE,
        )
        for end, word, name, default in (
            ("min", "smallest", "session.timeout", 45_000),
            ("max", "largest", "session.timeout", 60_000),
            ("min", "smallest", "heartbeat.interval", 5000),
            ("max", "largest", "heartbeat.interval", 15_000),
            ("min", "smallest", "assignment.interval", 0),
            ("max", "largest", "assignment.interval", 15_000),
        )
    ),
)
"""Node keys that apply to groups."""

CONSUMER: Final = (
    ConfigKey(
        "consumer.session.timeout.ms",
        _INT,
        45_000,
        "Time without a heartbeat after which a member is removed from the KIP-848 group.",
        limits=_POSITIVE,
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        synonyms=(Synonym("group.consumer.session.timeout.ms"),),
    ),
    ConfigKey(
        "consumer.heartbeat.interval.ms",
        _INT,
        5000,
        "Heartbeat interval of the members of the KIP-848 group.",
        limits=_POSITIVE,
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        synonyms=(Synonym("group.consumer.heartbeat.interval.ms"),),
    ),
    ConfigKey(
        "consumer.assignment.interval.ms",
        _INT,
        1000,
        "Shortest time between two assignments of the KIP-848 group.",
        limits=_NATURAL,
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        synonyms=(Synonym("group.consumer.assignment.interval.ms"),),
    ),
    ConfigKey(
        "consumer.assignor.offload.enable",
        ConfigType.BOOLEAN,
        True,
        "The size of a group decides whether it is assigned in the background. Accepted, without effect.",
        scope=KeyScope.GROUP,
        update=UpdateMode.PER_GROUP,
        hides_default=True,
    ),
)
"""Per-group keys (Kafka's `GroupConfig`)."""

"""Chooses the configs of a topic's copy."""

import math
import re
from collections.abc import Mapping
from typing import Final

TIMESTAMP_TYPE: Final = "message.timestamp.type"
PINNED_KEYS: Final = (
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
    TIMESTAMP_TYPE,
)
"""Keys that are copied even if inherited. Other defaults could delete, refuse or restamp records."""

PAST_LIMIT: Final = "message.timestamp.before.max.ms"
FUTURE_LIMIT: Final = "message.timestamp.after.max.ms"
NO_LIMIT: Final = 2**63 - 1
_OF_COMPACTION: Final = ("delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms")
_WEAKEST: Final = {"min.insync.replicas": "1", "flush.messages": str(NO_LIMIT), "flush.ms": str(NO_LIMIT)}
"""The keys of durability, each with the value that no default of the receiving cluster can weaken."""
INHERITED_KEYS: Final = (
    *PINNED_KEYS,
    PAST_LIMIT,
    FUTURE_LIMIT,
    "compression.type",
    *_OF_COMPACTION,
    *_WEAKEST,
)
"""All keys whose inherited values matter to a copy."""

_LEFT_OUT: Final = {
    PAST_LIMIT: "it would refuse old records",
    "message.timestamp.difference.max.ms": "it would refuse old records",
    "leader.replication.throttled.replicas": "it names the source's brokers",
    "follower.replication.throttled.replicas": "it names the source's brokers",
    "confluent.key.schema.validation": "the destination's registry may lack the records' schemas",
    "confluent.value.schema.validation": "the destination's registry may lack the records' schemas",
}


def configs_of_copy(
    own: Mapping[str, str],
    effective: Mapping[str, str],
    replication_factor: int,
    *,
    has_default_factor: bool = False,
) -> tuple[dict[str, str], list[str]]:
    """The copy's configs, and a note for each difference. `effective` has the source's INHERITED_KEYS."""
    source = {
        key: value
        for key, value in effective.items()
        if value != _WEAKEST.get(key) and (is_compacted(effective) or key not in _OF_COMPACTION)
    } | dict(own)
    unlimited = str(NO_LIMIT)
    configs = dict.fromkeys((PAST_LIMIT, FUTURE_LIMIT), unlimited)
    configs |= {key: value for key, value in source.items() if key not in _LEFT_OUT}
    notes = [
        f"{key} is left out: {why}"
        for key, why in _LEFT_OUT.items()
        if source.get(key, unlimited) != unlimited
    ]
    if configs.get(TIMESTAMP_TYPE) == "LogAppendTime":
        configs[TIMESTAMP_TYPE] = "CreateTime"
        notes.append(f"{TIMESTAMP_TYPE} becomes CreateTime, which keeps the timestamps")
    if int(configs.get("min.insync.replicas", 1)) > replication_factor:
        configs["min.insync.replicas"] = str(replication_factor)
        notes.append(f"min.insync.replicas becomes {replication_factor}, the number of replicas")
        if has_default_factor and replication_factor == 1:  # a 1 of its own would stay when the topic grows
            del configs["min.insync.replicas"]
    return configs, notes


def notes_on_existing(source: Mapping[str, str], destination: Mapping[str, str]) -> list[str]:
    """A note for each config by which an existing destination deletes, changes or risks copied records."""
    stricter = [
        key
        for key in ("retention.ms", "retention.bytes")
        if retention_limit(destination, key) < retention_limit(source, key)
    ]
    if is_compacted(destination) and not is_compacted(source):
        stricter.append("cleanup.policy")
    notes = [f"{key}={destination[key]} may delete records that the source keeps" for key in stricter]
    if destination.get(TIMESTAMP_TYPE) == "LogAppendTime":
        notes.append(f"{TIMESTAMP_TYPE}=LogAppendTime replaces the timestamps")
    if (codec := destination.get("compression.type", "producer")) not in (
        "producer",
        source.get("compression.type"),
    ):
        notes.append(f"compression.type={codec} replaces the codecs")
    before, after = (int(configs.get("min.insync.replicas", 1)) for configs in (source, destination))
    if after < before:
        notes.append(f"min.insync.replicas={after} is below the source's {before}")
    return notes


def is_compacted(configs: Mapping[str, str]) -> bool:
    """Whether a topic with these configs is compacted."""
    return "compact" in configs.get("cleanup.policy", "")


def retention_limit(configs: Mapping[str, str], key: str) -> float:
    """The value of `retention.ms` or `retention.bytes`; infinite if the key deletes nothing."""
    limit = int(configs.get(key, -1))
    return limit if limit >= 0 and "delete" in configs.get("cleanup.policy", "") else math.inf


def refused_keys(configs: Mapping[str, str], message: str) -> list[str]:
    """The keys that a broker's error message names, and that a copy can do without."""
    words = set(re.findall(r"[\w-]+(?:\.[\w-]+)*", message))
    return [key for key in configs if key in words and key not in PINNED_KEYS]

"""Warns of config changes that make the brokers delete records."""

import math
from collections import Counter
from collections.abc import Mapping
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.describe_configs import DescribeConfigsResponse
from kraft.admin.operations.backups.status import visible_status
from kraft.admin.operations.configs.reading import (
    KEEPS_TASKS,
    ConfigScope,
    NewValues,
    describe_request,
    inherited_value,
)
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.iceberg.losses import inherited_row_losses, row_losses
from kraft.admin.operations.records.copying.topic_configs import retention_limit
from kraft.admin.operations.requests import ask_any
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.listing import records_text
from kraft.admin.operations.topics.lookup import PartitionKey, fetch_topics
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.admin.operations.topics.sizes import bucket_sizes, replica_sizes, topic_storage
from kraft.admin.operations.units import format_duration, format_size
from kraft.client.cluster import CachedTopic
from kraft.process.clock import SystemClock

_POLICY = "cleanup.policy"
_TIME = "retention.ms"
_SIZE = "retention.bytes"
_TIERED: Final = "remote.storage.enable"
_SEGMENT_TIME: Final = "segment.ms"
_BACKUP_TIME: Final = "backup.retention.ms"
_EARLIEST_LOCAL: Final = -4
CLEANUP_DEFAULTS: Final = {
    _POLICY: "delete",
    _TIME: "604800000",
    _SIZE: "-1",
    KEEPS_TASKS: "false",
    _TIERED: "false",
}
"""The keys of a topic that decide which records stay, with Kafka's defaults."""
_OF_BROKERS: Final = ("log.cleanup.policy", "log.retention.ms", "log.retention.bytes")
_TINY: Final = {
    _TIME: (60_000, format_duration, "ms, s, min, h or d"),
    _SIZE: (1024, format_size, "B, KiB, MiB or GiB"),
}
"""By a key's ending: the lowest plausible number, its spelling, and the usual units."""


def tiny_values(texts: Mapping[str, str | None]) -> list[str]:
    """A warning for each retention that is written without a unit, and is so small that it may lack one."""
    return [
        f"{key}={text} means {spelled(int(text))}. Add the unit that you mean: {units}"
        for key, text in texts.items()
        for ending, (lowest, spelled, units) in _TINY.items()
        if key.endswith(ending) and text and text.isdecimal() and len(text) < 6 and 0 < int(text) < lowest
    ]


def tiny_limits(texts: Mapping[str, str | None]) -> list[str]:
    """The `tiny_values` that can delete records, unlike the retention of tombstones or of local copies."""
    harmless = ("delete.retention", "local.retention")
    return tiny_values(
        {key: text for key, text in texts.items() if not any(part in key for part in harmless)}
    )


async def record_losses(
    target: Target, scope: ConfigScope, values: NewValues, models: Mapping[str, str] = {}
) -> dict[str, str]:
    """A warning for each resource whose new values, which have no units, would delete present records.

    `models` may name for a topic another topic with the same old and new values, to save describing both.
    """
    if scope in (ConfigScope.CLUSTER, ConfigScope.BROKER):
        of_records = {
            name: f"{key} of {scope.label(name)} may delete records of each topic that inherits the value"
            for name, configs in values.items()
            for key in _OF_BROKERS
            if configs.get(key, "-1") != "-1"
        }
        return of_records | await _backup_losses(target, values) | await inherited_row_losses(target, values)
    if scope is not ConfigScope.TOPIC:
        return {}
    losses = await _topic_losses(target, values, models)
    for name, line in (await row_losses(target, values)).items():
        losses[name] = f"{losses[name]}, and {line}" if name in losses else line
    return losses


async def _topic_losses(target: Target, values: NewValues, models: Mapping[str, str]) -> dict[str, str]:
    touched = {name: models.get(name, name) for name in values if values[name].keys() & CLEANUP_DEFAULTS}
    if not touched:
        return {}
    limits = await _stricter_limits(target, sorted(set(touched.values())), values)
    stricter = {name: limits[model] for name, model in touched.items() if model in limits}
    try:
        return await _counted_losses(target, stricter) if stricter else {}
    except OperationError as error:
        return {name: f"the change may delete records of {name}: {error.reason}" for name in stricter}


async def _backup_losses(target: Target, values: NewValues) -> dict[str, str]:
    new = {key: value for configs in values.values() for key, value in configs.items()}
    if _BACKUP_TIME not in new:
        return {}
    text = (new[_BACKUP_TIME] or CLEANUP_DEFAULTS[_TIME]).strip()  # both keys have one default
    status = await visible_status(target, None, is_glance=True)
    if status.url is None or not text.isdecimal() or int(text) >= status.retention_ms:
        return {}
    return {status.url: f"the brokers delete the restore points older than {format_duration(int(text))}"}


async def _stricter_limits(
    target: Target, names: list[str], values: NewValues
) -> dict[str, dict[str, float]]:
    """The limits that become lower, by topic and key. New compaction and the end of tiering are limits of 0.

    KEEPS_TASKS is among the keys if only the time becomes lower, and the topic keeps its unfinished tasks.
    Beside a lower time, `segment.ms` has the time for which a segment takes new records.
    """
    request = describe_request(ConfigScope.TOPIC, names, [*CLEANUP_DEFAULTS, _SEGMENT_TIME])
    stricter = {}
    for result in (await ask_any(target, ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse)).results:
        before = dict(CLEANUP_DEFAULTS)
        after = dict(CLEANUP_DEFAULTS)
        new = values[result.resource_name]
        for entry in (config for config in result.configs if config.name in CLEANUP_DEFAULTS):
            before[entry.name] = entry.value or ""
            value = new.get(entry.name, before[entry.name])
            after[entry.name] = (inherited_value(entry) or after[entry.name]) if value is None else value
        keeps_tasks = after[KEEPS_TASKS].strip().lower() == "true"
        if before[KEEPS_TASKS] == "true" and not keeps_tasks:
            before[_TIME] = "-1"  # the old records that are left are unfinished tasks
        try:
            limits = {
                key: limit
                for key in (_TIME, _SIZE)
                if (limit := retention_limit(after, key)) < retention_limit(before, key)
            }
        except ValueError:  # the brokers refuse a value that is no number
            continue
        if keeps_tasks and limits.keys() == {_TIME}:
            limits[KEEPS_TASKS] = 0
        if "compact" in after[_POLICY] and "compact" not in before[_POLICY]:
            limits[_POLICY] = 0
        if before[_TIERED] == "true" and after[_TIERED].strip().lower() != "true":
            limits[_TIERED] = 0
        if _TIME in limits:
            present = (config.value for config in result.configs if config.name == _SEGMENT_TIME)
            segment_time = new.get(_SEGMENT_TIME) or next(present, None) or ""
            limits[_SEGMENT_TIME] = int(segment_time) if segment_time.isdecimal() else math.inf
        if limits:
            stricter[result.resource_name] = limits
    return stricter


async def _counted_losses(target: Target, limits: Mapping[str, Mapping[str, float]]) -> dict[str, str]:
    topics = await fetch_topics(target, limits)
    ends = (await list_offsets(target, topics, LATEST)).complete()
    used = [key for key, end in ends.items() if end > 0]
    starts = (await list_offsets(target, topics, EARLIEST, partitions=used)).complete()
    held = {key: range(start, ends[key]) for key, start in starts.items() if start < ends[key]}
    lost = await _beyond_limits(target, topics, held, limits)
    totals: dict[str, tuple[int, int]] = {}
    for key, offsets in held.items():
        deleted, present = totals.get(key[0], (0, 0))
        totals[key[0]] = deleted + lost[key], present + len(offsets)
    losses = {}
    for name, (deleted, present) in totals.items():
        records = f"{records_text(present)} of {name}"
        if _TIERED in limits[name]:  # more segments may leave the disks before the change
            losses[name] = (
                "disabling tiered storage deletes the records that are only in the bucket: "
                f"now about {deleted:,} of {records}"
            )
        elif deleted:
            spared = ", except the unfinished tasks" if KEEPS_TASKS in limits[name] else ""
            delay = _delay(limits[name], is_everything=deleted == present)
            losses[name] = f"the new retention deletes about {deleted:,} of {records}{spared}, {delay}"
        elif _POLICY in limits[name]:
            losses[name] = f"compaction keeps only the newest record of each key among {records}"
    return losses


def _delay(limits: Mapping[str, float], *, is_everything: bool) -> str:
    """When the brokers delete the records. They delete only whole segments."""
    if is_everything:
        return "at the brokers' next check"
    longest_ms = limits.get(_SEGMENT_TIME, math.inf) + limits.get(_TIME, math.inf)
    if _SIZE in limits or longest_ms == math.inf:
        return "but only in whole segments: those that share a segment with newer records go later"
    return (
        "but only in whole segments: those that share a segment with newer records "
        f"can stay for another {format_duration(longest_ms)}"
    )


async def _beyond_limits(
    target: Target,
    topics: list[CachedTopic],
    held: Mapping[PartitionKey, range],
    limits: Mapping[str, Mapping[str, float]],
) -> dict[PartitionKey, int]:
    """The number of each partition's offsets that are too old, beyond the size, or no longer readable."""
    lost = dict.fromkeys(held, 0)
    now_ms = SystemClock().wall_ms()
    by_age: dict[float, list[PartitionKey]] = {}
    for key in held:
        by_age.setdefault(limits[key[0]].get(_TIME, math.inf), []).append(key)
    for age, keys in by_age.items():
        if age < now_ms:
            found = await list_offsets(target, topics, now_ms - int(age), partitions=keys)
            for key, first in found.complete().items():
                lost[key] = len(held[key]) if first < 0 else max(0, first - held[key].start)
    if sized := {key: offsets for key, offsets in held.items() if _SIZE in limits[key[0]]}:
        for key, size in (await _log_sizes(target, topics, sized)).items():
            share = max(0.0, 1 - limits[key[0]][_SIZE] / max(1, size))
            lost[key] = max(lost[key], round(share * len(held[key])))
    untiered = [key for key in held if _TIERED in limits[key[0]]]
    for key, first in (await _local_starts(target, topics, untiered)).items():
        lost[key] = max(lost[key], first - held[key].start)
    return lost


async def _log_sizes(
    target: Target, topics: list[CachedTopic], held: Mapping[PartitionKey, range]
) -> dict[PartitionKey, float]:
    """The bytes of whole logs; infinite if unknown. A remote record counts with an average size."""
    on_disks = await replica_sizes(target, topics)
    storage = await topic_storage(target, topics, {})
    sizes = {key: max(on_disks.sizes.get(key, {}).values(), default=math.inf) for key in held}
    tiered = [key for key in held if key[0] in storage and storage[key[0]].is_tiered]
    in_bucket = await bucket_sizes(target, on_disks) if tiered else {}
    records = Counter[str]()
    for key in tiered:
        records[key[0]] += len(held[key])
    for key, first in (await _local_starts(target, topics, tiered)).items():
        remote = max(0, first - held[key].start)
        local = held[key].stop - first
        if key[0] in in_bucket:
            sizes[key] += remote * in_bucket[key[0]] / records[key[0]]
        elif remote:  # Apache Kafka does not tell the remote size
            sizes[key] += remote * sizes[key] / local if local > 0 else math.inf
    return sizes


async def _local_starts(
    target: Target, topics: list[CachedTopic], keys: list[PartitionKey]
) -> dict[PartitionKey, int]:
    return (await list_offsets(target, topics, _EARLIEST_LOCAL, partitions=keys)).complete() if keys else {}

"""Asks retention what its first pass would delete of Kafka's logs."""

import contextlib
from collections import Counter
from collections.abc import Iterable
from itertools import takewhile
from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.takeover.building import Takeover
from kraft.server.takeover.logs import KafkaLog, KafkaSegment, is_closed_index, reading
from kraft.server.takeover.model import TakeoverError
from logstore.config import LogConfig
from logstore.disk.files import TIME_INDEX
from logstore.retention_policy import RetentionPolicy
from logstore.segments.index import TIME_ENTRY
from logstore.segments.indexes import NO_TIMESTAMP
from logstore.segments.scan import scan_headers
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, ConfigSource, resolve

CHECK_HOLDS_MS: Final = 24 * 3_600_000
"""A dry run looks this far ahead for a refusal, so that a start within that time meets none."""


class Expiry(NamedTuple):
    """What retention does to a node's logs after the takeover."""

    deleted: dict[str, int]
    """The number of offsets that the first pass deletes, by topic."""
    by_default: list[str]
    """The topics whose records expire by the default of `retention.ms`."""
    compacted: list[str]
    """The users' topics that the cleaner may compact at once, since Kafka's active segments are closed."""


def first_expiry(takeover: Takeover, now_ms: int, ahead_ms: int = 0) -> Expiry:
    """Raises TakeoverError if a default would delete records within `ahead_ms`. Raises OSError, StorageError.

    Kafka's `server.properties` is not among its data, so only the user knows whether Kafka had that default.
    """
    image = takeover.image
    settings = BrokerConfiguration(takeover.config.node_id, takeover.config.static)
    deleted: Counter[str] = Counter()
    by_default = set()
    compacted = set()
    for log in (log for directory in takeover.directories for log in directory.logs):
        config = settings.log_config(image, log.topic)
        layers = settings.layers(image, log.topic)
        if config.compacts and not log.topic.startswith("__"):
            compacted.add(log.topic)
        if not config.deletes:
            continue
        if log.is_compacted and _is_default("cleanup.policy", layers):
            _refuse_deletion(log, expiring(log, config, now_ms + ahead_ms), "cleanup.policy=delete")
        if _is_default("retention.ms", layers):
            by_default.add(log.topic)
            count = expiring(log, config, now_ms + ahead_ms)
            if count > expiring(log, config, now_ms, by_age=False):
                _refuse_deletion(log, count, "retention of 7 days")
        deleted[log.topic] += expiring(log, config, now_ms)
    return Expiry(dict(sorted((+deleted).items())), sorted(by_default), sorted(compacted))


def _is_default(key: str, layers: ConfigLayers) -> bool:
    return resolve(TOPIC_KEYS[key], layers).source is ConfigSource.DEFAULT_CONFIG


def _refuse_deletion(log: KafkaLog, count: int, default: str) -> None:
    if count:
        raise TakeoverError(
            f"{log.folder}: the default {default} would delete up to {count:,} of its records, which Kafka "
            "has kept. Set log.retention.ms and log.cleanup.policy as Kafka had them: log.retention.ms=-1 "
            "keeps all records, and Kafka's defaults are 604800000 and delete."
        )


def expiring(log: KafkaLog, config: LogConfig, now_ms: int, *, by_age: bool = True) -> int:
    """The number of offsets that retention would delete at `now_ms`. Raises OSError, StorageError."""
    policy = RetentionPolicy.of_log(config, now_ms, finished_end=0, by_age=by_age)
    segments = [segment for segment in log.segments if segment.last and segment.end > log.start]
    end = log.start
    for rule in policy.rules(sum(segment.whole_size for segment in segments)):
        candidates = (_Expirable(segment) for segment in segments if segment.end <= rule.end_offset)
        end = max([end, *(candidate.segment.end for candidate in takewhile(rule.expires, candidates))])
    return end - log.start


class _Expirable(NamedTuple):
    """One of Kafka's segments, as `logstore.retention_policy` sees it."""

    segment: KafkaSegment

    @property
    def size(self) -> int:
        return self.segment.whole_size

    def is_older_than(self, time_ms: int) -> bool:
        youngest_ms = NO_TIMESTAMP
        for timestamp in _large_timestamps(self.segment):
            if timestamp >= time_ms:
                return False
            youngest_ms = max(youngest_ms, timestamp)
        return youngest_ms != NO_TIMESTAMP or self.segment.modified_ms < time_ms


def _large_timestamps(segment: KafkaSegment) -> Iterable[int]:
    """Timestamps of the segment, among them the largest. The cheapest come first."""
    if segment.last is not None:
        yield segment.last.largest_timestamp
    index = segment.path.with_suffix(TIME_INDEX)
    if is_closed_index(index, TIME_ENTRY):
        with reading(index) as file:
            if (size := file.size()) >= TIME_ENTRY:
                yield int.from_bytes(file.read_at(size - TIME_ENTRY, 8), signed=True)
                return
    with reading(segment.path) as file, contextlib.suppress(KafkaError):  # the node finds the damage
        yield from (header.largest_timestamp for _, header in scan_headers(file, 0, segment.whole_size))

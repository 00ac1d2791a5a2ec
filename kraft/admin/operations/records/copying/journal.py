"""The journal of copies, a topic on the receiving cluster. Each transaction of a copy adds an entry.

An entry has the source's positions, for resuming, and the new offsets of its records, for translating the
offsets of groups. A group's offsets could not serve as the journal, because they expire.
"""

from __future__ import annotations

import asyncio
import hashlib
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

import msgspec

from kraft.admin.operations.cluster.machines import most_replicas
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.query import RecordFilter, RecordPosition, RecordQuery
from kraft.admin.operations.records.scanning.ranges import offsets_at
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import COPY_JOURNAL, fetch_topics, require_topic
from kraft.admin.operations.topics.offsets import LATEST
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.offset_lookup import NO_EPOCH

JOURNAL_TOPIC: Final = COPY_JOURNAL
TRANSACTION_SECONDS: Final = 60.0
_ABORT_SECONDS: Final = TRANSACTION_SECONDS + 20
"""The time within which a coordinator aborts the transaction of a killed copy."""
_ID_PREFIX: Final = "kraft-copy-"
_CONFIGS: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}


class OffsetRun(NamedTuple):
    """Records with consecutive offsets in both topics."""

    source: int
    destination: int
    length: int


class CopyCheckpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """A journal's entry: by partition, the next offset to read, and the records since the previous entry."""

    positions: dict[int, int]
    runs: dict[int, list[OffsetRun]]
    epochs: dict[int, int] = msgspec.field(default_factory=dict)
    """The source's leader epochs. An epoch that ends before its position reveals a truncated source."""
    announced: dict[int, list[OffsetRun]] = msgspec.field(default_factory=dict)
    """Records that the way back is about to write. Such an entry has no positions and no runs."""


def copy_id(
    source: CachedTopic,
    destination: CachedTopic,
    query: RecordQuery,
    promoted: Mapping[int, int] | None = None,
) -> str:
    """The key of a copy's entries, and its transactional id.

    A recreated topic makes another copy. On the way back, so do other offsets of the promotion.
    """
    topics = [(each.name, each.topic_id.hex()) for each in (source, destination)]
    wanted = query.filter
    filtered = [query.key_decoding] if wanted.key is not None else []
    filtered += [query.value_decoding] if wanted.value or wanted.fields else []
    # A schema's path is left out, because a copy may continue on another machine.
    formats = [(each.format, each.schema_file is not None, each.message) for each in filtered]
    identity = msgspec.json.encode(
        [topics, wanted.key, wanted.value, sorted(wanted.headers), sorted(wanted.fields), formats]
    )
    if promoted:
        identity += msgspec.json.encode(sorted(promoted.items()))
    return f"{_ID_PREFIX}{hashlib.sha256(identity).hexdigest()[:24]}"


def add_to_runs(runs: list[OffsetRun], source: int, destination: int) -> None:
    """Append the offsets of a record, unless the leader has not named the new offset."""
    if runs and source - runs[-1].source == destination - runs[-1].destination == runs[-1].length:
        first_source, first_destination, length = runs[-1]
        runs[-1] = OffsetRun(first_source, first_destination, length + 1)
    elif destination >= 0:
        runs.append(OffsetRun(source, destination, 1))


def translate_offset(runs: Sequence[OffsetRun], committed: int) -> int:
    """The offset after the copy of the last record before `committed`; 0 without such a record."""
    index = bisect_left(runs, committed, key=lambda run: run.source)
    if not index:
        return 0
    source, destination, length = runs[index - 1]
    return destination + min(length, committed - source)


async def wait_until_stable(target: Target, name: str, timeout: float) -> bool:
    """Wait for the end of the transactions that have written to a topic so far. False after the timeout."""
    topic = await require_topic(target, name)
    highs = await offsets_at(target, topic, range(len(topic.partitions)), LATEST)

    async def is_stable() -> bool:
        stable = await offsets_at(target, topic, highs, LATEST, stable=True)
        return all(stable[each] >= high for each, high in highs.items())

    return await repeat_until(is_stable, bool, timeout)


class CopyJournal:
    """Reads the journal. Each copy that has begun has its first and its latest positions."""

    def __init__(self, target: Target) -> None:
        self.starts: dict[str, dict[int, int]] = {}
        self.positions: dict[str, dict[int, int]] = {}
        self.epochs: dict[str, dict[int, int]] = {}
        self.last_runs: dict[str, dict[int, OffsetRun]] = {}
        self.written_at_ms: dict[str, int] = {}
        self.announcements: dict[str, CopyCheckpoint] = {}
        """The last entry of each copy that has announced records, and has not stated their offsets."""
        self._target = target
        self._offset = 0
        self._reading = asyncio.Lock()

    async def create(self) -> None:
        """Create the journal's topic, unless the topic exists."""
        if not await fetch_topics(self._target, [JOURNAL_TOPIC]):
            replicas = min(3, await most_replicas(self._target))
            await create_topic(
                self._target,
                JOURNAL_TOPIC,
                partitions=1,
                replication_factor=replicas,
                configs=_CONFIGS,
                exist_ok=True,
            )

    async def require_stable(self) -> None:
        """Wait until no open transaction hides a committed entry; raises OperationError."""
        if not await wait_until_stable(self._target, JOURNAL_TOPIC, _ABORT_SECONDS):
            reason = f"an open transaction blocks {JOURNAL_TOPIC}"
            raise OperationError(FailureKind.CONFLICT, reason, "See `kraft transactions hanging`.")

    async def catch_up(self) -> None:
        """Read all entries that are committed by now. Several tasks may call this at once."""
        await self.require_stable()
        async with self._reading:
            await self.read()

    async def read(self, on_entry: Callable[[str, CopyCheckpoint], None] | None = None) -> None:
        """Read the entries that have become visible since the previous call."""
        query = RecordQuery(
            JOURNAL_TOPIC, (0,), RecordPosition("offset", self._offset), filter=RecordFilter(f"{_ID_PREFIX}*")
        )
        scan = await TopicScan.prepare(self._target, query)
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for _, record in matches:
                    key, entry = (
                        (record.key or b"").decode(errors="replace"),
                        _entry(record.value, record.offset),
                    )
                    self._add(key, entry)
                    self.written_at_ms[key] = record.timestamp
                    self._offset = record.offset + 1
                    if on_entry is not None:
                        on_entry(key, entry)

    def _add(self, key: str, entry: CopyCheckpoint) -> None:
        if entry.announced:
            self.announcements[key] = entry
            return
        self.announcements.pop(key, None)
        self.starts.setdefault(key, entry.positions)
        positions, epochs = self.positions.setdefault(key, {}), self.epochs.setdefault(key, {})
        for each, position in entry.positions.items():
            if position > positions.get(each, -1):  # a replayed entry must not move the copy back
                positions[each], epochs[each] = position, entry.epochs.get(each, NO_EPOCH)
                if runs := entry.runs.get(each):
                    self.last_runs.setdefault(key, {})[each] = runs[-1]


def _entry(value: bytes | None, offset: int) -> CopyCheckpoint:
    try:
        return msgspec.json.decode(value or b"", type=CopyCheckpoint)
    except (msgspec.DecodeError, UnicodeError):
        reason = f"offset {offset} of {JOURNAL_TOPIC} was not written by a copy"
        raise OperationError(
            FailureKind.CONFLICT, reason, "Delete that topic, and copy to new topics."
        ) from None

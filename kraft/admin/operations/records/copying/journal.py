"""The journal of copies, a topic on the receiving cluster. Each transaction of a copy adds an entry.

An entry has the source's positions, for resuming, and the new offsets of its records, for translating the
offsets of groups. A group's offsets could not serve as the journal, because they expire.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

import msgspec

from kafkawire.private.copy_journal import (
    ID_PREFIX,
    JOURNAL_TOPIC,
    CopyCheckpoint,
    OffsetRun,
    OffsetSet,
    journal_key,
)
from kraft.admin.operations.cluster.machines import most_replicas
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.query import RecordFilter, RecordPosition, RecordQuery
from kraft.admin.operations.records.scanning.ranges import offsets_at
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic, default_factor
from kraft.admin.operations.topics.lookup import fetch_topics, require_topic
from kraft.admin.operations.topics.offsets import LATEST
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.offset_lookup import NO_EPOCH

TRANSACTION_SECONDS: Final = 60.0
_ABORT_SECONDS: Final = TRANSACTION_SECONDS + 20
"""The time within which a coordinator aborts the transaction of a killed copy."""
_CONFIGS: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}


def copy_id(
    source: CachedTopic,
    destination: CachedTopic,
    query: RecordQuery,
    promoted: Mapping[int, int] | None = None,
) -> str:
    """The key of a copy's entries, and its transactional id.

    A recreated topic makes another copy. On the way back, so do other offsets of the promotion.
    """
    wanted = query.filter
    filtered = [query.key_decoding] if wanted.key is not None else []
    filtered += [query.value_decoding] if wanted.value or wanted.fields else []
    # A schema's path is left out, because a copy may continue on another machine.
    formats = [(decoding.format, decoding.schema_file is not None, decoding.message) for decoding in filtered]
    conditions = [wanted.key, wanted.value, sorted(wanted.headers), sorted(wanted.fields), formats]
    return journal_key(
        (source.name, source.topic_id), (destination.name, destination.topic_id), promoted, conditions
    )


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
        return all(stable[partition] >= high for partition, high in highs.items())

    return await repeat_until(is_stable, bool, timeout)


class CopyJournal:
    """Reads the journal. Each copy that has begun has its first and its latest positions."""

    def __init__(self, target: Target) -> None:
        self.starts: dict[str, dict[int, int]] = {}
        self.positions: dict[str, dict[int, int]] = {}
        self.epochs: dict[str, dict[int, int]] = {}
        self.last_runs: dict[str, dict[int, OffsetRun]] = {}
        self.copied: dict[str, dict[int, OffsetSet]] = {}
        """The destination's offsets whose records the source has too: copied, mirrored or carried over."""
        self.carried_ends: dict[str, dict[int, int]] = {}
        """The destination's offset behind the last late record that the way back has found in its source."""
        self.written_at_ms: dict[str, int] = {}
        self.from_ms: dict[str, int] = {}
        self.passed_from_ms: dict[str, int] = {}
        self.announcements: dict[str, CopyCheckpoint] = {}
        """The last entry of each copy that has announced records, and has not stated their offsets."""
        self._target = target
        self._offset = 0
        self._reading = asyncio.Lock()

    async def create(self) -> None:
        """Create the journal's topic, unless the topic exists."""
        if not await fetch_topics(self._target, [JOURNAL_TOPIC]):
            replicas = min(3, await most_replicas(self._target))
            if await default_factor(self._target, JOURNAL_TOPIC) >= replicas:
                replicas = -1  # the topic then grows with its cluster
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
            JOURNAL_TOPIC,
            partitions=(0,),
            start=RecordPosition("offset", self._offset),
            filter=RecordFilter(f"{ID_PREFIX}*"),
            stable_only=True,
        )
        scan = await TopicScan.prepare(self._target, query)
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for _, record in matches:
                    key = (record.key or b"").decode(errors="replace")
                    entry = _entry(record.value, record.offset)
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
        if entry.from_ms is not None:
            self.from_ms.setdefault(key, entry.from_ms)
        if (passed := entry.passed_from_ms) is not None:
            self.passed_from_ms[key] = min(passed, self.passed_from_ms.get(key, passed))
        for partition, shared in (*entry.runs.items(), *entry.carried.items()):
            self.copied.setdefault(key, {}).setdefault(partition, OffsetSet()).add(shared)
        for partition, carried in entry.carried.items():
            ends = self.carried_ends.setdefault(key, {})
            ends[partition] = max(ends.get(partition, 0), *(run.destination + run.length for run in carried))
        positions = self.positions.setdefault(key, {})
        epochs = self.epochs.setdefault(key, {})
        for partition, position in entry.positions.items():
            if position > positions.get(partition, -1):  # a replayed entry must not move the copy back
                positions[partition] = position
                epochs[partition] = entry.epochs.get(partition, NO_EPOCH)
                if runs := entry.runs.get(partition):
                    self.last_runs.setdefault(key, {})[partition] = runs[-1]


def _entry(value: bytes | None, offset: int) -> CopyCheckpoint:
    try:
        return msgspec.json.decode(value or b"", type=CopyCheckpoint)
    except msgspec.DecodeError, UnicodeError:
        reason = f"offset {offset} of {JOURNAL_TOPIC} was not written by a copy"
        raise OperationError(
            FailureKind.CONFLICT, reason, "Delete that topic, and copy to new topics."
        ) from None

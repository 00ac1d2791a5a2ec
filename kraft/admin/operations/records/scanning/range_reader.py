"""Reads ranges of offsets with the SDK's fetcher.

A range ends when the fetcher's position has passed its last offset. No record needs to have that offset:
compaction, aborted transactions and transaction markers leave gaps.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.admin.operations.errors import FailureKind, OperationError, denial
from kraft.admin.operations.target import Target
from kraft.client.bell import Bell
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.fetcher import Fetcher, FetchOptions
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import EARLIEST, LATEST, NO_EPOCH, Found, TopicPartition

ENDLESS: Final = 2**63 - 1
"""The stop of a range that waits for new records."""
STEP_RECORDS: Final = 1000
"""Records that are handled before the event loop serves others."""
SMALL_FETCH: Final = 64 * 1024
_LARGE_FETCH: Final = 1024 * 1024
_ALL_FETCHES: Final = 32 * 1024 * 1024
_POLL_SECONDS: Final = 0.5
_MAX_LOSSES: Final = 100


def fetch_size(partitions: int) -> int:
    """The bytes to fetch from each of this many partitions at once."""
    return max(SMALL_FETCH, min(_LARGE_FETCH, _ALL_FETCHES // max(1, partitions)))


class RangePart(NamedTuple):
    """All records of a partition at the offsets `covered`. `size` estimates their bytes."""

    partition: int
    covered: range
    responses: list[LazyRecords]
    size: int

    def steps(self) -> Iterator[LazyRecords]:
        """Split the records, still undecoded, into steps of up to STEP_RECORDS."""
        for records in self.responses:
            for start in range(0, len(records), STEP_RECORDS):
                yield records.part(start, start + STEP_RECORDS)


class ReadTrail:
    """The leader epoch of each partition's last fetched record, and notes on records that have vanished."""

    def __init__(self) -> None:
        self.epochs: dict[int, int] = {}
        self.losses: tuple[str, ...] = ()

    def add_part(self, part: RangePart) -> None:
        """Called with all fetched records, for a subclass that keeps more facts."""

    def add_loss(self, note: str) -> None:
        """Keep a note, up to a limit."""
        if len(self.losses) <= _MAX_LOSSES:
            self.losses += (note if len(self.losses) < _MAX_LOSSES else "further records have vanished",)


class RangeReader:
    """Reads one incarnation of a topic. `unread` has the rest of each range. Use `contextlib.aclosing`."""

    def __init__(
        self, target: Target, topic: CachedTopic, size: int, trail: ReadTrail, *, uncommitted: bool = False
    ) -> None:
        self.unread: dict[int, range] = {}
        self._target = target
        self._topic = topic
        self._trail = trail
        self._bell = Bell()
        self._silent_seconds = 0.0
        options = FetchOptions(
            partition_max_bytes=size,
            stall=target.broker_timeout,
            committed_only=not uncommitted,
            reset=EARLIEST,
            lazy=True,
        )
        self._fetcher = Fetcher(target.cluster, options, self._bell, quiet=True)

    async def aclose(self) -> None:
        """Close the connections."""
        await self._fetcher.close()

    def read(self, partition: int, offsets: range, epoch: int = NO_EPOCH) -> None:
        """Begin to read a range."""
        if offsets:
            self.unread[partition] = offsets
            name = self._topic.name
            self._fetcher.add(
                {TopicPartition(name, partition): Found(offsets.start, epoch)}, {name: self._topic.topic_id}
            )

    async def follow(self, ends: Mapping[int, int]) -> None:
        """Begin to wait for new records. The leaders' epochs reveal a truncation before the first record."""
        keys = [TopicPartition(self._topic.name, partition) for partition in ends]
        epochs: dict[int, int] = {}
        with suppress(TimeoutError):
            async with asyncio.timeout(self._target.broker_timeout):
                found = await self._fetcher.lookup.by_time(keys, LATEST)
            epochs = {key.partition: end.epoch for key, end in found.items()}
        for partition, end in ends.items():
            self.read(partition, range(end, ENDLESS), epochs.get(partition, NO_EPOCH))

    def pause(self, partitions: Iterable[int]) -> None:
        """Hold back exactly these partitions."""
        self._fetcher.hold({TopicPartition(self._topic.name, partition) for partition in partitions})

    async def poll(self) -> list[RangePart]:
        """The next parts, or nothing after half a second. Raises KafkaError or OperationError."""
        until = asyncio.get_running_loop().time() + _POLL_SECONDS
        while self.unread:
            parts = self._take()
            self._fetcher.start()
            if parts:
                self._silent_seconds = 0.0
                return parts
            if not await self._bell.wait(until):
                self._silent_seconds += _POLL_SECONDS
                self._check_silence()
                break
        return []

    def _take(self) -> list[RangePart]:
        responses: dict[int, list[LazyRecords]] = {}
        try:
            taken = list(self._fetcher.take())
        except KafkaError as error:
            if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise denial(error.code, "READ") from error
            raise
        for fetched in taken:
            assert isinstance(fetched.records, LazyRecords)
            responses.setdefault(fetched.partition.partition, []).append(fetched.records)
        parts = []
        for key, (position, epoch) in self._fetcher.exact_positions.items():
            partition = key.partition
            if (offset := self._fetcher.take_reset(key)) is not None:
                self._follow_reset(partition, offset)
            self._trail.epochs[partition] = epoch
            wanted = self.unread[partition]
            if covered := range(wanted.start, min(position, wanted.stop)):
                parts.append(_part(partition, covered, responses.get(partition, [])))
                self._trail.add_part(parts[-1])
                self.unread[partition] = range(covered.stop, wanted.stop)
            if position >= wanted.stop:
                del self.unread[partition]
                self._fetcher.remove([key])
        return parts

    def _follow_reset(self, partition: int, offset: int) -> None:
        wanted = self.unread[partition]
        name = f"{self._topic.name}-{partition}"
        if gap := range(wanted.start, min(offset, wanted.stop)):
            self._trail.add_loss(
                f"offsets {gap[0]} to {gap[-1]} of {name} were deleted before they were read"
            )
        elif offset < wanted.start:
            reason = f"{name} has lost records, as after an unclean election"
            if wanted.stop != ENDLESS:
                raise OperationError(FailureKind.CONFLICT, reason, "Start again.")
            self._trail.add_loss(f"{reason}; the tail goes back to offset {offset}")
            self.unread[partition] = range(offset, ENDLESS)

    def _check_silence(self) -> None:
        name = self._topic.name
        timeout = self._target.timeout
        if self._fetcher.recreated:
            raise OperationError(
                FailureKind.CONFLICT, f"topic {name!r} was deleted and created again", "Start again."
            )
        if self._silent_seconds >= timeout and any(span.stop != ENDLESS for span in self.unread.values()):
            reason = f"the remaining records of {name} did not arrive within {timeout:g} s"
            raise OperationError(FailureKind.UNAVAILABLE, reason, "See `kraft doctor`, or raise --timeout.")


def _part(partition: int, covered: range, responses: list[LazyRecords]) -> RangePart:
    kept = []
    size = 0
    for records in responses:
        indexes = range(len(records))
        start, stop = (
            bisect_left(indexes, edge, key=records.offset) for edge in (covered.start, covered.stop)
        )
        kept.append(records.part(start, stop))
        size += records.size * (stop - start) // len(records)
    return RangePart(partition, covered, kept, size)

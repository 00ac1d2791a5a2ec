"""The results of a client's fetch, partition by partition.

A waiting fetch reads each partition once, and again only after that partition changes. An append therefore
costs each waiting fetch one read of one partition.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kafkawire.codec.primitives import TopicRef
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.steps import Steps
from kafkawire.versions.long_polls import may_shorten_wait
from kraft.server.broker.handlers.records.client_reads import ClientReads
from kraft.server.broker.handlers.records.guarded_reads import GuardedReads
from kraft.server.stepping.budgets import FETCHED_PARTITIONS_PER_STEP
from logstore.log import LogSlice
from logstore.segments.loads import Load
from logstore.segments.slices import AFTER_REMOTE_ERROR, VirtualFile
from logstore.steps import RemoteLoad

BACKLOG_BYTES_PER_STEP: Final = 256 * 1024
"""Bytes of old records after which a fetch leaves the rest of the pass to others."""
READ_COMMITTED: Final = 1
MAX_LOADS: Final = 64
"""Limit of the partitions that one fetch loads from disks, and of those from the bucket."""
_QUICK_READS: Final = 100
"""Reads without records that need no look at the clock."""


def is_urgent(result: FetchResult) -> bool:
    """Whether the client must act on the result before it can get records."""
    return result.error_code != 0 or result.preferred_read_replica >= 0 or result.diverging_epoch is not None


def may_end_early(version: int, fetch: FetchRequest) -> bool:
    """Whether the broker may shorten the wait. A client with `min_bytes` has asked to hold records back."""
    return fetch.min_bytes <= 1 and may_shorten_wait(version)


def _records(result: FetchResult) -> LogSlice:
    return result.records  # type: ignore[return-value] # `ClientReads` returns slices


class FetchResults:
    """The results of one fetch, in the order of `wanted`.

    `max_bytes` is the broker's limit in bytes; `names` are the session's topic names.
    """

    __slots__ = (
        "_found",
        "_loaded",
        "_max_bytes",
        "_names",
        "_read_committed",
        "_reads",
        "_total_found",
        "awaited",
        "awaited_remote",
        "is_single_look",
        "is_urgent",
        "min_bytes",
        "on_idle",
        "results",
        "size",
        "wanted",
    )

    def __init__(
        self,
        reads: ClientReads | GuardedReads,
        fetch: FetchRequest,
        wanted: Sequence[FetchPartition],
        names: Mapping[TopicRef, str],
        max_bytes: int,
    ) -> None:
        self._reads = reads
        self.wanted = wanted
        self._names = names
        self._read_committed = fetch.isolation_level == READ_COMMITTED
        self._max_bytes = min(fetch.max_bytes, max_bytes)
        self.min_bytes = min(fetch.min_bytes, self._max_bytes)
        self.is_single_look = fetch.min_bytes <= 0 and fetch.max_wait_ms <= 0
        """Whether the client waits for nothing, and so may not ask again."""
        self.results: list[FetchResult] = []
        self.on_idle: Callable[[FetchPartition, FetchResult], None] | None = None
        """Gets each result at the end of a partition, in a session with `quiet_partitions`.

        In such a session `wanted` may be empty at first, and grows while the fetch waits.
        """
        self.is_urgent = False
        """Whether a partition has an error, a preferred replica or a diverging epoch, which end the wait."""
        self._found: list[int] = []
        """The bytes that each partition counts towards `min_bytes`."""
        self._total_found = 0
        self.size = 0
        """Bytes of all records in `results`."""
        self.awaited: dict[int, Load] = {}
        """The loads of the partitions whose records are not at hand, by index."""
        self.awaited_remote: dict[int, RemoteLoad | None] = {}
        """The same for the bucket, with None for a read that has failed (see `AFTER_REMOTE_ERROR`).

        A store that hangs must not use up the limits of the disks' loads.
        """
        self._loaded: tuple[int, ...] = ()
        """The indexes of all partitions that have needed a load."""

    @property
    def is_enough(self) -> bool:
        """Whether to respond: enough bytes are found, a result is urgent, or nothing is wanted."""
        return self._total_found >= self.min_bytes or self.is_urgent or not (self.wanted or self.on_idle)

    @property
    def unread(self) -> int:
        """The number of partitions that have no result yet."""
        return len(self.wanted) - len(self.results)

    @property
    def has_fresh_records(self) -> bool:
        """Whether the results have records from the tail of a log."""
        return any(records.size and not records.is_old for records in map(_records, self.results))

    @property
    def may_wait_for_bucket(self) -> bool:
        """Whether no records would be delayed. Only in a single look do remote records wait for others."""
        if not self.size or not self.is_single_look:
            return not self.size
        return all(isinstance(records.file, VirtualFile) for records in map(_records, self.results))

    def tailed_partition(self) -> tuple[TopicRef, int] | None:
        """The lowest partition with records, if the results have all records that the client may read."""
        if not self.size or any(map(self._leaves_records, self.wanted, self.results, strict=False)):
            return None
        return min([result[:2] for result in self.results if result.records.size])

    def _leaves_records(self, part: FetchPartition, result: FetchResult) -> bool:
        records: LogSlice = result.records  # type: ignore[assignment] # as `_records`, without the call
        end = result.last_stable_offset if self._read_committed else result.high_watermark
        return (records.next_offset if records.size else part.fetch_offset) < end

    def read(self, now: Callable[[], float], until: float) -> bool:
        """Read every partition that has no result yet, within the request's and the broker's bounds.

        Returns False if the time `until` has passed first, and after each large read of a backlog.
        """
        found = 0
        first = len(self.results)
        while (index := len(self.results)) < len(self.wanted):
            may_be_slow = found or index - first > _QUICK_READS
            if may_be_slow and (now() > until or self._has_read_backlog()):
                return False
            result, found = self._read_partition(self.wanted[index], index)
            self.results.append(result)
            self._found.append(found)
        return True

    def _has_read_backlog(self) -> bool:
        last = _records(self.results[-1])
        return last.is_old and last.size >= BACKLOG_BYTES_PER_STEP

    def read_in_steps(self) -> Steps[None]:
        """Read every partition that has no result yet, in steps."""
        while (number := len(self.results)) < len(self.wanted):
            result, found = self._read_partition(self.wanted[number], number)
            self.results.append(result)
            self._found.append(found)
            if found or number % FETCHED_PARTITIONS_PER_STEP == 0:
                yield

    def read_again(self, index: int) -> None:
        """Read the changed partition with this index again."""
        if index >= len(self.results):
            return  # its first read is still to come
        if self.awaited and _records(self.results[index]).is_old:
            return  # appends change nothing here, and the records might need another load
        self.awaited.pop(index, None)
        self.awaited_remote.pop(index, None)
        self.size -= self.results[index].records.size
        self._total_found -= self._found[index]
        self.results[index], self._found[index] = self._read_partition(self.wanted[index], index)

    def _read_partition(self, part: FetchPartition, index: int) -> tuple[FetchResult, int]:
        room = self._max_bytes - self.size
        result = self._reads.read(
            part,
            self._names.get(part.topic),
            room,
            read_committed=self._read_committed,
            at_least_one=self.size == 0,
        )
        records: LogSlice = result.records  # type: ignore[assignment] # as `_records`, without the call
        size = records.size
        found = size
        awaited = records.awaited
        if awaited is not None:
            if not isinstance(awaited, RemoteLoad):
                self._await(index, awaited)
            elif len(self.awaited_remote) < MAX_LOADS:
                self.awaited_remote[index] = awaited
        elif records is AFTER_REMOTE_ERROR:
            if not self.awaited_remote:  # all errors share one pause
                self.awaited_remote[index] = None
        elif self._leaves_records(part, result):
            # Batches are not split, so a partition with more data counts as filled up to its limit.
            found = max(size, min(part.max_bytes, room))
        elif self.on_idle is not None and not size and not is_urgent(result):
            self.on_idle(part, result)
        if not size and is_urgent(result) and awaited is None and records is not AFTER_REMOTE_ERROR:
            self.is_urgent = True
        self.size += size
        self._total_found += found
        return result, found

    def _await(self, index: int, load: Load) -> None:
        """Load no more partitions than the response has room for. Later fetches load the others."""
        if index not in self._loaded:
            if len(self._loaded) >= MAX_LOADS:
                return
            promised = sum([self.wanted[position].max_bytes for position in self.awaited])
            if (self.size or self.awaited) and self.size + promised >= self._max_bytes:
                return
            self._loaded += (index,)
        self.awaited[index] = load

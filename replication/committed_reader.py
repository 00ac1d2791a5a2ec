"""The one reader of a replica's committed records, for all code in the broker that looks into records.

Share groups, dead letters, coordinators, mirrors' comparisons and searches by time use this reader. It deals
with the four things that can go wrong between a reader and its records:

- **Cold ranges.** The event loop must not wait for the disk, so a read of records that are not in the page
  cache ends early, with a `Load` (see `logstore.segments.loads`).
- **Remote ranges.** Records below the local start of a tiered log come from the bucket, again through a load.
  `Log` itself reads only the disk, so replication and repairs never wait for the store.
- **Aborted transactions.** Batches are judged in the step that reads them. Compaction may remove an aborted
  transaction from the index at any later moment, and a later judgement would take its records for committed.
- **A change of the leader.** A deposed leader may truncate its log between two steps. Stepped reads then
  raise NOT_LEADER_OR_FOLLOWER, and never mix the records of two histories.

A loop over a partition looks like this, and `run_steps` takes its steps:

    reader = CommittedReader(replica, read_committed=True)
    while offset < reader.end:
        found = yield from reader.read(offset, 65_536)
        if not found.batches:
            break  # compaction has removed the rest
        for batch in found.batches:
            if not batch.header.is_control and not batch.is_aborted:
                handle(records(batch.data))
        offset = found.next_offset

Retention goes on meanwhile. A reader that must not lose its records places a `RetentionHold`.

Fetches of consumers and followers do not look into records. `LocalReplica` gives them slices of files.
"""

from collections.abc import Callable, Collection, Hashable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, headers, read_header
from logstore.log import Log, LogSlice
from logstore.segments.loads import Load
from logstore.steps import LogSteps, guarded
from logstore.time_search import TimeSearch
from replication.partition import LocalReplica

if TYPE_CHECKING:
    from logstore.remote.reads.reader import RemoteReader


class Batch(NamedTuple):
    """A batch whose checksum was verified. `is_aborted` is only set for a `read_committed` reader."""

    header: BatchHeader
    data: memoryview
    is_aborted: bool


class Batches(NamedTuple):
    """The result of one read. The first batch may begin before the offset that was asked for."""

    batches: list[Batch]
    next_offset: int


def is_remote(log: Log, offset: int) -> bool:
    """Whether only the bucket has `offset`."""
    return log.start_offset <= offset < log.local_start_offset


class CommittedReader:
    """Reads a replica for as long as the replica keeps the role that it has now.

    Each read raises KafkaError for damaged or deleted records, RemoteReadError, and StorageError.
    """

    def __init__(self, replica: LocalReplica, *, read_committed: bool = False) -> None:
        self._replica = replica
        self._role = replica.role
        self._read_committed = read_committed

    @property
    def end(self) -> int:
        """The high watermark, or with `read_committed` the last stable offset."""
        replica = self._replica
        if self._read_committed:
            return replica.log.last_stable_offset(replica.high_watermark)
        return replica.high_watermark

    # -- reads in steps ---------------------------------------------------------------------------

    def read(self, offset: int, max_bytes: int, *, up_to: int | None = None) -> LogSteps[Batches]:
        """The batches from `offset` on, and at least one if there is one. `up_to` defaults to `end`."""
        return self.in_steps(partial(self.batches_at, offset, max_bytes, up_to=up_to))

    def in_steps[T](self, read: Callable[[], T]) -> LogSteps[T]:
        """Repeat `read` until it has a result, with a step for each load. `read` uses the methods below."""
        return guarded(self._replica.log.loads.in_steps(read), self.check_role)

    def search_by_time(self, timestamp: int | None, up_to: int) -> TimeSearch:
        """See `Log.offset_for_time`. None stands for the largest timestamp."""
        return guarded(self._search(timestamp, up_to), self.check_role)

    def _search(self, timestamp: int | None, up_to: int) -> TimeSearch:
        replica = self._replica
        log = self._replica.log
        if not log.has_remote_head:
            if timestamp is None:
                found = yield from log.max_timestamp(up_to)
            else:
                found = yield from log.offset_for_time(timestamp, up_to=up_to)
            if not log.has_remote_head:  # otherwise an offload has removed segments under the search
                return found
        from logstore.remote.reads.time_search import TieredSearch

        search = TieredSearch(log, partial(replica.outbox.remote_reader, log, replica.key), up_to)
        if timestamp is None:
            return (yield from search.max_timestamp())
        return (yield from search.offset_for_time(timestamp))

    def check_role(self) -> None:
        """Raise KafkaError NOT_LEADER_OR_FOLLOWER if the replica's role has changed."""
        if self._replica.role is not self._role:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    # -- reads within one step, which belong inside `in_steps` or `attempt` -----------------------

    def attempt[T](self, name: Hashable, read: Callable[[], T]) -> T | Load:
        """Try `read` once, for a caller that waits for the load by itself. See `Loads.attempt`."""
        return self._replica.log.loads.attempt(name, read)

    def batches_at(self, offset: int, max_bytes: int, *, up_to: int | None = None) -> Batches:
        """See `read`."""
        found, aborting_producers = self.slice_at(offset, max_bytes, self.end if up_to is None else up_to)
        if not found.size:
            return Batches([], offset)
        data = memoryview(found.verified())
        batches = []
        for position, header in headers(data):
            is_aborted = header.producer_id in aborting_producers and self.is_aborted(header)
            batches.append(Batch(header, data[position : position + header.size], is_aborted))
        return Batches(batches, found.next_offset)

    def slice_at(self, offset: int, max_bytes: int, up_to: int) -> tuple[LogSlice, Collection[int]]:
        """Unread batches, and the producers that have aborted a transaction among these batches.

        Only the batches of these producers need `is_aborted`, which the caller must ask in the same step.
        """
        source = self._source(offset)
        found = source.read(offset, max_bytes, up_to=up_to)
        if not (self._read_committed and found.size):
            return found, ()
        aborted = source.aborted_transactions(offset, found.next_offset)
        return found, {producer_id for producer_id, _ in aborted}

    def is_aborted(self, header: BatchHeader) -> bool:
        """Whether a batch that is in the log now belongs to an aborted transaction."""
        aborted = self._source(header.last_offset).aborted_transactions(
            header.base_offset, header.next_offset
        )
        return header.is_transactional and any(
            producer_id == header.producer_id for producer_id, _ in aborted
        )

    def header_at(self, offset: int, up_to: int) -> BatchHeader | None:
        """The unverified header of the first batch that ends after `offset`, and at `up_to` or before."""
        source = self._source(offset)
        if not isinstance(source, Log):
            header = source.header_at(offset)
            if header is not None:
                return header if header.next_offset <= up_to else None
            offset = source.local_start  # compaction has left nothing in the bucket from `offset` on
        found = self._replica.log.read(offset, 1, up_to=up_to)
        return read_header(found.file.read_at(found.position, BATCH_OVERHEAD)) if found.size else None

    def _source(self, offset: int) -> Log | RemoteReader:
        replica = self._replica
        log = self._replica.log
        return replica.outbox.remote_reader(log, replica.key) if is_remote(log, offset) else log

"""A read-only view of a log's inside, for uploads, repairs, queues and followers that skip tiered records.

`Log.read` serves clients, and so stops at the log start offset and hides the segments. The readers here need
more: the segments' bounds, the leader epochs, the state of compaction, and the producers' state at an earlier
offset. Nothing in this module changes a record or a file. A read that meets damage reports the damage.
"""

from collections.abc import Sequence
from itertools import takewhile

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, headers
from logstore.content import LogContent
from logstore.epochs import EpochStart
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import load_producers, replay_range
from logstore.recovery.integrity import Integrity
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.loads import Loads
from logstore.segments.segment import SegmentView
from logstore.segments.slices import LogSlice
from logstore.steps import LogSteps


class LogView:
    """The present state of one log. The view is live: each value may differ after a pause."""

    __slots__ = ("_content", "_integrity")

    def __init__(self, content: LogContent, integrity: Integrity) -> None:
        self._content = content
        self._integrity = integrity

    # Offsets and sizes. `Log` has the same properties, and explains them.

    @property
    def start_offset(self) -> int:
        return self._content.log_start

    @property
    def local_start_offset(self) -> int:
        return self._content.local_start

    @property
    def first_segment_offset(self) -> int:
        return self._content.segments.first_offset

    @property
    def end_offset(self) -> int:
        return self._content.end_offset

    @property
    def size(self) -> int:
        return self._content.segments.size

    # Leader epochs and compaction.

    @property
    def epochs(self) -> Sequence[EpochStart]:
        """The leader epochs with their first offsets, oldest first."""
        return self._content.epochs.entries

    @property
    def latest_epoch(self) -> int:
        return self._content.epochs.latest

    @property
    def last_written(self) -> BatchHeader | None:
        """The header of the last batch if this process has appended that batch. Its offsets may be stale."""
        return self._content.last_written

    @property
    def compacts(self) -> bool:
        """Whether the topic's `cleanup.policy` includes compaction now."""
        return self._content.config.compacts

    @property
    def is_compacted(self) -> bool:
        """Whether compaction may have removed records of the present segments."""
        return self._content.is_compacted

    @property
    def compacted_to(self) -> int:
        """The offset below which compaction has removed records."""
        return self._content.compacted_to

    @property
    def purged_to(self) -> int:
        """The offset below which tombstones and transaction markers may be missing."""
        return self._content.purged_to

    @property
    def purge_count(self) -> int:
        """A number that changes whenever tombstones or markers vanish from the open log."""
        return self._content.purges.count

    @property
    def replacements(self) -> int:
        """A number that changes whenever compaction or a repair replaces segments."""
        return self._content.replacements

    # Segments.

    @property
    def segments(self) -> tuple[SegmentView, ...]:
        """The present segments, oldest first. The last is the active segment."""
        return tuple(self._content.segments.all)

    def segment_at(self, offset: int) -> SegmentView:
        """The segment that contains `offset`. A lower offset gets the first segment, a higher the last."""
        segments = self._content.segments
        return segments.all[segments.holding(offset)]

    def has_deleted(self, segment: SegmentView) -> bool:
        """Whether retention has deleted the segment."""
        return segment.base_offset < self.first_segment_offset

    @property
    def has_failed_reads(self) -> bool:
        """Whether a failed read has passed as damage. Such bytes may be intact, and readable again later."""
        return self._content.segments.files.failed_reads > 0

    # Batches. Call these methods within an attempt of `loads`. They raise StorageError.

    @property
    def loads(self) -> Loads:
        """Runs any read of this log without waiting for the disk."""
        return self._content.segments.files.loads

    def read_unverified(self, offset: int, max_bytes: int, up_to: int) -> LogSlice:
        """At least one batch from `offset` on, also below the log start. Raises KafkaError for damage."""
        return self._content.segments.read_closed(offset, max_bytes, up_to, True)

    def find_batches(self, offset: int, max_bytes: int, up_to: int) -> tuple[SegmentView, LogSlice]:
        """As `read_unverified`, with the batches' segment, whose file is then open. Reports damage."""
        try:
            found = self.read_unverified(offset, max_bytes, up_to)
        except KafkaError as error:
            raise self._integrity.unreadable(offset) from error
        segments = self._content.segments
        number = segments.holding(offset)
        while found.size and segments.all[number].file is not found.file:  # compaction may empty segments
            number += 1
        segments.all[number].file.open_at_hand()
        return segments.all[number], found

    def confirm_gap(self, offset: int, up_to: int) -> None:
        """Raise KafkaError if `offset` is missing because of damage, and not because of compaction."""
        _, found = self.find_batches(offset, 1, up_to)
        self._integrity.confirm(found, offset, up_to)

    # Producers.

    def aborts_between(self, start: int, end: int) -> list[AbortedTransaction]:
        """The aborted transactions whose markers lie in [start, end). Raises KafkaError in a barred log."""
        found = list(
            takewhile(
                lambda transaction: transaction.last_offset < end, self._content.segments.aborted_from(start)
            )
        )
        if self._content.is_barred:
            batches = self.read_unverified(start, 2**31, end)
            if any(header.is_control for _, header in headers(batches.present())):
                raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, "damage may hide a transaction's start")
        return found

    def knows_producer(self, producer_id: int) -> bool:
        """Whether the log has this producer, and has not expired the producer."""
        return self._content.producers.get(producer_id) is not None

    def load_producers(self, offset: int) -> tuple[int, ProducerStates]:
        """The offset of the latest snapshot up to `offset`, and a copy of the producers' state there."""
        return load_producers(self._content.snapshots, self._content.segments.all, offset)

    def replay_producers(self, states: ProducerStates, start: int, end: int) -> LogSteps[None]:
        """Apply the batches in [start, end) to the caller's `states`."""
        content = self._content
        return replay_range(
            states, tuple(content.segments.all), content.facts, start, end, content.producer_expiry
        )

"""Erases the records below the log start offset from a log's first segment.

Retention deletes only whole segments, and DeleteRecords may put the log start anywhere. Nobody can read the
records before that offset, but their bytes would stay for as long as the rest of the segment does.

The segment is therefore copied, and swapped in like a compacted segment. Each deleted batch keeps its header,
and transaction markers stay whole. So the copy has no gap in its offsets, and a recovery derives the same
leader epochs, producers and transactions from it.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kafkawire.records import BatchHeader
from logstore.compaction.batch_cleaning import without_records_below
from logstore.compaction.cleaned_segment import BatchReader
from logstore.compaction.compaction import DEFAULT_CHUNK, CleaningAborted
from logstore.content import LogContent
from logstore.invariants import violated
from logstore.rolling import roll
from logstore.segments.segment import Segment
from logstore.segments.walk import LogFacts
from logstore.steps import LogSteps, guarded


class Deadline(NamedTuple):
    """The records below `offset` are to leave the disk at the wall-clock time `due_ms`."""

    offset: int
    due_ms: int


class Erasure:
    """Plans and performs the erasures of one log. Call `prepare`, sync the log, and call `erase`.

    Both raise StorageError, KafkaError for a damaged batch, and CleaningAborted if they must be tried again.
    """

    def __init__(self, content: LogContent) -> None:
        self._content = content

    @property
    def erased_to(self) -> int:
        """The offset below which the segments are known to have no record."""
        return max(self._content.erased_to, self._content.segments.first_offset)

    @property
    def _layout(self) -> tuple[int, int]:
        """A value that changes when batches are replaced."""
        return self._content.truncations, self._content.replacements

    def deadlines(self, earlier: Sequence[Deadline], now_ms: int) -> tuple[Deadline, ...]:
        """The `earlier` deadlines that are still open, and one for newly deleted records; the next is first.

        Records are due `segment.ms` after their deletion. By then retention has usually deleted their whole
        segment, and a log is rewritten at most once in that time. No deadline is ever postponed, and further
        deletions in the same segment share its deadline.
        """
        content = self._content
        start = self._content.log_start
        erased_to = self.erased_to
        if start <= erased_to:
            return ()
        latest_ms = now_ms + content.config.segment_ms
        by_segment: dict[int, Deadline] = {}
        for deadline in (*earlier, Deadline(start, latest_ms)):
            if (offset := min(deadline.offset, start)) > erased_to:
                number = content.segments.holding(offset - 1)
                by_segment[number] = Deadline(offset, min(by_segment.get(number, deadline).due_ms, latest_ms))
        return tuple(by_segment.values())

    def prepare(self, start: int) -> LogSteps[None]:
        """Close the first segment if it has records below `start`. Otherwise raise `erased_to`."""
        content = self._content
        segment = content.segments.all[0]
        is_divided = start < segment.next_offset
        if is_divided and not (
            yield from self._unless_changed(segment, _has_records_below(segment, content.facts, start))
        ):
            content.erased_to = start
            return
        while segment is content.segments.active and (busy := roll(content)) is not None:
            yield busy

    def needs_rewrite(self, start: int) -> bool:
        """Whether `erase` has work. A segment that has only deleted records is left to retention."""
        return self.erased_to < start < self._content.segments.all[0].next_offset

    def erase(self, start: int, high_watermark: int) -> LogSteps[None]:
        """Rewrite the first segment. `start` is a log start offset that the checkpoint has."""
        content = self._content
        segment = content.segments.all[0]
        is_closed = segment is not content.segments.active
        is_settled = segment.next_offset <= min(high_watermark, content.durability.recovery_point)
        is_wanted = self.needs_rewrite(start) and start <= content.log_start
        if content.rewriting or not (is_closed and is_settled and is_wanted):
            raise CleaningAborted
        yield from self._unless_changed(segment, self._rewrite(segment, start))
        content.erased_to = start
        yield from content.sync_names()

    def _unless_changed[T](self, segment: Segment, steps: LogSteps[T]) -> LogSteps[T]:
        content = self._content
        layout = self._layout

        def check() -> None:
            if content.failure is not None or self._layout != layout or content.segments.has_deleted(segment):
                raise CleaningAborted

        return guarded(steps, check)

    def _rewrite(self, segment: Segment, start: int) -> LogSteps[None]:
        content = self._content
        with content.cleaned_segment(segment.base_offset, DEFAULT_CHUNK) as cleaned:
            reader = BatchReader(segment, content.facts, DEFAULT_CHUNK)
            while not reader.at_end:
                header, data = yield from reader.next()
                yield from cleaned.add((yield from _remainder(header, data, start)))
                yield None
            cleaned.aborted = segment.aborted
            yield from cleaned.finish()
            yield from content.until_idle()
            if start > content.log_start:
                violated("only deleted records are erased", log=content.directory, offset=start)
            content.swap([segment])


def _has_records_below(segment: Segment, facts: LogFacts, start: int) -> LogSteps[bool]:
    reader = BatchReader(segment, facts, DEFAULT_CHUNK)
    end = segment.base_offset
    while end < start and not reader.at_end:
        header, data = yield from reader.next()
        if (yield from _remainder(header, data, start)) != data:
            return True
        end = header.next_offset
        yield None
    return False


def _remainder(header: BatchHeader, data: bytes, start: int) -> LogSteps[bytes]:
    if header.base_offset >= start or header.is_control or not header.record_count:
        return data
    return (yield from without_records_below(header, data, start))

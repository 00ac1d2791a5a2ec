"""Appends batches that have their offsets and leader epochs already: from a leader, a mirror or the quorum.

Usually the batches are small, and fit the active segment. They are then written at once, unless the log
queues its small appends. Any other append is one queued change, which also makes the rolls between the
batches. A *run* is a series of batches that goes into one segment with one write.
"""

from collections.abc import Generator, Sequence
from functools import partial

from kafkawire.aliases import Buffer
from logstore.appends import LogAppendInfo, QueuedAppend, queue_append, writing_in_thread
from logstore.changes import ChangeKind, Job
from logstore.content import LogContent
from logstore.epochs import EpochStart
from logstore.gap_epochs import epochs_with_gaps, storing_gap_epochs
from logstore.invariants import violated
from logstore.producers.replay import note_past_batch
from logstore.rolling import rolling
from logstore.segments.segment import Segment
from logstore.truncation import begin_inside_batch, preparing_start_inside_batch
from logstore.validation import StampedBatch, check_leader_batches, verify_batches


def append_copied(
    content: LogContent,
    records: Buffer,
    gaps: bool,
    newest_epoch: int,
    epoch_starts: Sequence[EpochStart],
    new_from: int,
) -> LogAppendInfo | QueuedAppend:
    """See `Log.append_as_follower`. No queued change may block appends."""
    end = content.end_offset
    large = content.large_append_bytes
    batches = check_leader_batches(
        records,
        end,
        gaps=gaps,
        inside_first=end == content.log_start,
        newest_epoch=newest_epoch,
        unverified_size=large,
    )
    if not batches:
        return LogAppendInfo(end, end - 1, -1, content.log_start, False)
    view = memoryview(records)
    first = batches[0]
    last = batches[-1]
    size = last.position + last.size
    is_one_write = (
        first.header.base_offset >= end
        and _fits_active_segment(content, batches, size)
        and not (epoch_starts and epochs_with_gaps(content, batches, epoch_starts))
    )
    if is_one_write and size < large and not content.queues_append(size):
        segment = content.write(view[:size], len(batches))
        _count(content, segment, batches, epoch_starts, new_from)
        return _result(content, first)

    unverified = [batch for batch in batches if batch.size >= large]
    if is_one_write:
        writing = _writing_run(content, view[:size], batches, unverified, epoch_starts, new_from)
        return queue_append(content, writing, size, ChangeKind.APPEND)
    verify_batches(view, unverified)  # before a corrupt header can cause a roll or empty the log
    copying = _copying(content, view, batches, epoch_starts, new_from)
    return queue_append(content, copying, size, ChangeKind.BARRIER)


def _writing_run(
    content: LogContent,
    data: memoryview,
    run: list[StampedBatch],
    unverified: list[StampedBatch],
    epoch_starts: Sequence[EpochStart],
    new_from: int,
) -> Generator[Job, None, LogAppendInfo]:
    segment = yield from writing_in_thread(content, [data], partial(verify_batches, data, unverified))
    content.note_write(data, len(run))
    _count(content, segment, run, epoch_starts, new_from)
    return _result(content, run[0])


def _copying(
    content: LogContent,
    records: memoryview,
    batches: list[StampedBatch],
    epoch_starts: Sequence[EpochStart],
    new_from: int,
) -> Generator[Job, None, LogAppendInfo]:
    """Append verified batches, with all the changes of files that the batches need."""
    first_offset = batches[0].header.base_offset
    starts_inside_batch = first_offset < content.end_offset  # only in an empty log
    if starts_inside_batch:
        yield from preparing_start_inside_batch(content, first_offset)
    if epoch_starts:
        yield from storing_gap_epochs(content, batches, epoch_starts)
    if starts_inside_batch:
        begin_inside_batch(content, first_offset)
    start = 0
    while start < len(batches):
        if _must_roll(content, batches[start].size, batches[start]):
            yield from rolling(content)
            stop = start + 1  # the segment's first batch sets the age by which the next batches are judged
        else:
            stop = _run_end(content, batches, start)
        run = batches[start:stop]
        data = records[run[0].position : run[-1].position + run[-1].size]
        # After `begin_inside_batch` the log ends below its start. No pause may show that to a reader.
        if len(data) < content.queued_append_bytes or content.end_offset < content.local_start:
            segment = content.write(data, len(run))
        else:
            segment = yield from writing_in_thread(content, [data])
            content.note_write(data, len(run))
        _count(content, segment, run, epoch_starts, new_from)
        start = stop
    return _result(content, batches[0])


def _fits_active_segment(content: LogContent, batches: list[StampedBatch], size: int) -> bool:
    """Whether batches of `size` bytes are one run without a roll. An empty segment takes any one batch."""
    if len(batches) == 1:
        return not _must_roll(content, size, batches[0])
    config = content.config
    newest = max([batch.largest_timestamp for batch in batches])
    is_full = content.segments.must_roll(config, size, batches[-1].next_offset, newest, content.now_ms)
    return not is_full and size <= config.segment_bytes


def _must_roll(content: LogContent, size: int, last: StampedBatch) -> bool:
    """Whether `size` more bytes, which end with the batch `last`, need a new segment."""
    return content.segments.must_roll(
        content.config, size, last.next_offset, last.largest_timestamp, content.now_ms
    )


def _run_end(content: LogContent, batches: list[StampedBatch], start: int) -> int:
    """The index behind the run that begins with the batch at `start`, which fits the active segment."""
    room = content.config.segment_bytes - content.segments.active.size
    size = batches[start].size
    for index in range(start + 1, len(batches)):
        size += batches[index].size
        if size > room or _must_roll(content, size, batches[index]):
            return index
    return len(batches)


def _count(
    content: LogContent,
    segment: Segment,
    run: list[StampedBatch],
    epoch_starts: Sequence[EpochStart],
    new_from: int,
) -> None:
    """Make written batches a part of the log: of its epochs, its segment and its producers' state."""
    end = content.end_offset
    if run[0].header.base_offset < end:
        offset = run[0].header.base_offset
        violated("an append never repeats an offset", log=content.directory, offset=offset, end=end)
    for batch in run:
        header = batch.header
        if header.partition_leader_epoch > content.epochs.latest:
            content.epochs.assign_copied(header.partition_leader_epoch, end, header.base_offset, epoch_starts)
            content.note_new_epoch()
        end = batch.next_offset
        segment.note(batch.size, end, batch.largest_timestamp)
        if header.producer_id < 0:
            continue
        if end > new_from:
            content.note_producer(header, batch.control, header.base_offset)
            continue
        aborted = note_past_batch(content.producers, header, batch.control, content.producer_expiry)
        if aborted is not None:
            segment.aborted.append(aborted)
    content.end_offset = end
    content.last_written = run[-1].header


def _result(content: LogContent, first: StampedBatch) -> LogAppendInfo:
    return LogAppendInfo(first.header.base_offset, content.end_offset - 1, -1, content.log_start, False)

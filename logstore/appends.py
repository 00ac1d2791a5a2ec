"""The results of appends, and the write of batches in a thread.

A thread writes behind the log end, where no reader looks. The log's owner counts the batches only after the
write has succeeded. Until then the log end, the indexes, the producers' state and the leader epochs are as
before, and other appends are answered with `Busy`, unless they join a `WriteChain`. So each check that
preceded the write, such as that of a producer's sequence number, still holds when the batches are counted.
"""

from collections.abc import Callable, Generator, Sequence
from typing import Final

import msgspec

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from logstore.busy import Busy
from logstore.changes import Change, ChangeKind, Job
from logstore.content import LogContent
from logstore.disk.storage import StorageError, StorageFullError
from logstore.invariants import violated
from logstore.segments.segment import Segment

JOINED_BELOW: Final = 16 * 1024
"""The mean size of batches, in bytes, below which a thread joins them for one write."""


class LogAppendInfo(msgspec.Struct, frozen=True, gc=False):
    """The offsets of an append. An empty append has `last_offset` below `first_offset`."""

    first_offset: int
    last_offset: int
    log_append_time_ms: int
    """The LogAppendTime; -1 if the records keep their CreateTime."""
    log_start_offset: int
    duplicate: bool
    """Whether the log already had the batch at these offsets, so nothing was written."""


class QueuedAppend:
    """An append that the log has accepted, and that takes place in the queue. Do not repeat the append.

    Wait for `busy`, and then ask for the `result`. The records' buffer may be used again only after a result
    without an error: the failure or the deletion of the log ends the wait, but cannot stop the thread.
    """

    def __init__(self, content: LogContent, previous_end: int, size: int) -> None:
        self._content = content
        self.previous_end = previous_end
        """The log end offset just before this append counts."""
        self.is_large = size >= content.large_append_bytes
        """Whether the write takes a thread of its own. Small appends share a trip, so wait for them last."""
        self._outcome: LogAppendInfo | KafkaError | StorageError | None = None
        self.on_appended: Callable[[], None] | None = None
        """Called as soon as the append has ended, if it has added records: before a later append counts."""
        self.busy = Busy()

    def end(self, outcome: LogAppendInfo | StorageError | None) -> None:
        """End an append that is a part of a larger change. None means that the change was dropped."""
        self._outcome = outcome
        try:
            if self.on_appended is not None and isinstance(outcome, LogAppendInfo):
                self.on_appended()
        finally:
            self.busy.end()

    def submit(self, appending: Generator[Job, None, LogAppendInfo], kind: ChangeKind) -> None:
        """Run the append as a change of its own."""
        busy = self._content.changes.submit(self._keeping_outcome(appending), kind, self._ended)
        if busy is None:
            self.busy.end()
        else:
            self.busy = busy

    def _keeping_outcome(self, appending: Generator[Job, None, LogAppendInfo]) -> Change:
        try:
            self._outcome = yield from appending
        except (KafkaError, StorageFullError) as refusal:
            self._outcome = refusal
        except StorageError as failure:
            self._outcome = failure
            if self._content.changes.is_served:
                raise  # the caller may have stopped waiting, so the runner must report the failed disk

    def _ended(self) -> None:
        if self.on_appended is not None and self._content.end_offset > self.previous_end:
            self.on_appended()

    def result(self) -> LogAppendInfo:
        """The result, or the error, that the append would have had without the queue. Ask only once."""
        if not self.busy.is_over:
            violated("a queued append is awaited before its result", log=self._content.directory)
        outcome = self._outcome
        self._outcome = None  # a kept error would keep the records' buffer
        if outcome is None:
            raise StorageError(self._content.directory, self._content.failure or "the log was deleted")
        if isinstance(outcome, LogAppendInfo):
            return outcome
        raise outcome


def queue_append(
    content: LogContent, appending: Generator[Job, None, LogAppendInfo], size: int, kind: ChangeKind
) -> LogAppendInfo | QueuedAppend:
    """Queue an append. In a log that no shell serves, the append has ended when this function returns."""
    content.save_state_if_due()
    queued = QueuedAppend(content, content.end_offset, size)
    queued.submit(appending, kind)
    return queued.result() if queued.busy.is_over else queued


def writing_in_thread(
    content: LogContent, parts: Sequence[Buffer], verify: Callable[[], None] | None = None
) -> Generator[Job, None, Segment]:
    """Write behind the log end, in a thread that first calls `verify`. Raises KafkaError, StorageError.

    The caller then passes each part to `LogContent.note_write`, and counts its batches.
    """
    segment = content.segments.active
    write_at = segment.file.appender()
    position = segment.size
    size = sum(map(len, parts))
    # After each write, the thread must wait for the GIL. That costs more than the copy of small parts.
    are_joined = len(parts) > 1 and size < JOINED_BELOW * len(parts)
    save_entries = content.enter(parts) if content.config.keeps_entries else None

    def verify_and_write() -> None:
        if verify is not None:
            verify()
        end = position
        for part in [b"".join(parts)] if are_joined else parts:
            write_at(end, part)
            end += len(part)
        if save_entries is not None:
            save_entries()

    try:
        yield from content.changes.in_thread(
            verify_and_write, is_small_append=size < content.large_append_bytes
        )
    except (StorageError, KafkaError) as error:
        content.undo_write(error)
        raise
    if segment is not content.segments.active or segment.size != position:
        violated("nothing moves the log end during a write", log=content.directory, position=position)
    return segment

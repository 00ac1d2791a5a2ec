"""Queues a leader's batches behind a running write, so that one trip to a thread serves several.

A *chain* is one change in the log's queue. Its job writes all batches that have joined so far. The change
then counts those batches, and goes on with the batches that have joined meanwhile.

A batch is checked and stamped when it joins, as if the batches before it were in the log already. So only the
write can still fail. Such a failure refuses all uncounted batches, whose offsets would leave a gap.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from kafkawire.aliases import Buffer
from kafkawire.records import BatchHeader
from logstore.appends import LogAppendInfo, QueuedAppend, writing_in_thread
from logstore.changes import Change, ChangeKind, Job
from logstore.config import LOG_APPEND_TIME
from logstore.content import LogContent
from logstore.disk.storage import StorageError, StorageFullError

MAX_JOBS: Final = 16
"""The jobs of one chain. A new leader epoch, for one, begins only between two chains."""
MAX_UNCOUNTED: Final = 512
"""The batches that wait in one chain. A job's batches are counted, and answered, without a pause."""


class _Chained(NamedTuple):
    batch: Buffer
    header: BatchHeader
    add_to_log: Callable[[], LogAppendInfo]
    queued: QueuedAppend


class WriteChain(Iterator[Job]):
    """The accepted batches behind the end of a served log, and the `Change` that writes them."""

    def __init__(self, content: LogContent) -> None:
        self._content = content
        self._uncounted: deque[_Chained] = deque()
        self._uncounted_bytes = 0
        self._last_by_producer: dict[int, BatchHeader] = {}
        self._jobs_left = MAX_JOBS
        self.end_offset = content.end_offset
        """The offset of the next batch that joins."""
        content.save_state_if_due()
        self._jobs = self._writing()
        busy = content.changes.submit(self, ChangeKind.APPEND)
        assert busy is not None, "only a served log queues appends"
        self.busy = busy
        busy.waiters[self._end] = None  # the failure or the deletion of the log drops the change

    def __next__(self) -> Job:
        return next(self._jobs)

    @staticmethod
    def at_end_of(content: LogContent) -> WriteChain | None:
        """The log's chain, unless another change waits behind it."""
        newest = content.changes.newest
        return newest if isinstance(newest, WriteChain) else None

    def admits(self, header: BatchHeader, leader_epoch: int, now_ms: int, *, is_from_client: bool) -> bool:
        """Whether a batch may join. Any other batch waits for the end of the chain, and is judged then."""
        is_awaited = len(self.busy.waiters) > 1  # the first waiter is `_end`
        has_room = self._jobs_left > 0 and len(self._uncounted) < MAX_UNCOUNTED
        if is_awaited or not has_room or leader_epoch != self._content.epochs.latest:
            return False
        previous = self._last_by_producer.get(header.producer_id)
        may_follow = previous is None or _may_follow(previous, header, is_from_client)
        return may_follow and self._fits(header, now_ms)

    def has_batch_of(self, producer_id: int) -> bool:
        """Whether the log's state of a producer lacks a batch of this chain."""
        return producer_id in self._last_by_producer

    def _fits(self, header: BatchHeader, now_ms: int) -> bool:
        """Whether no roll is due. The age of a segment is known only after its first batch is counted."""
        segments = self._content.segments
        config = self._content.config
        size = header.size + self._uncounted_bytes
        end = self.end_offset + header.last_offset_delta + 1
        timestamp = now_ms if config.message_timestamp_type == LOG_APPEND_TIME else header.max_timestamp
        return segments.active.size > 0 and not segments.must_roll(config, size, end, timestamp, now_ms)

    def add(
        self, batch: Buffer, header: BatchHeader, add_to_log: Callable[[], LogAppendInfo]
    ) -> QueuedAppend:
        """Queue a stamped batch. `add_to_log` is called after its write."""
        queued = QueuedAppend(self._content, self.end_offset, len(batch))
        self._uncounted.append(_Chained(batch, header, add_to_log, queued))
        self._uncounted_bytes += len(batch)
        if header.producer_id >= 0:
            self._last_by_producer[header.producer_id] = header
        self.end_offset += header.last_offset_delta + 1
        return queued

    def _writing(self) -> Change:
        while batches := [chained.batch for chained in self._uncounted]:
            self._jobs_left -= 1
            try:
                yield from writing_in_thread(self._content, batches)
            except StorageError as error:
                self._end(error)
                if not isinstance(error, StorageFullError):
                    raise  # the runner reports the failed disk
            else:
                self._count(len(batches))

    def _count(self, written: int) -> None:
        for _ in range(written):
            if not self._uncounted:  # a reader of the batch before has failed the log
                return
            batch, header, add_to_log, queued = self._uncounted.popleft()
            self._uncounted_bytes -= len(batch)
            if self._last_by_producer.get(header.producer_id) is header:
                del self._last_by_producer[header.producer_id]
            self._content.note_write(batch, 1)
            queued.end(add_to_log())

    def _end(self, error: StorageError | None = None) -> None:
        self._jobs_left = 0
        while self._uncounted:
            self._uncounted.popleft().queued.end(error)


def _may_follow(previous: BatchHeader, header: BatchHeader, is_from_client: bool) -> bool:
    """Whether a batch is valid without a look at the state that its producer's previous batch will leave.

    A marker depends on that state, and changes what the next batch may be. A coordinator's batch has no
    sequence to check. A client's batch must be the plain successor.
    """
    if previous.is_control or header.is_control:
        return False
    return not is_from_client or (
        header.producer_epoch == previous.producer_epoch
        and header.base_sequence == previous.last_sequence + 1
        and header.is_transactional == previous.is_transactional
    )

"""Rebuilds producer state during a repair: the corrupt batch may have begun or ended a transaction.

The replay precedes the swap of the segment. After an interruption the log is still corrupt, so the next
repair starts the replay again.
"""

from __future__ import annotations

import math
from functools import partial

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.records import BatchHeader
from logstore.compaction.cleaned_segment import BatchReader
from logstore.content import LogContent
from logstore.disk.files import sync_files
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import (
    control_of,
    load_producers,
    note_past_batch,
    replay_range,
    replay_segment,
)
from logstore.recovery.checkpoint import RECOVERY_CHECKPOINT
from logstore.segments.aborted import AbortedTransaction, AbortedTransactions
from logstore.segments.segment import Segment
from logstore.steps import LogSteps, in_thread


class ProducerRebuild:
    """Replays a log whose offsets in [start, end) are being replaced.

    Call the methods in their order. The log may grow meanwhile. All methods raise StorageError.
    """

    def __init__(self, content: LogContent, start: int, end: int, *, starts_log: bool) -> None:
        """With `starts_log`, the producer state from before `start` is ignored."""
        self._content = content
        self._start = start
        self._end = end
        self._loaded_at, self.states = start, ProducerStates()
        if not starts_log:
            self._loaded_at, self.states = load_producers(content.snapshots, content.segments.all, start)
        self.aborted: list[AbortedTransaction] = []
        """The transactions that the new segment aborts."""
        self._complete: dict[int, bool] = {}
        """Whether each rewritten snapshot is complete, by offset."""

    def replay_earlier(self) -> LogSteps[None]:
        """Replay the batches between the latest snapshot and `start`. Usually there are none."""
        segments = tuple(self._content.segments.all)
        return replay_range(
            self.states, segments, self._loaded_at, self._start, self._content.producer_expiry
        )

    def note(self, header: BatchHeader, batch: Buffer) -> None:
        """Apply a batch of the new segment. Raises KafkaError for an unreadable marker."""
        if header.has_producer:
            control = control_of(batch, 0, header)
            if aborted := note_past_batch(self.states, header, control, self._content.producer_expiry):
                self.aborted.append(aborted)

    def replay_later(self, chunk: int) -> LogSteps[None]:
        """Replay the segments from `end` on, and rewrite their snapshots and transaction indexes."""
        content, states = self._content, self.states
        start, old_end = self._end, content.end_offset
        self._keep_old_gap()
        while later := [segment for segment in content.segments.all if segment.base_offset >= start]:
            for segment in later:
                base_offset = segment.base_offset
                yield from content.snapshots.rewrite(base_offset, states)
                self._complete[base_offset] = not states.incomplete
                if base_offset < old_end and not (yield from _is_intact(segment, chunk)):
                    # The repair of this segment rebuilds the state again.
                    states.note_gap(base_offset, segment.next_offset)
                aborted = yield from self._replay_until_idle(segment)
                self._keep_old_gap()
                if not states.incomplete and list(aborted) != list(segment.aborted):
                    segment.aborted = aborted
                    yield from self._save_aborted(segment)
            start = later[-1].base_offset + 1

    def _replay_until_idle(self, segment: Segment) -> LogSteps[AbortedTransactions]:
        """Replay a segment until no change is queued. A queued roll or snapshot would store the old state."""
        content, states = self._content, self.states
        aborted = yield from replay_segment(
            states, segment, segment.base_offset, math.inf, content.producer_expiry
        )
        while content.changes.busy() is not None:
            start = segment.next_offset
            yield from content.until_idle()
            if start < segment.next_offset:
                later = yield from replay_segment(states, segment, start, math.inf, content.producer_expiry)
                for transaction in later:
                    aborted.append(transaction)
        return aborted

    def _save_aborted(self, segment: Segment) -> LogSteps[None]:
        """Write a segment's transaction index, and sync the index of a closed segment.

        The active segment's index is not synced: a batch could be appended during that wait, and the replay
        would miss the batch. A recovery rebuilds that index anyway.
        """
        files = self._content.segments.files
        paths = segment.aborted.save(files.storage, files.directory, segment.base_offset, durable=False)
        if segment is not self._content.segments.active:
            yield from in_thread(partial(sync_files, files.storage, paths))

    def _keep_old_gap(self) -> None:
        """Keep the log's replay gap if the new state is incomplete too, and so cannot correct the indexes."""
        if self.states.incomplete and (gap := self._content.producers.gap):
            self.states.note_gap(*gap)

    def install(self) -> None:
        """Replace the log's producer state. Call in the last step of `replay_later`."""
        if self._content.config.keeps_recovery_checkpoint:  # it has the old state
            self._content.storage.remove(f"{self._content.directory}/{RECOVERY_CHECKPOINT}")
        self._content.snapshots.keep_rebuilt(self._start, self._complete, self.states.gap)
        self.states.forget_deleted_gap(self._content.segments.first_offset)
        self.states.verifications = self._content.producers.verifications
        self._content.producers = self.states


def _is_intact(segment: Segment, chunk: int) -> LogSteps[bool]:
    """Verify the checksums and offsets of a segment's present batches, since a replay trusts headers."""
    reader, size, after = BatchReader(segment, 0, chunk), segment.size, segment.base_offset
    while reader.position < size:
        try:
            header, _ = yield from reader.next()
        except KafkaError:
            return False
        if header.base_offset < after or header.next_offset > segment.next_offset:
            return False
        after = header.next_offset
        yield None
    return True

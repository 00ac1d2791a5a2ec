"""Derives a log's leader epochs, producers and aborted transactions from the headers of its batches.

A hole hides headers. The result then says so, and bars the log (see `Log.is_barred`).
"""

import contextlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice, takewhile

from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageFullError
from logstore.epochs import EpochCache
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import load_producers, replay_range
from logstore.producers.snapshots import SnapshotFiles
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.damage import Damage
from logstore.segments.scan import scan_headers
from logstore.segments.segment import Segment
from logstore.segments.walk import Batch, Found, LogFacts, Source, walk, walk_here, walk_near
from logstore.steps import LogStep, LogSteps

_CHUNK = 256 * 1024


def is_refuted(
    epochs: EpochCache, known_to: int, loaded: Sequence[Segment], others: Sequence[Segment]
) -> bool:
    """Whether a synced batch contradicts an epoch checkpoint that has no checksum. Raises StorageError.

    Epochs never fall, so in the `loaded` segments the batches at their borders stand for all.
    """
    borders = [offset for _, start in epochs.entries for offset in (start - 1, start)]
    for segment in (*loaded, *others):
        with contextlib.suppress(KafkaError):  # damage refutes nothing
            batches = scan_headers(segment.file, 0, segment.file.size())
            if segment in loaded:
                here = [border for border in borders if segment.base_offset <= border < segment.next_offset]
                batches = chain.from_iterable(
                    islice(segment.scan(segment.locate(border)), 1) for border in here
                )
            for _, header in batches:
                is_synced = segment.base_offset <= header.base_offset < known_to
                if is_synced and epochs.contradict(header.base_offset, header.partition_leader_epoch):
                    return True
    return False


def is_outdated(facts: LogFacts, end: int, loaded: Sequence[Segment], others: Sequence[Segment]) -> bool:
    """Whether the epoch checkpoint is older than the batches below the synced offset `end`.

    Two logs with the same epoch at one offset are equal up to that offset. So a whole checkpoint that has the
    epoch of the last batch has all earlier epochs too. A single batch without an entry refutes nothing, since
    its epoch may be flipped. Raises StorageError.
    """
    epochs = facts.epochs

    def disagrees(batch: Batch) -> bool:
        is_unknown = not epochs.entries and batch.end > facts.start_offset
        return is_unknown or epochs.contradict(batch.end - 1, batch.header.partition_leader_epoch)

    last_first = _last_batches(facts._replace(epochs=EpochCache()), end, loaded, others)
    last = next(last_first, None)
    if last is None or not disagrees(last):
        return False
    return last.has_entry or not epochs.entries or any(map(disagrees, islice(last_first, 1)))


def _last_batches(
    facts: LogFacts, end: int, loaded: Sequence[Segment], others: Sequence[Segment]
) -> Iterator[Batch]:
    """Up to two batches of each segment, backwards from `end`."""
    for segment in reversed((*loaded, *others)):
        if segment.base_offset >= end:
            continue
        if segment in others:
            findings = walk_near(segment, facts, end)
        else:
            findings = walk_here(segment, facts, start=min(end, segment.next_offset) - 1, headers_only=True)
        synced = takewhile(lambda found: found.start < end, findings)
        yield from reversed(deque((found for found in synced if isinstance(found, Batch)), maxlen=2))


class EpochsOfBatches:
    """Extends `epochs` by the findings of a walk, which begins at `offset`.

    An epoch may begin in a gap or in a hole, where only the checkpoint, `facts.epochs`, knows its start.
    """

    def __init__(self, epochs: EpochCache, facts: LogFacts, offset: int) -> None:
        self.epochs = epochs
        self._facts = facts
        self._end = offset
        self._follows_hole = False

    def is_unexplained(self, offset: int, epoch: int) -> bool:
        """Whether a batch begins an epoch that the checkpoint lacks."""
        return epoch > self.epochs.latest and self._facts.epochs.epoch_at(offset) != epoch

    def note(self, found: Found) -> None:
        """Take the next finding."""
        if isinstance(found, Damage):
            self._take_known(min(found.end, self._facts.known_to))
            self._follows_hole = found.end > self._facts.start_offset
        else:
            epoch = found.header.partition_leader_epoch
            if epoch > self.epochs.latest and not self.is_unexplained(found.start, epoch):
                self._take_known(found.start + 1)
            if epoch > self.epochs.latest:
                self.epochs.assign(epoch, self._end)
                self.epochs.is_guessed |= self._follows_hole
            self._follows_hole = False
        self._end = found.end

    def _take_known(self, end: int) -> None:
        known = self._facts.epochs
        for epoch, start in known.starts_within(self._end, end, len(known.entries)):
            if epoch > self.epochs.latest:
                self.epochs.assign(epoch, start)

    def read(self, segments: Iterable[Segment]) -> LogSteps[None]:
        """Take all findings in these segments. Raises StorageError."""
        for segment in segments:
            for found in walk(segment, self._facts, Source.CACHE, chunk=_CHUNK, headers_only=True):
                if not isinstance(found, tuple):
                    yield found
                    continue
                self.note(found)
                if isinstance(found, Damage):
                    segment.file.report_damage()
                yield None


class ProducerReplay:
    """Replays segments, and adds what their transaction indexes and their snapshots lack.

    `until_idle` waits for the log's queued changes, which may be writing the same files.
    """

    def __init__(
        self,
        snapshots: SnapshotFiles,
        facts: LogFacts,
        expiry: ProducerExpiry,
        until_idle: Callable[[], Iterable[LogStep]] = tuple,
    ) -> None:
        self._snapshots = snapshots
        self._facts = facts
        self._expiry = expiry
        self.until_idle = until_idle
        self.states = ProducerStates()
        self._offset = 0

    def derive(self, segments: Sequence[Segment], end: int) -> LogSteps[ProducerStates]:
        """The state at `end`. It is incomplete too while a transaction index is lost. Raises StorageError."""
        while lost := [
            segment for segment in segments if segment.aborted.is_lost and segment.base_offset < end
        ]:
            yield from self._load(segments, lost[0].base_offset)
            if not (yield from self.go_on(segments, end)).incomplete or lost[0].aborted.is_lost:
                return self.states
        yield from self._load(segments, end)
        return (yield from self.go_on(segments, end))

    def _load(self, segments: Sequence[Segment], offset: int) -> LogSteps[None]:
        load = partial(load_producers, self._snapshots, segments, offset)
        self._offset, self.states = (yield from segments[0].at_hand(load)) if segments else load()

    def go_on(self, segments: Sequence[Segment], end: int) -> LogSteps[ProducerStates]:
        """Replay from the end of the last call to `end`. Raises StorageError."""
        start = self._offset
        self._offset = end
        for segment in segments:
            if self.states.incomplete or segment.next_offset <= start or segment.base_offset >= end:
                continue
            if segment.base_offset > start:
                with contextlib.suppress(StorageFullError):  # the next replay then begins earlier
                    self._snapshots.save(segment.base_offset, self.states)
            found: list[AbortedTransaction] = []
            yield from replay_range(
                states=self.states,
                segments=(segment,),
                facts=self._facts,
                start=start,
                end=end,
                expiry=self._expiry,
                on_abort=found.append,
            )
            is_rebuilt = (
                segment.aborted.is_lost and start <= segment.base_offset and not self.states.incomplete
            )
            segment.aborted.is_lost &= not is_rebuilt
            if [transaction for transaction in found if segment.aborted.include(transaction)] or is_rebuilt:
                yield from self._save_aborted(segment)
        return self.states

    def _save_aborted(self, segment: Segment) -> LogSteps[None]:
        yield from self.until_idle()
        with contextlib.suppress(StorageFullError):  # the next start then rebuilds the index again
            segment.save_aborted()

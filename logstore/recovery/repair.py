"""Repairs a corrupt segment from other replicas.

The batches before the damage are copied locally. Each further batch comes from any replica that has the batch
intact. The new segment is swapped in like a compacted segment.

A compacted log takes all batches from one source. The segments before the damage are replaced too. The source
may have dropped tombstones, and our older segments would bring the deleted keys back. Later compacted
segments are also replaced, since the source may have records whose tombstones or markers we have dropped.

For example, our first segment has a=1, and our corrupt second segment has the tombstone of `a`. The source
has dropped both. If only the second segment were replaced, our log would say a=1 for ever.
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from operator import attrgetter

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, check_crc, headers, placeholder_at
from logstore.checkpoints import write_epochs_if_room
from logstore.compaction.cleaned_segment import BatchReader, CleanedSegment
from logstore.content import LogContent
from logstore.epochs import NO_EPOCH, EpochCache
from logstore.recovery.integrity import Integrity
from logstore.recovery.producer_rebuild import ProducerRebuild
from logstore.rolling import roll
from logstore.segments.aborted import AbortedTransaction
from logstore.segments.scan import MAX_SPAN
from logstore.segments.segment import Segment
from logstore.steps import LogSteps, guarded

_BASE_OFFSET = attrgetter("base_offset")


class RepairAborted(Exception):  # noqa: N818 - not a new error
    """The repair is impossible now, or the log was truncated, shortened by retention or closed meanwhile."""


class RepairTooLarge(RepairAborted):
    """The range to repair does not fit into one segment, so the log needs a new copy."""


class Repair:
    """A running repair (see `repairing`). It needs the batches from `next_offset` to before `up_to`."""

    def __init__(
        self,
        content: LogContent,
        integrity: Integrity,
        old: list[Segment],
        cleaned: CleanedSegment,
        chunk: int,
        compacted: bool,
    ) -> None:
        self._content = content
        self._integrity = integrity
        self._old = old
        self._cleaned = cleaned
        self._chunk = chunk
        self._compacted = compacted
        self._truncations = content.truncations
        self._end = old[0].base_offset
        """The end offset of the new segment so far."""
        self._aborted: list[AbortedTransaction] = []
        self._forgotten = EpochCache()
        """The epochs before the log's first known epoch, which were lost with their checkpoint."""
        self.next_offset = self._end
        self.up_to = old[-1].next_offset
        self._log_start = content.local_start
        self._starts_log = compacted or self._log_start > self._end
        """Whether the new segment starts without producer state.

        The markers of earlier transactions may be missing: compacted in the source, or below the log start.
        """
        self._rebuild: ProducerRebuild | None = None
        if content.producers.incomplete:
            self._rebuild = ProducerRebuild(content, self._end, self.up_to, starts_log=self._starts_log)
        self._first_needed = old[0]
        """The repair is given up if retention deletes this segment."""

    @property
    def may_change_source(self) -> bool:
        """Whether the batches may come from several replicas. Each replica compacts its log by itself."""
        return not self._compacted

    def check(self) -> None:
        """Raise RepairAborted if the log has changed since the repair started."""
        content = self._content
        if (
            content.failure is not None
            or content.truncations != self._truncations
            or content.segments.has_deleted(self._first_needed)
        ):
            raise RepairAborted("the log has changed")

    def copy(self) -> LogSteps[None]:
        """Copy the valid batches before the damage, unless the log is compacted.

        Raises RepairAborted, StorageError.
        """
        if self._rebuild is not None:
            self._first_needed = self._content.segments.all[0]
            yield from guarded(self._rebuild.replay_earlier(), self.check)
            self._first_needed = self._old[0]
        if not self._compacted:
            yield from self._copy_from(self._old[0])
            for transaction in self._old[0].aborted:
                if transaction.last_offset < self._end:
                    self._aborted.append(transaction)
        self.next_offset = max(self._end, self._log_start)

    def _copy_from(self, segment: Segment) -> LogSteps[None]:
        first_damaged = self._integrity.damaged.get(segment.base_offset, segment.base_offset)
        reader = BatchReader(segment, 0, self._chunk)
        while self._end < first_damaged and not reader.at_end:
            try:
                header, data = yield from reader.next()
            except KafkaError:
                break
            self.check()
            fits = self._integrity.fits(header, segment, reader.position - header.size)
            fits = fits and header.base_offset >= self._end
            if not fits or header.next_offset > first_damaged:
                break
            if header.next_offset <= self._log_start:
                yield None
                self.check()
                continue
            yield from self._write(header, data)
            self._end = header.next_offset

    def _write(self, header: BatchHeader, batch: bytes) -> LogSteps[None]:
        if self._rebuild is not None:
            self._rebuild.note(header, batch)
        if not self._cleaned.has_room(len(batch) + BATCH_OVERHEAD):  # a placeholder may follow
            raise RepairTooLarge("the range to repair has too many bytes for one segment")
        yield from self._cleaned.add(batch)
        yield None
        self.check()

    def add(
        self, records: Buffer, next_offset: int, aborted: Iterable[AbortedTransaction] = ()
    ) -> LogSteps[None]:
        """Append another replica's batches up to the given `next_offset`, with their aborted transactions.

        Raises KafkaError(CORRUPT_MESSAGE) if they are corrupt too, and then changes nothing. Raises
        RepairAborted, StorageError.
        """
        batches, aborted = self._verified(records, next_offset), list(aborted)
        self._check_aborted(aborted)
        for position, header in batches:
            is_epoch_unknown = self._content.epochs.epoch_at(header.last_offset) == NO_EPOCH
            if is_epoch_unknown and header.partition_leader_epoch > NO_EPOCH:
                self._forgotten.assign(header.partition_leader_epoch, self._end)
            self._end = header.next_offset
            try:
                yield from self._write(header, bytes(records[position : position + header.size]))
            except KafkaError as error:
                raise RepairAborted(f"the marker at offset {header.base_offset} is unreadable") from error
        self._aborted += aborted
        self.next_offset = max(self.next_offset, next_offset)

    def _verified(self, records: Buffer, next_offset: int) -> list[tuple[int, BatchHeader]]:
        batches, end, reached = list(headers(records)), self._end, self.next_offset
        for position, header in batches:
            is_in_order = header.base_offset >= end and header.last_offset_delta >= 0
            is_wanted = reached < header.next_offset <= min(next_offset, self.up_to)
            fits = is_in_order and is_wanted and self._integrity.has_known_epoch(header)
            if not fits or not check_crc(records, position, header):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"no valid batch at {reached}")
            end = reached = header.next_offset
        is_short = sum(header.size for _, header in batches) < len(records)
        if is_short or next_offset <= self.next_offset:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"nothing at {reached}")
        return batches

    def _check_aborted(self, transactions: Iterable[AbortedTransaction]) -> None:
        before = self._aborted[-1].last_offset if self._aborted else self._old[0].base_offset - 1
        for transaction in transactions:
            is_marker_in_order = before < transaction.last_offset < self.up_to
            begins_before_marker = transaction.first_offset < transaction.last_offset
            if not (is_marker_in_order and begins_before_marker):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{transaction} follows {before}")
            before = transaction.last_offset

    def finish(self) -> LogSteps[None]:
        """Swap the new segment in. Raises RepairAborted, StorageError, FileNotFoundError."""
        if self._end < self.up_to:
            # Leave no gap between segments, which recovery would treat as lost writes.
            epoch = max(0, self._content.epochs.epoch_at(self.up_to - 1))
            yield from self._cleaned.add(placeholder_at(self.up_to - 1, epoch))
            self.check()
        rebuild = self._rebuild
        aborted = self._aborted  # as the other replicas have reported them
        if rebuild is not None and not rebuild.states.incomplete:
            aborted = rebuild.aborted
        for transaction in aborted:
            self._cleaned.note_aborted(transaction)
        if self._compacted:
            self._content.note_purge(self.up_to)  # the source may have purged anything in the range
        yield from self._cleaned.finish()
        self.check()
        clear_snapshot = None
        if self._starts_log:
            clear_snapshot = yield from self._content.snapshots.stage_empty(self._old[0].base_offset)
        yield from self._content.until_idle()
        self.check()
        if rebuild is not None:
            yield from guarded(rebuild.replay_later(self._chunk), self.check)
            rebuild.install()
        if clear_snapshot is not None:  # in one step with the rebuilt state and the segment
            clear_snapshot()
        self._restore_forgotten_epochs()
        self._content.swap(self._old)
        self._content.erased_to = 0
        self._integrity.forget(self._old)
        if self._compacted:
            self._content.purges.count += 1
            self._content.cleaned_to = min(self._content.cleaned_to, self._old[0].base_offset)
        yield from self._content.sync_names()

    def _restore_forgotten_epochs(self) -> None:
        """The checkpoint is written before the swap, since a start does not look for earlier epochs."""
        content = self._content
        if earlier := self._forgotten.entries:
            content.replace_epochs(EpochCache([*earlier, *content.epochs.entries]))
            entries, with_checksum = content.epochs.entries, content.config.checksums_epochs
            write_epochs_if_room(content.storage, content.directory, entries, with_checksum, durable=False)


def prepare_repair(content: LogContent, integrity: Integrity) -> LogSteps[None]:
    """Wait for the roll without which `repairing` would give up. Raises StorageError."""
    while integrity.damaged and _needs_roll(content, min(integrity.damaged)):
        busy = roll(content)
        if busy is None:
            return
        yield busy


def _needs_roll(content: LogContent, base_offset: int) -> bool:
    """Whether the segments to replace include the active segment. Only closed segments can be replaced."""
    active = content.segments.active.base_offset
    has_purges_in_active = active < content.purged_to <= content.end_offset
    return base_offset == active or has_purges_in_active


@contextlib.contextmanager
def repairing(content: LogContent, integrity: Integrity, high_watermark: int, chunk: int) -> Iterator[Repair]:
    """Start repairing the first corrupt segment. An unfinished repair is discarded on exit.

    Only committed records can be repaired. Raises RepairAborted, StorageError, FileNotFoundError.
    """
    content.check_usable()
    segments = content.segments
    base_offset, offset = min(integrity.damaged.items(), default=(-1, -1))
    found = [number for number, segment in enumerate(segments.all) if segment.base_offset == base_offset]
    if not found or offset >= segments.all[found[0]].next_offset:
        integrity.damaged.pop(base_offset, None)
        raise RepairAborted("the corrupt segment no longer exists")
    if content.rewriting:
        raise RepairAborted("the log is being compacted")
    if content.purged_to > content.end_offset:
        raise RepairAborted("the log is still being copied")
    (number,) = found
    if _needs_roll(content, base_offset) and roll(content) is not None:
        raise RepairAborted("the active segment is not closed yet")
    compacted = content.is_compacted
    old = _replaced(content, number) if compacted else [segments.all[number]]
    if old[-1].next_offset > high_watermark:
        raise RepairAborted("the range to repair is not fully committed yet")
    if old[-1].next_offset - old[0].base_offset > MAX_SPAN:
        raise RepairTooLarge("the range to repair has too many offsets for one segment")
    with content.cleaned_segment(old[0].base_offset, chunk) as cleaned:
        yield Repair(content, integrity, old, cleaned, chunk, compacted)


def _replaced(content: LogContent, number: int) -> list[Segment]:
    """The segments to replace if segment `number` of a compacted log is corrupt."""
    closed = content.segments.all[:-1]
    return closed[: max(number + 1, bisect_left(closed, content.compacted_to, key=_BASE_OFFSET))]

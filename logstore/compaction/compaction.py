"""Compacts one log: keeps the last record of each key, with unchanged offsets.

1. Collect the newest offset of each key in the dirty range, as far as memory allows.
2. Copy all segments up to that point, without the replaced records. Closed segments do not change, so this
   may take long.
3. Swap the new segments in atomically.

Each segment and each leader epoch keeps its last batch, if need be without records. So the batches show a
missing segment, and every replica finds the same epoch starts in them.

If retention deletes segments meanwhile, the cleaning continues with the rest. Source: Kafka's `LogCleaner`.
"""

import contextlib
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from kafkawire.batches.unpacking import give_back
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.key_map import KeyMap
from kafkawire.records import BatchHeader
from kafkawire.steps import take_while
from logstore.changes import ChangeKind
from logstore.compaction.batch_cleaning import BatchCleaner, KeepReason
from logstore.compaction.cleanable import CleanableRange, find_cleanable, groups
from logstore.compaction.cleaned_segment import BatchReader
from logstore.compaction.cleaned_transactions import CleanedTransactions
from logstore.compaction.last_batches import LastBatches
from logstore.content import LogContent
from logstore.disk.storage import DirectoryNames, StorageFullError
from logstore.invariants import violated
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.replay import load_producers, replay_range
from logstore.rolling import roll
from logstore.segments.scan import control_of
from logstore.segments.segment import Segment
from logstore.segments.stored_records import walk_records
from logstore.steps import LogSteps, in_thread

DEFAULT_CHUNK = 512 * 1024
_FREED_AT_ONCE = 4 * 1024 * 1024
_NO_LIMIT = 2**63 - 1


class CleaningAborted(Exception):  # noqa: N818 - nothing is wrong
    """The log was repaired, truncated or closed during the cleaning, whose output is discarded."""


class _MissedCleaning(NamedTuple):
    """Another replica's cleaning up to `end`. `epoch` is the leader epoch before that offset."""

    end: int
    known_since_ms: int
    epoch: int


_NONE_MISSED = _MissedCleaning(0, 0, 0)


class _CopiedCleaning(NamedTuple):
    """All records so far come from logs that were clean up to `end`. A truncation may have changed that."""

    end: int
    truncations: int


class Compaction:
    """Measures and cleans a log. Offsets below `cleaned_to` are clean."""

    def __init__(self, content: LogContent) -> None:
        self._content = content
        self._missed = _NONE_MISSED
        self.copied: _CopiedCleaning | None = None
        """Set while this log copies the compacted range of its leader."""
        self.undecodable: int | None = None
        """The offset of the first batch that the last cleaning kept because it cannot be decoded."""

    @property
    def cleaned_to(self) -> int:
        """The offset up to which the log is clean. May be set from a checkpoint after opening."""
        return self._content.cleaned_to

    @cleaned_to.setter
    def cleaned_to(self, offset: int) -> None:
        self._content.cleaned_to = offset

    @property
    def purged_to(self) -> int:
        """The offset below which tombstones and transaction markers may be missing."""
        return self._content.purged_to

    @property
    def compacted_to(self) -> int:
        """The offset below which compaction has removed records: here, or in the log that was copied."""
        return self._content.compacted_to

    @property
    def purges(self) -> int:
        """A number that changes whenever tombstones or markers vanish from the open log."""
        return self._content.purges.count

    def adopt_purges(self, purged_to: int) -> None:
        """Raise `purged_to` durably, before batches of a log with such purges are appended.

        Raises StorageError.
        """
        content = self._content
        if purged_to > content.purged_to:
            content.check_usable()
            content.note_purge(purged_to)
            names = DirectoryNames(content.storage, content.directory)
            content.changes.submit(iter([names]), ChangeKind.BARRIER)

    def note_source(self, cleaned_to: int) -> None:
        """Note the leader's `cleaned_to`, or 0, before its records are appended.

        A log that copies the whole compacted range has nothing to erase, and must not refuse its readers as
        `is_behind`. The lowest value counts, since the first records may have left before a later cleaning.
        """
        content = self._content
        copied = self.copied
        if not content.segments.size:
            copied = _CopiedCleaning(cleaned_to, content.truncations)
        elif copied is not None:
            copied = copied._replace(end=min(cleaned_to, copied.end))
        self.copied = copied if copied is not None and copied.end > content.end_offset else None

    def adopt_cleaning(self) -> bool:
        """Raise `cleaned_to` if the copy of the compacted range is complete. Returns whether it has."""
        content = self._content
        copied = self.copied
        if copied is None or content.end_offset < copied.end:
            return False
        self.copied = None
        if copied.truncations != content.truncations or content.config.compacts:
            return False
        content.cleaned_to = max(copied.end, content.cleaned_to)
        return True

    def last_cleaning(self) -> tuple[int, int] | None:
        """`cleaned_to` and the epoch before it, if compaction is off and the log has compacted segments."""
        content = self._content
        was_cleaned = content.purges.end is not None and content.cleaned_to > content.local_start
        if content.config.compacts or not was_cleaned:
            return None
        return content.cleaned_to, content.epochs.epoch_at(content.cleaned_to - 1)

    def catch_up_to(self, end: int, epoch: int) -> None:
        """Plan to repeat another replica's `last_cleaning`, whenever this log has the same history.

        This is the only cleaning of a log whose compaction is off. It removes only what the other replica has
        removed: records from `end` on stay, and replace no earlier record. Tombstones and markers stay too.
        """
        if not (self.is_behind and end <= self._missed.end):
            self._missed = _MissedCleaning(end, self._content.now_ms, epoch)

    def check_not_erased(self, offset: int) -> None:
        """Raise the retriable KAFKA_STORAGE_ERROR if a missed cleaning reaches beyond `offset`."""
        if offset < self._missed.end and self.is_behind:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "the replica must repeat a compaction first")

    @property
    def is_behind(self) -> bool:
        """Whether the cleaning of `catch_up_to` is still to do. A log that has offloaded is never cleaned."""
        content = self._content
        missed = self._missed
        if missed.end <= max(content.cleaned_to, content.local_start):
            return False
        has_records = missed.end <= content.end_offset
        is_same_history = has_records and content.epochs.epoch_at(missed.end - 1) == missed.epoch
        return is_same_history and not (content.config.compacts or content.has_remote_head)

    def close_quiet_segment(self, now_ms: int) -> None:
        """Begin a roll if the log has had no write for `max.compaction.lag.ms`. Raises StorageError.

        Otherwise only a later write closes the active segment, as in Kafka. A last tombstone would then never
        remove its key's values. A log that is busy, or has no room, is left for the next call.
        A log that `is_behind` rolls if the missed cleaning reaches into its active segment.
        """
        content = self._content
        lag_ms = self._content.config.max_compaction_lag_ms
        must_catch_up = self.is_behind and content.segments.active.base_offset < self._missed.end
        if lag_ms >= now_ms and not must_catch_up:  # no limit
            return
        content.now_ms = now_ms  # dates a follower's next writes, which bring no time of their own
        if must_catch_up or content.segments.active.is_quiet(lag_ms, now_ms):
            with contextlib.suppress(StorageFullError):
                roll(content)

    def was_due_before(self, time_ms: int) -> bool:
        """Whether a segment is dirty that had been complete for twice `max.compaction.lag.ms` by then.

        A missed cleaning is due as soon as it is known.
        """
        if self.is_behind:
            return self._missed.known_since_ms < time_ms
        content = self._content
        allowed_ms = 2 * self._content.config.max_compaction_lag_ms
        if allowed_ms >= time_ms or not content.config.compacts:
            return False
        first_dirty = content.segments.all[content.segments.holding(content.cleaned_to)]
        return first_dirty.next_offset > content.cleaned_to and first_dirty.is_quiet(allowed_ms, time_ms)

    def cleanable(self, stable_offset: int, now_ms: int) -> CleanableRange:
        """The cleanable range below `stable_offset`, the last stable offset.

        Raises StorageError, KafkaError.
        """
        content = self._content
        first = content.cleaned_to
        if not content.local_start <= first <= content.end_offset:
            first = content.local_start
        if content.producers.incomplete:
            stable_offset = min(stable_offset, first)
        segments = content.segments
        config = content.config
        if self.is_behind:
            last = segments.all[segments.holding(self._missed.end - 1)]
            stable_offset = min(stable_offset, last.next_offset)
            config = replace(config, min_compaction_lag_ms=0)
        found = find_cleanable(segments.all, config, first_dirty=first, up_to=stable_offset, now_ms=now_ms)
        return found._replace(overdue=True) if self.is_behind else found

    def clean(
        self,
        stable_offset: int,
        now_ms: int,
        *,
        memory: int,
        chunk: int = DEFAULT_CHUNK,
        purge_below: int = _NO_LIMIT,
        secret: bytes = b"",
    ) -> LogSteps[None]:
        """Clean the dirty and synced range in steps (see `logstore.steps`).

        `memory` bounds the key map in bytes; if it fills up, the rest stays dirty. Expired tombstones and
        markers are purged only below `purge_below`. Raises CleaningAborted, KafkaError for a corrupt batch,
        or StorageError. The log is then unchanged or failed. The key map mixes `secret` into its hashes.
        """
        content = self._content
        content.check_usable()
        if content.rewriting:
            raise CleaningAborted
        # An unsynced record must not replace an older record: a power loss could lose both.
        cleanable = self.cleanable(min(stable_offset, content.durability.recovery_point), now_ms)
        if not cleanable.dirty:
            return
        if cleanable.end > stable_offset or cleanable.end > content.durability.recovery_point:
            violated(
                "compaction uses only stable and synced records",
                log=content.directory,
                end=cleanable.end,
                stable_offset=stable_offset,
                recovery_point=content.durability.recovery_point,
            )
        keep_from = _NO_LIMIT
        if self.is_behind:
            keep_from = self._missed.end
            purge_below = 0
        cleaning = _Cleaning(content, cleanable, now_ms, chunk, purge_below, keep_from)
        with contextlib.closing(cleaning.steps(memory, secret)) as steps:
            for step in steps:
                yield step
                cleaning.check()
        self.undecodable = cleaning.undecodable


def _free(keys: KeyMap) -> LogSteps[None]:
    if len(keys.memory) > _FREED_AT_ONCE:
        yield from in_thread(partial(give_back, keys.memory))


class _Cleaning:
    """One run over a log. Records from `keep_from` on are copied as they are, and replace nothing."""

    def __init__(
        self,
        content: LogContent,
        cleanable: CleanableRange,
        now_ms: int,
        chunk: int,
        purge_below: int,
        keep_from: int,
    ) -> None:
        self._content = content
        self._cleanable = cleanable
        self._now_ms = now_ms
        self._chunk = chunk
        self._purge_below = purge_below
        self._keep_from = keep_from
        self._truncations = content.truncations
        self._replacements = content.replacements
        self._last_batches = LastBatches()
        self._malformed: set[int] = set()
        """The offsets of batches that fail to decode after their first records."""
        self.undecodable: int | None = None

    def check(self) -> None:
        """Raise CleaningAborted if anything but retention has changed the log's existing data."""
        content = self._content
        was_truncated = content.truncations != self._truncations
        was_repaired = content.replacements != self._replacements
        if content.failure is not None or was_truncated or was_repaired:
            raise CleaningAborted

    def steps(self, memory: int, secret: bytes) -> LogSteps[None]:
        content = self._content
        yield from self._find_last_batches()
        keys = yield from self._collect_decodable(memory, secret)
        keys.end = min(keys.end, self._keep_from)
        cleaner = self._cleaner(keys, 0)
        waiting = self._groups(keys)
        while waiting:
            group = waiting.pop(0)
            if (yield from self._until_deleted(group[0], self._clean_group(group, cleaner))) is None:
                # Retention has deleted the group's first segments and all earlier segments.
                cleaner = self._cleaner(keys, content.segments.first_offset)
                waiting = self._groups(keys)
            else:
                yield from content.sync_names()
        yield from _free(keys)
        content.cleaned_to = keys.end
        self.undecodable = cleaner.undecodable

    def _groups(self, keys: KeyMap) -> list[list[Segment]]:
        segments = self._content.segments.all
        return groups(
            [segment for segment in segments if segment.base_offset < keys.end], self._content.config
        )

    def _cleaner(self, keys: KeyMap, start: int) -> BatchCleaner:
        retention_ms = self._content.config.delete_retention_ms
        return BatchCleaner(keys, self._transactions(start), self._now_ms, retention_ms, self._purge_below)

    def _until_deleted(self, segment: Segment, steps: LogSteps[object]) -> LogSteps[bool | None]:
        """Take steps that read from `segment` on, and return their result as a bool.

        Returns None instead once retention has deleted the segment, whose file may then be closed.
        """
        done = yield from take_while(steps, lambda: not self._content.segments.has_deleted(segment))
        return None if done is None else bool(done.result)

    def _transactions(self, start: int) -> CleanedTransactions:
        """The aborted transactions between `start` and the end of the dirty range."""
        return CleanedTransactions(
            aborted
            for segment in self._content.segments.all
            for aborted in segment.aborted
            if aborted.last_offset >= start and aborted.first_offset < self._cleanable.end
        )

    def _find_last_batches(self) -> LogSteps[None]:
        """Restore the producer state at the end of the dirty range. Usually a snapshot lies there."""
        content = self._content
        end = self._cleanable.end
        while True:
            start, states = yield from content.segments.files.loads.in_steps(
                lambda: load_producers(content.snapshots, content.segments.all, end)
            )
            segments = tuple(content.segments.all)
            never = ProducerExpiry(self._now_ms, expiration_ms=2**63)  # the log's present state decides below
            replay = replay_range(states, segments, content.facts, start, end, never)
            if (yield from self._until_deleted(segments[0], replay)) is not None:
                break
        self._last_batches = LastBatches(
            state for state in states if content.producers.get(state.producer_id) is not None
        )

    # Collecting keys.

    def _collect_decodable(self, memory: int, secret: bytes) -> LogSteps[KeyMap]:
        """Collect the keys of all batches that can be decoded.

        A batch may turn out to be malformed after its first keys are in the map. Consumers cannot read that
        batch, so its records must not replace older records. The collection then starts again without it.
        """
        start = self._cleanable.first_offset
        stop = min(self._cleanable.end, self._keep_from)
        while True:
            keys = KeyMap(memory, start, stop, secret)
            known = len(self._malformed)
            while keys.allocate():
                yield None
            yield from self._collect(keys)
            if len(self._malformed) == known:
                return keys
            yield from _free(keys)

    def _collect(self, keys: KeyMap) -> LogSteps[None]:
        first = self._cleanable.first_offset
        end = self._cleanable.end
        transactions = self._transactions(first)
        for segment in tuple(self._content.segments.all):
            if segment.next_offset <= first or segment.base_offset >= end:
                continue
            fits = yield from self._until_deleted(segment, self._collect_segment(keys, segment, transactions))
            if fits is None:
                transactions = self._transactions(max(first, segment.next_offset))
            elif not fits:
                return
            keys.end = max(keys.end, segment.next_offset)

    def _collect_segment(
        self, keys: KeyMap, segment: Segment, transactions: CleanedTransactions
    ) -> LogSteps[bool]:
        """Collect a segment's keys; return False when the key map is full."""
        content = self._content
        start = max(self._cleanable.first_offset, content.local_start)
        reader = BatchReader(segment, content.facts, self._chunk, start)
        content.segments.keep_warm(segment)
        while not reader.at_end:
            header, data = yield from reader.next()
            if header.is_control:
                transactions.pass_marker(header, control_of(data, 0, header))
                self._last_batches.pass_marker(header)
            else:
                is_aborted = transactions.pass_data(header)
                if not is_aborted and not (yield from self._collect_batch(keys, header, data)):
                    return False
            keys.end = max(keys.end, header.next_offset)
            yield None
        return True

    def _collect_batch(self, keys: KeyMap, header: BatchHeader, data: bytes) -> LogSteps[bool]:
        """Collect a batch's keys; return False when the key map is full."""
        if header.base_offset in self._malformed:
            return True
        end = keys.end
        try:
            yield from walk_records(header, data, partial(keys.collect, header.base_offset))
        except KafkaError:
            if keys.end != end:
                self._malformed.add(header.base_offset)
        return not keys.is_full

    # Copying the surviving records.

    def _clean_group(self, group: list[Segment], cleaner: BatchCleaner) -> LogSteps[bool]:
        content = self._content
        if content.rewriting:
            raise CleaningAborted  # a repair has begun since the last group
        with content.cleaned_segment(group[0].base_offset, self._chunk) as cleaned:
            yield from self._close_emptied_transactions(group[0].base_offset, cleaner.transactions)
            for segment in group:
                reader = BatchReader(segment, content.facts, self._chunk)
                while not reader.at_end:
                    header, data = yield from reader.next()
                    keep_reason = KeepReason.NONE
                    if self._last_batches.holds(header):
                        keep_reason = KeepReason.PRODUCER
                    elif (segment is group[-1] and reader.at_end) or self._ends_epoch(header):
                        keep_reason = KeepReason.END
                    left = yield from cleaner.clean(header, data, keep_reason)
                    if header.base_offset >= self._keep_from:
                        yield from cleaned.add(data)
                    elif left.data is not None:
                        yield from cleaned.add(left.data)
                    if left.aborted is not None:
                        cleaned.aborted.append(left.aborted)
                    yield None
            purged_to = cleaner.take_purged()
            content.note_purge(purged_to)
            yield from cleaned.finish()  # also syncs the name that `note_purge` has changed
            yield from content.until_idle()
            content.swap(group)
            if purged_to > 0:
                content.purges.count += 1
            self._replacements = content.replacements
        return True

    def _ends_epoch(self, header: BatchHeader) -> bool:
        return self._content.epochs.epoch_at(header.next_offset) > header.partition_leader_epoch

    def _close_emptied_transactions(
        self, base_offset: int, transactions: CleanedTransactions
    ) -> LogSteps[None]:
        """Remove the open transactions without earlier batches from the snapshot at `base_offset`.

        Suppose that a transaction has its batches at offset 90 and its marker at 110, so the snapshot at 100
        lists the transaction as open. One cleaning removes the batches, and a later cleaning drops the
        marker. A recovery from that snapshot would never end the transaction, and the last stable offset
        would hang.
        """
        content = self._content
        offset, states = content.snapshots.load(at_most=base_offset)
        emptied = [
            state
            for state in states
            if state.transaction_start is not None and not transactions.has_batches(state.producer_id)
        ]
        if emptied and offset == base_offset:
            for state in emptied:
                state.transaction_start = None
            yield from content.snapshots.rewrite(base_offset, states)

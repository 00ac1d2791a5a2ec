"""Copies one partition of the source for one leadership, and keeps the copy a prefix of the source.

1. Before it trusts a leader of the source, the copy fetches its own last batch there, and compares.
2. Each later fetch names the source's epoch of the last batch, so the source reports a truncation (KIP-595).
3. Batches keep everything but their leader epoch. Empty batches stand for the offsets that the source lacks.
4. If the source has deleted records before they were copied, the copy goes on at the source's start. That
   loses nothing: the copy follows the source's start, and would have deleted those records too.
5. If the source may have purged tombstones before they were copied, the copy may keep deleted keys. The copy
   waits until the metadata say so for good, and then goes on.

A problem stops the copy, and changes no record. The copy tries again, unless the problem is LASTING.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterator
from itertools import islice
from math import inf
from typing import Final, NamedTuple

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorProblem, MirrorState, PartitionProgress, ProblemKind
from kafkawire.records import BatchHeader, check_crc, placeholder_at, stamp
from logstore.disk.storage import StorageFullError
from logstore.invariants import violated
from logstore.log import Busy, QueuedAppend
from logstore.segments.loads import RemoteReadError
from metadata.records import MirroredTopicRecord
from replication.fetches.fetcher import BATCHES_PER_STEP
from replication.mirrors.comparison import are_equal, batch_before, source_headers
from replication.mirrors.holds import forget_deleted_transactions
from replication.partition import LocalReplica

FETCH_BYTES: Final = 4 << 20
MAX_UNCOMMITTED_BYTES: Final = 2 * FETCH_BYTES
"""A leader that ran further ahead would push its followers out of the ISR."""
RETRY_AFTER: Final = 1.0
LONGEST_PLACEHOLDER: Final = 1 << 30
"""Offsets of one empty batch. A segment holds less than twice as many."""
LONGEST_GAP: Final = 1 << 44
SHORTEST_ABSENCE_MS: Final = 600_000
"""A shorter delay misses no tombstones. With a tiny `delete.retention.ms`, each failover would count."""
DELETION_WAIT: Final = 0.05
"""Seconds between two looks whether the records before a gap are deleted."""
FAILOVER_TIME: Final = 2.0
HIGH_WATERMARK_LAG: Final = 5.0
"""Seconds for which a new leader of the source may show an end below the copy's."""
END_IS_CURRENT_MS: Final = 3000
"""The source's end counts as outdated this long after the source's last answer."""
LASTING: Final = {
    ProblemKind.DIVERGED: "the source has replaced records that the copy has",
    ProblemKind.MISSED_TOMBSTONES: "the source may have purged tombstones that the copy lacks",
}
"""The problems that the metadata keep, since compaction at the source may remove their evidence."""
_BAD_BATCHES: Final = {
    ErrorCode.CORRUPT_MESSAGE: ProblemKind.DAMAGED,
    ErrorCode.INVALID_RECORD: ProblemKind.DAMAGED,
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: ProblemKind.OLD_FORMAT,
}


class SourcePosition(NamedTuple):
    """The next fetch from the source. `last_epoch` is -1 if unknown."""

    offset: int
    last_epoch: int
    max_bytes: int
    compares: bool = False


class _SourceEpoch(NamedTuple):
    """The source's leader epoch of the batch that ends at `end`."""

    epoch: int
    end: int


class PartitionCopy:
    """The copy at its leader. `now` is monotonic seconds. Methods raise StorageError for a failed disk.

    `on_skipped` gets the offsets that the source has deleted before they were copied. `on_compacted` gets
    the number of offsets that the source has compacted away, if tombstones may have been among them.
    """

    def __init__(
        self,
        replica: LocalReplica,
        mirrored: MirroredTopicRecord,
        on_skipped: Callable[[LocalReplica, range], None],
        on_compacted: Callable[[LocalReplica, int], None],
    ) -> None:
        self.replica = replica
        self._on_skipped = on_skipped
        self._on_compacted = on_compacted
        self.source_topic_id = mirrored.source_topic_id
        self.problem: MirrorProblem | None = None
        self.failure: ProblemKind | None = None
        """The LASTING problem."""
        self.is_compared = False
        """Whether the copy's last batch agrees with the source's current leader."""
        self._role = replica.leads()
        self._position: SourcePosition | None = None
        self._last: BatchHeader | None = None
        self._source_epoch: _SourceEpoch | None = None
        self._source_start = 0
        self._source_end: int | None = None
        self._asked_end = -1
        """The source's end that a command has found since the last fetch, as while the mirror is paused."""
        self._source_end_since = 0.0
        self._retry_at = 0.0
        self._failing_since = inf
        self._complete_ms = -1
        self._answered_ms = -1
        self._has_tombstones_until_ms = _copy_begin_ms(mirrored, replica.index)
        """The copy has each tombstone that it needs, and that the source took before this time."""
        self._uncommitted: deque[tuple[int, int]] = deque()
        """The end offset and the bytes of each append above the high watermark."""
        if replica.index in mirrored.failures:
            self.fail(mirrored.failures[replica.index])

    @property
    def is_current(self) -> bool:
        """Whether the leadership and the mirroring last."""
        mirrored = self.replica.settings.mirrored
        return (
            self.replica.role is self._role
            and mirrored is not None
            and mirrored.state is MirrorState.MIRRORING
        )

    def awaits_followers(self) -> bool:
        """Whether the next fetch must wait for the high watermark."""
        uncommitted = self._uncommitted
        while uncommitted and uncommitted[0][0] <= self.replica.high_watermark:
            uncommitted.popleft()
        return bool(uncommitted) and (
            len(uncommitted) > BATCHES_PER_STEP
            or sum(size for _, size in uncommitted) > MAX_UNCOMMITTED_BYTES
        )

    def position(self, now: float) -> SourcePosition | None:
        """The position to fetch from, or None while the copy must wait."""
        if self.failure is ProblemKind.MISSED_TOMBSTONES and self._has_noted_missed_tombstones:
            self.failure = None
            self.problem = None
        if self.failure is not None or now < self._retry_at or not self.is_current:
            return None
        if self.replica.log.busy_for_appends() is not None:  # the log end may be about to move
            return None
        if self._position is None:
            try:
                self._position = self._first_position()
            except KafkaError as error:
                note = self.interrupt if isinstance(error, RemoteReadError) else self.retry_later
                note(ProblemKind.UNWRITABLE, f"the copy's last batch is unreadable: {error}", now)
        return self._position

    def _first_position(self) -> SourcePosition:
        """Ask for the copy's last batch, to compare it. If either side lacks that batch, ask for new ones."""
        end = self.replica.log.end_offset
        last = batch_before(self.replica, end)
        self._last = last
        if last is not None:
            self._has_tombstones_until_ms = max(self._has_tombstones_until_ms, last.max_timestamp)
        if last is not None and last.record_count and self._source_start < end:
            return SourcePosition(end - 1, -1, 2 * last.size, compares=True)
        self.is_compared = True
        return self._position_at(max(end, self._source_start))

    def _position_at(self, offset: int) -> SourcePosition:
        """Ask for new batches. The fetch names an epoch only if the batch just before `offset` has it.

        The copy also advances without learning an epoch: over a gap, and by the part of an append that fits
        on a full disk. An earlier batch's epoch may end there, and the source would report a truncation.
        """
        known = self._source_epoch
        return SourcePosition(offset, known.epoch if known and known.end == offset else -1, FETCH_BYTES)

    @property
    def _has_only_deleted_records(self) -> bool:
        """Whether the source has deleted all records that the copy has."""
        return self.replica.log.end_offset <= self._source_start

    @property
    def _has_noted_missed_tombstones(self) -> bool:
        """Whether the metadata say that the partition may keep deleted keys."""
        mirrored = self.replica.settings.mirrored
        return mirrored is not None and self.replica.index in mirrored.missed_tombstones

    def _has_copied_nothing(self) -> bool:
        """Whether nothing was copied yet: the log is empty, or has only its first empty batches."""
        last = self._last
        is_filler = last is not None and not last.record_count and last.max_timestamp < 0
        return not self.replica.log.end_offset or (is_filler and not self.replica.log.start_offset)

    # -- problems ---------------------------------------------------------------------------------

    def compare_again(self) -> None:
        """Compare again, because another leader or process may answer for the source."""
        self._position = None
        self.is_compared = False

    def interrupt(self, kind: ProblemKind, detail: str, now: float) -> None:
        """Note a failed fetch. A failover of the source is no problem, unless it lasts."""
        self.compare_again()
        self._failing_since = min(self._failing_since, now)
        if now - self._failing_since > FAILOVER_TIME:
            self.retry_later(kind, detail, now - RETRY_AFTER)

    def retry_later(self, kind: ProblemKind, detail: str, now: float) -> None:
        """Note a problem that may pass, and try again later."""
        self.compare_again()
        self._retry_at = now + RETRY_AFTER
        if self.failure is None:
            self.problem = MirrorProblem(kind, detail, self.replica.topic, self.replica.index)

    def fail(self, kind: ProblemKind) -> None:
        """Note a LASTING problem."""
        self.retry_later(kind, LASTING[kind], 0.0)
        self.failure = kind

    def out_of_range(self, start: int, end: int, now: float) -> None:
        """Act on OFFSET_OUT_OF_RANGE, given the source's log start and high watermark."""
        has_start_moved = start != self._source_start
        self._note_range(start, end, now)
        if self.replica.log.end_offset > end:
            self._note_copy_is_ahead(now)
        else:
            self.compare_again()
            if not has_start_moved:  # the source does not know the epoch, so the checksum must decide
                self._source_epoch = None
                self._retry_at = now + RETRY_AFTER

    def _note_copy_is_ahead(self, now: float) -> None:
        detail = (
            f"the source ends at offset {self._source_end}, and the copy at {self.replica.log.end_offset}"
        )
        self.retry_later(ProblemKind.DIVERGED, detail, now)

    def _note_range(self, start: int, end: int, now: float) -> None:
        if end != self._source_end:
            self._source_end_since = now
        self._source_start = start
        self._source_end = end
        self._asked_end = -1

    # -- responses --------------------------------------------------------------------------------

    def take(
        self, records: memoryview, start: int, end: int, now: float, now_ms: int
    ) -> Generator[Busy | None]:
        """Take the response to a fetch at `position`, in steps. `start` and `end` are the source's range."""
        position = self._position
        if position is None or not self.is_current:
            return
        self._note_range(start, end, now)
        try:
            if not self.is_compared:
                self._compare(records)
                return
            if position.offset > max(start, self.replica.log.end_offset):
                self.compare_again()  # a new leader of the source has records that the old one had deleted
                return
            if self._has_only_deleted_records and not self._end_deleted_transactions():
                self._retry_at = now + DELETION_WAIT
                return
            if position.offset == end:
                yield from self._fill(end, now)
            # Kafka reads its high watermark first, so a response may have records beyond `end`.
            while self.is_current and self.is_compared and self.replica.log.end_offset < end:
                size = yield from self._append_run(records, end, now, now_ms)
                if not size:
                    break
                records = records[size:]
                yield None
            if self.is_compared and self.replica.log.end_offset <= end:
                self.problem = None
        except KafkaError as error:
            detail = f"at offset {self.replica.log.end_offset}: {error.message or error.code.name}"
            self.retry_later(_BAD_BATCHES.get(error.code, ProblemKind.UNWRITABLE), detail, now)
        except StorageFullError:
            if self.replica.log.failed is not None:
                raise
            self.retry_later(ProblemKind.UNWRITABLE, "the leader's disk is full", now)

    def _compare(self, records: memoryview) -> None:
        end = self.replica.log.end_offset
        for at, theirs in islice(source_headers(records), 1):
            if not check_crc(records, at, theirs):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the source's batch is damaged")
            is_equal = None if self._last is None else are_equal(self._last, theirs)
            if is_equal is False:
                self.fail(ProblemKind.DIVERGED)
                return
            if is_equal:
                self._source_epoch = _SourceEpoch(theirs.partition_leader_epoch, theirs.next_offset)
            self._position = self._position_at(end)
            self.is_compared = True

    def _append_run(
        self, records: memoryview, source_end: int, now: float, now_ms: int
    ) -> Generator[Busy | None, None, int]:
        """Append the first batches, as far as they need no placeholder between them. Returns their bytes."""
        log = self.replica.log
        run = _leading_run(records, source_end, allows_gaps=log.config.compacts)
        if not run:
            return 0
        first = run[0][1]
        (last_at, last) = run[-1]
        if first.base_offset < log.end_offset:
            if first.record_count:
                self.fail(ProblemKind.DIVERGED)
            else:  # a source that is a mirror too has placeholders of its own
                yield from self._fill(first.next_offset, now)
            return first.size
        if (
            self._has_copied_nothing() or self._has_only_deleted_records
        ):  # the copy has no key that a tombstone could delete
            self._has_tombstones_until_ms = now_ms
        end_before = log.end_offset
        may_lack_tombstones = self._may_lack_tombstones(run, now_ms)
        if may_lack_tombstones and not self._has_noted_missed_tombstones:
            self.fail(ProblemKind.MISSED_TOMBSTONES)
            return 0
        yield from self._fill(first.base_offset, now)
        batches = bytearray(records[: last_at + last.size])
        for at, header in run:
            stamp(batches, at, header.base_offset, self._role.epoch)
        yield from self._append(batches, now)
        self._last = last
        self._source_epoch = _SourceEpoch(last.partition_leader_epoch, last.next_offset)
        self._position = self._position_at(log.end_offset)
        if may_lack_tombstones:
            self._on_compacted(self.replica, _missing_records(run, end_before))
        self._has_tombstones_until_ms = max(self._has_tombstones_until_ms, min(last.max_timestamp, now_ms))
        return last_at + last.size

    def _may_lack_tombstones(self, run: list[tuple[int, BatchHeader]], now_ms: int) -> bool:
        """Whether the records that compaction has removed from the run may include tombstones.

        The source keeps a tombstone for `delete.retention.ms`. Suppose that the copy has a key, and is two
        days behind, and the source has deleted the key meanwhile. The source has then purged the tombstone,
        and the copy sees only a missing offset. The copy cannot tell which key that offset had.
        """
        config = self.replica.log.config
        delay_ms = now_ms - self._has_tombstones_until_ms
        is_late = delay_ms > max(config.delete_retention_ms, SHORTEST_ABSENCE_MS)
        return config.compacts and is_late and _missing_records(run, self.replica.log.end_offset) > 0

    def _end_deleted_transactions(self) -> bool:
        """Delete the records before a gap, if a transaction is open there. Returns False until that is done.

        The transaction's marker may lie in the gap. The producer's next commit would then pass for that
        marker, and show records that the source has aborted. The deletion must precede the gap, since the
        source's start can go back in a failover, and nothing would then call for it.
        """
        replica = self.replica
        forget_deleted_transactions(replica)
        if replica.log.first_undecided() is None:
            return True
        self._delete_before(replica.high_watermark)
        return False

    def _delete_before(self, offset: int) -> None:
        """Raise the copy's log start."""
        if not self.is_current or offset > self._source_start:
            violated(
                "a running copy deletes only records that its source has deleted",
                replica=self.replica,
                offset=offset,
                source_start=self._source_start,
            )
        self.replica.log.request_start(offset)
        self.replica.notify_watchers()

    def _fill(self, offset: int, now: float) -> Iterator[Busy | None]:
        """Reach `offset` by empty batches, which followers copy like any others."""
        log = self.replica.log
        if offset - log.end_offset > LONGEST_GAP:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"the source's offset {offset} is implausible")
        while log.end_offset < offset:
            count = min(offset - log.end_offset, LONGEST_PLACEHOLDER)
            skipped = range(log.end_offset, min(log.end_offset + count, self._source_start))
            is_gap = bool(skipped) and not self._has_copied_nothing()
            yield from self._append(bytearray(placeholder_at(log.end_offset, self._role.epoch, count)), now)
            if is_gap:
                self._on_skipped(self.replica, skipped)
            self._last = batch_before(self.replica, log.end_offset)
            self._position = self._position_at(max(offset, self._source_start))
            yield None

    def _append(self, batches: bytearray, now: float) -> Iterator[Busy]:
        """Append all of `batches`. The caller of `take` waits for each Busy, or until the role changes."""
        self._check_current()
        appended = self.replica.append_with_offsets(batches, now)
        while isinstance(appended, Busy):
            yield appended
            self._check_current()
            appended = self.replica.append_with_offsets(batches, now)
        if isinstance(appended, QueuedAppend):
            try:
                yield appended.busy
            except GeneratorExit:  # the append goes on, and the position would lag behind the log
                self.compare_again()
                raise
            self._check_current()
            appended.result()
        self._uncommitted.append((self.replica.log.end_offset, len(batches)))

    def _check_current(self) -> None:
        if not self.is_current or not self.is_compared:  # between two steps
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader has changed")

    def answered(self, position: SourcePosition, now: float, now_ms: int) -> None:
        """Note that the source has answered the fetch at `position`, even if it had nothing to say."""
        replica = self.replica
        log = self.replica.log
        if self._source_end is None or self._position is None or not self.is_current:
            return
        self._answered_ms = now_ms
        if self._source_end < log.end_offset:
            if now - self._source_end_since > HIGH_WATERMARK_LAG:
                self._note_copy_is_ahead(now)
        elif self.is_compared and not position.compares:
            self._failing_since = inf
            if self._source_end == log.end_offset:
                self._complete_ms = now_ms
                self._has_tombstones_until_ms = now_ms
                self.problem = None
            if log.start_offset < self._source_start <= replica.high_watermark:
                self._delete_before(self._source_start)
            forget_deleted_transactions(replica)

    def progress(self, now_ms: int, fresh_end: int | None = None) -> PartitionProgress:
        """The copy's state. `fresh_end` replaces the source's end of the last fetch."""
        replica = self.replica
        source_end = fresh_end
        if fresh_end is not None:
            self._asked_end = fresh_end
        elif self._source_end is not None:
            source_end = max(self._source_end, self._asked_end)
        known_ms = max(self._complete_ms, -1 if self._last is None else self._last.max_timestamp)
        lag_ms = max(0, now_ms - known_ms) if known_ms >= 0 else None
        is_outdated = fresh_end is None and now_ms - self._answered_ms > END_IS_CURRENT_MS
        is_proven = fresh_end is not None or (self.is_compared and not is_outdated)
        if source_end == replica.high_watermark and is_proven:
            lag_ms = 0
        return replace(progress_of(replica, source_end, lag_ms), is_outdated=is_outdated)


def progress_of(
    replica: LocalReplica, source_end: int | None, lag_ms: int | None = None
) -> PartitionProgress:
    """The state of a mirror's partition at its leader."""
    log = replica.log
    return PartitionProgress(
        topic=replica.topic,
        partition=replica.index,
        start=log.start_offset,
        end=replica.high_watermark,
        source_end=source_end,
        lag_ms=lag_ms,
        open_transaction=log.first_undecided(),
    )


def _copy_begin_ms(mirrored: MirroredTopicRecord, index: int) -> int:
    """A time before which the partition had none of its present keys; 0 if that time is unknown.

    A truncation above offset 0 keeps records of any age. The old site of a reversal may have been away for a
    week, and the active site may have purged tombstones meanwhile. Only the records tell that age.
    """
    keeps_older_records = mirrored.cuts.get(index, 0) > 0
    return 0 if keeps_older_records else max(mirrored.since_ms, mirrored.cut_ms)


def _leading_run(records: memoryview, source_end: int, *, allows_gaps: bool) -> list[tuple[int, BatchHeader]]:
    """The first intact and consecutive batches. Raises KafkaError if the very first batch is bad."""
    run: list[tuple[int, BatchHeader]] = []
    gaps = range(LONGEST_PLACEHOLDER if allows_gaps else 1)
    try:
        for at, header in islice(source_headers(records), BATCHES_PER_STEP):
            # No checksum covers the offset, but a batch below the high watermark must come first.
            if header.next_offset > source_end or not check_crc(records, at, header):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the source's batch is damaged")  # noqa: TRY301
            if run and header.base_offset - run[-1][1].next_offset not in gaps:
                if header.base_offset < run[-1][1].next_offset:  # either offset is wrong
                    run.pop()
                    raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the source's batches overlap")  # noqa: TRY301
                break
            run.append((at, header))
    except KafkaError:
        if not run:
            raise
    return run


def _missing_records(run: list[tuple[int, BatchHeader]], start: int) -> int:
    """The number of offsets without a record, from `start` to the end of the run."""
    _, last = run[-1]
    return last.next_offset - start - sum(header.record_count for _, header in run)

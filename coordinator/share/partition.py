"""One partition as one share group consumes it (KIP-932), on the partition's leader.

    AVAILABLE -> ACQUIRED -> WRITING -> finished, ARCHIVING, BACKING_OFF or AVAILABLE
    ARCHIVING -> WRITING -> finished

An unreadable record holds back no other. While the record may come back, it is BACKING_OFF between
attempts, and keeps its deliveries. Otherwise each attempt counts as a delivery that has failed.

Acquisitions and renewals are only in memory. Every other change takes effect when its write has succeeded.
One write is in flight at a time, and changes collect meanwhile. A failed write undoes the acknowledgements of
members. The broker's own changes, such as expiries, go into the next write.

A new leader knows no locks. So it holds back the records that its predecessor may have delivered, for at
most `CLAIM_GRACE`. A member *claims* such a lock by an acknowledgement that names the delivery count. The
stored count is one less, unless that delivery has ended.

The write that makes a record await its dead letter also stores the record's error, for a later leader.

Kafka's `SharePartition` limits the span from the start offset. This class limits the unfinished records, so
that one long task does not stall the partition.
"""

from bisect import bisect_left, insort
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Any, Final, NamedTuple

from coordinator.share import redelivery
from coordinator.share.acknowledgements import ACCEPT, GAP, GIVE_BACK, REJECT, RELEASE, RENEW, Acknowledged
from coordinator.share.acquisition import Acquisition
from coordinator.share.fair_share import FairShare
from coordinator.share.runs import END_OF, Ending, Phase, Run, Runs
from coordinator.share.summary import ShareCounters
from coordinator.share_state.values import (
    ACKNOWLEDGED,
    ARCHIVING,
    AVAILABLE,
    UNSET,
    ShareKey,
    StateBatch,
    StateWrite,
    StoredState,
)
from kafkawire.errors import ErrorCode, KafkaError
from logstore.invariants import violated
from metadata.configs.share_settings import ShareSettings

MAX_SPAN: Final = 2**30
"""Limit of the offsets from the start offset on. The stored number of finished records is an int32."""
MAX_ROUNDING: Final = 10_000
"""Records by which a whole batch may pass the limit of locks. The stored state must fit into one record."""
FINISHED_COUNT: Final = 2**15 - 1
"""The stored delivery count of all finished records. Equal batches merge, so the stored state stays small."""

REPAIR_PAUSE: Final = 1.0
"""Seconds between two attempts to read a record that awaits its repair."""
CLAIM_GRACE: Final = 5.0
"""Seconds in which the members can claim their locks from a new leader."""

LOCK_EXPIRED: Final = "The task's lock has expired: its worker has died, hangs, or was disconnected."
WORKER_LOST: Final = "The connection to the task's worker was lost: the worker has died, or was disconnected."
WORKER_LEFT: Final = "The task's worker has left without an outcome."
UNREADABLE: Final = "The broker cannot read the task's record."
"""The errors of the deliveries that the broker ends."""

_ENDINGS: Final = {
    GAP: Ending.DROPPED,
    ACCEPT: Ending.ACCEPTED,
    RELEASE: Ending.RELEASED,
    REJECT: Ending.REJECTED,
}
_FINISHING: Final = (Ending.ACCEPTED, Ending.DROPPED, Ending.DEAD_LETTERED)
_UNLOCKED: Final = (Phase.AVAILABLE, Phase.BACKING_OFF, Phase.HELD_BACK)
# Looking up an enum member would cost every record.
_ACQUIRED = Phase.ACQUIRED
_WRITING = Phase.WRITING


class DeadRecord(NamedTuple):
    """A record that awaits its dead letter."""

    offset: int
    deliveries: int
    is_rejected: bool
    error: str = ""


class _Write(NamedTuple):
    """The content of the write in flight."""

    runs: list[Run]
    passed: list[tuple[int, int]]
    confirms: bool


class SharePartition:
    """The state of the records of one share partition. Times are monotonic seconds.

    `start` is the stored start offset, or else the offset that `share.auto.offset.reset` has chosen.
    """

    def __init__(
        self,
        key: ShareKey,
        leader_epoch: int,
        settings: ShareSettings,
        stored: StoredState,
        start: int,
        now: float,
    ) -> None:
        self.key = key
        self.settings = settings
        self.counters = ShareCounters()
        self.end = start
        """The offset from which no record has been delivered."""
        self.next_deadline = inf
        """No lock and no back-off ends before this time."""
        self.awaiting_dead_letter = 0
        self.is_confirmed = stored.start_offset != UNSET
        """Whether records may be acquired. A successful write confirms the start offset and the epochs."""
        self._epochs = stored.state_epoch, leader_epoch
        self._runs = Runs()
        self._fair_share = FairShare()
        self._available: list[Run] = []
        self._changed: list[Run] = []
        self._passed: list[tuple[int, int]] = []
        """Unwritten ranges that had no record to deliver."""
        self._write: _Write | None = None
        self._grace_end = inf
        self._inherited_errors = dict(stored.errors)
        """The errors that earlier leaders have stored, by offset."""
        for batch in stored.batches:
            self._load(batch, now)

    def _load(self, batch: StateBatch, now: float) -> None:
        first, last, state, count = batch
        first = max(first, self.end)
        if first > last:
            return
        if first > self.end:  # these records were acquired, and never written
            self._runs.append(hole := Run(self.end, first))
            self._available.append(hole)
        self.end = last + 1
        if state in (AVAILABLE, ARCHIVING):
            is_exhausted = count >= self.settings.delivery_count_limit
            run = Run(first, self.end, count, self.end - first)
            run.ending = Ending.EXPIRED if is_exhausted else Ending.REJECTED
            self._runs.append(run)
            self._enter(run, state, now)

    def await_claims(self, inherited_end: int, now: float) -> None:
        """Hold back each record that an earlier leader may have locked. Call this before anything else.

        Earlier leaders knew only the offsets below `inherited_end`, and kept the limit of locks.
        """
        if (end := min(inherited_end, self.end + self._room())) > self.end:
            self._runs.append(Run(self.end, end))
            self.end = end
        self._available.clear()
        for run in self._runs.all:
            if run.phase is not Phase.ARCHIVING:
                run.phase = Phase.HELD_BACK
                self._grace_end = now + CLAIM_GRACE
        self.next_deadline = min(self.next_deadline, self._grace_end)

    @property
    def awaits_claims(self) -> bool:
        """Whether records may be held back."""
        return self._grace_end < inf

    def end_grace(self, now: float) -> None:
        """Deliver the records that nobody has claimed, each after its back-off."""
        self._grace_end = now
        self.expire(now)

    # -- figures ----------------------------------------------------------------------------------

    @property
    def start(self) -> int:
        """The oldest unfinished offset."""
        runs = self._runs.all
        return runs[0].first if runs else self.end

    @property
    def next_offset(self) -> int:
        """The lowest offset that might be acquired."""
        return self._available[0].first if self._available else self.end

    @property
    def needs_write(self) -> bool:
        """Whether `begin_write` is due."""
        return self._write is None and bool(self._changed or self._passed or not self.is_confirmed)

    @property
    def is_at_rest(self) -> bool:
        """Whether the stored state has everything. Locks, back-offs and suspects are only in memory."""
        is_plain = (run.phase is Phase.AVAILABLE and not run.losses for run in self._runs.all)
        return self._write is None and not self.needs_write and all(is_plain)

    def records_in(self, phase: Phase) -> int:
        """The number of records in this phase."""
        return sum(run.end - run.first for run in self._runs.all if run.phase is phase)

    def locks_of(self, member: str) -> int:
        """The number of records that a member holds."""
        return self._runs.owned_size.get(member, 0)

    def depth(self, log_start: int, log_end: int) -> int:
        """The number of unfinished records in this range of the log, delivered or not."""
        tracked = sum(
            run.end - max(run.first, log_start) for run in self._runs.overlapping(log_start, self.end)
        )
        return tracked + max(0, log_end - max(self.end, log_start))

    def supply(self, log_end: int) -> int:
        """A low estimate of the records that can be acquired below `log_end`; 0 only if there is none."""
        if not self.is_confirmed:
            return 0
        fresh = max(0, min(log_end - self.end, self._room())) if log_end > self.end else 0
        available = self._available
        if available and available[0].first < log_end:
            return fresh + available[0].end - available[0].first + len(available) - 1
        return fresh

    def has_supply_for(self, member: str, log_end: int, now: float) -> bool:
        """Like `supply`, without the suspects that this member may not get, and within its fair share."""
        if not self.supply(log_end):
            return False
        if log_end > self.end and self._room_for(member, now) > 0:
            return True
        barred = redelivery.barred_from(self.settings, self._runs.owned.get(member, ()))
        return any(
            run.first < log_end and not (run.losses and run.count >= barred) for run in self._available
        )

    def _room(self) -> int:
        return min(
            self.settings.partition_max_record_locks - self._runs.size, MAX_SPAN + self.start - self.end
        )

    def _room_for(self, member: str, now: float) -> int:
        limit = self.settings.partition_max_record_locks
        return min(self._room(), self._fair_share.room_for(member, self._runs.owned_size, limit, now))

    # -- acquiring --------------------------------------------------------------------------------

    def note_demand(self, member: str, log_end: int, now: float) -> None:
        """Note that a member asks for records, also if there is no `supply`. See `fair_share`."""
        if log_end > self.end and self._room_for(member, now) <= 0:
            self._fair_share.refused(member, now)

    def acquire(self, member: str, acquisition: Acquisition[Any], now: float) -> None:
        """Lock records for a member, oldest first, and add them to `acquisition`."""
        if not self.is_confirmed:
            return
        deadline = now + self.settings.record_lock_duration_ms / 1000
        if self._available:
            self._redeliver(member, acquisition, deadline, now)
        log_end = acquisition.log.end
        while (
            self.end < log_end and acquisition.wants(self.end) and (room := self._room_for(member, now)) > 0
        ):
            first = acquisition.skip(self.end, log_end)
            if first > self.end:
                self._pass(self.end, first)
            self.end = acquisition.take(first, first + room, min(log_end, first + room + MAX_ROUNDING), 1)
            if self.end > first:
                self._runs.append(run := Run(first, self.end))
                self._lock(run, member, deadline)
                continue
            self.end = acquisition.set_aside(first, min(log_end, first + room))
            if self.end == first:
                break
            self._runs.append(run := Run(first, self.end))
            self._fail_to_read(run, acquisition, now)
        if acquisition.allowance.records <= 0 or self.end >= log_end:
            self._fair_share.forget(member)

    def _redeliver(self, member: str, acquisition: Acquisition[Any], deadline: float, now: float) -> None:
        available = self._available
        allowance = acquisition.allowance
        index = 0
        barred = redelivery.barred_from(self.settings, self._runs.owned.get(member, ()))
        while index < len(available) and acquisition.wants((run := available[index]).first):
            if run.losses and run.count >= barred:
                index += 1
            elif (first := acquisition.skip(run.first, run.end)) > run.first:
                gone = self._take_available(index, first)  # by retention or compaction, or aborted
                self._runs.remove(gone)
                self._pass(gone.first, gone.end)
            elif (end := acquisition.set_aside(first, run.end)) > first:
                self._fail_to_read(self._take_available(index, end), acquisition, now)
            else:
                most = redelivery.throttle(self.settings, run)
                if most is not None and not allowance.is_untouched:
                    break
                end = run.end if most is None else min(run.end, first + most)
                end = acquisition.take(first, end, end, run.count + 1)
                if end == first:
                    break
                self._lock(self._take_available(index, end), member, deadline)
                if most is not None:
                    allowance.close()
        # New records must not starve a record that waits for a fetch of its own.
        acquisition.is_stopped |= index < len(available)

    def _fail_to_read(self, run: Run, acquisition: Acquisition[Any], now: float) -> None:
        if acquisition.log.can_be_repaired:
            run.phase = Phase.BACKING_OFF
            run.deadline = now + REPAIR_PAUSE
            self.next_deadline = min(self.next_deadline, run.deadline)
        else:
            run.phase = _ACQUIRED
            run.count = run.count + 1
            self._change(run, Ending.EXPIRED, UNREADABLE)

    def _take_available(self, index: int, end: int) -> Run:
        run = self._available[index]
        return self._available.pop(index) if end == run.end else self._runs.split(run, end)

    def _lock(self, run: Run, member: str, deadline: float) -> None:
        if run.phase is not Phase.AVAILABLE:
            violated("only an available record is acquired", key=self.key, run=run)
        size = run.end - run.first
        self.counters.acquired += size
        if run.count:
            self.counters.redelivered += size
        else:
            run.width = size
        run.phase = _ACQUIRED
        run.count = run.count + 1
        run.deadline = deadline
        self._runs.own(run, member)
        self.next_deadline = min(self.next_deadline, deadline)

    def _pass(self, first: int, end: int) -> None:
        if self._passed and self._passed[-1][1] == first:
            first = self._passed.pop()[0]
        self._passed.append((first, end))

    # -- claims -----------------------------------------------------------------------------------

    def claim(
        self, member: str, ranges: Sequence[Acknowledged], claims: Mapping[int, int], now: float
    ) -> list[Acknowledged]:
        """Give a member the locks that it claims, as far as possible. Returns the ranges to `acknowledge`.

        `claims` is the result of `claims_of`. An outcome that an earlier leader has stored is left out.
        Giving back takes no lock: the earlier leader may have passed the record on, with the same count.
        Raises KafkaError(INVALID_RECORD_STATE).
        """
        left: list[Acknowledged] = []
        deadline = now + self.settings.record_lock_duration_ms / 1000
        for first, end, kind in ranges:
            if first in claims and kind == GIVE_BACK:
                locked = (run for run in self._runs.overlapping(first, end) if run.phase not in _UNLOCKED)
                left += [(max(first, run.first), min(end, run.end), kind) for run in locked]
                continue
            if first in claims:
                for run in list(self._runs.overlapping(first, end)):
                    if run.count + 1 == claims[first] and run.phase in _UNLOCKED:
                        self._lock(self._cut_out(run, first, end), member, deadline)
            if first in claims and kind in (ACCEPT, REJECT) and end <= self.end:
                left += [
                    (max(first, run.first), min(end, run.end), kind)
                    for run in self._runs.overlapping(first, end)
                    if kind == ACCEPT or run.phase is not Phase.ARCHIVING
                ]
            else:
                left.append((first, end, kind))
        start = self.start
        if any(kind == RENEW and first < start and first in claims for first, _, kind in left):
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, f"the offsets below {start} are finished")
        return left

    def _cut_out(self, run: Run, first: int, end: int) -> Run:
        """The part of an unlocked run within these offsets, ready for `_lock`."""
        is_offered = run.phase is Phase.AVAILABLE
        if run.first < first:
            head = self._runs.split(run, first)
            if is_offered:
                self._offer(head)
        if end < run.end:
            run = self._runs.split(run, end)
        elif is_offered:
            del self._available[bisect_left(self._available, run.end, key=END_OF)]
        run.phase = Phase.AVAILABLE
        return run

    # -- ending deliveries ------------------------------------------------------------------------

    def acknowledge(self, member: str, ranges: Sequence[Acknowledged], now: float) -> bool:
        """Apply all acknowledgements or none. Returns whether the response must wait for the next write.

        Offsets below the start offset are ignored. Raises KafkaError: INVALID_RECORD_STATE, INVALID_REQUEST.
        """
        start = self.start
        for first, end, kind in ranges:
            if end > start:
                self._check_owner(member, max(first, start), end, kind)
        changes = len(self._changed)
        for first, end, kind in ranges:
            for run in self._runs.carve(first, end):
                if kind == RENEW:
                    run.deadline = now + self.settings.record_lock_duration_ms / 1000
                    self.next_deadline = min(self.next_deadline, run.deadline)
                elif kind == GIVE_BACK:
                    self._take_back(run)
                else:
                    self._change(run, _ENDINGS[kind])
        return len(self._changed) > changes

    def _take_back(self, run: Run) -> None:
        """Undo an acquisition. The acquisition was never stored, so no write is needed."""
        self._runs.disown(run)
        run.count -= 1
        self.counters.released += run.end - run.first
        self._offer(run)

    def _check_owner(self, member: str, first: int, end: int, kind: int) -> None:
        if end > self.end and self._runs.all:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"offset {end - 1} is past the acquired records")
        for run in self._runs.overlapping(first, end):
            if run.first > first or run.phase is not _ACQUIRED:
                break
            if run.owner != member:
                raise KafkaError(
                    ErrorCode.INVALID_RECORD_STATE, f"another member has acquired offset {first}"
                )
            first = run.end
        if first < end:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, f"offset {first} is not acquired")
        if kind == RENEW and not self.settings.renew_enabled:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, "share.renew.acknowledge.enable is false")

    def release_member(self, member: str, *, is_lost: bool) -> bool:
        """End the member's deliveries. Its pending acknowledgements stay. Returns whether it had either."""
        self._fair_share.forget(member)
        owned = tuple(self._runs.owned.get(member, ()))
        ending, error = (Ending.ABANDONED, WORKER_LOST) if is_lost else (Ending.RETURNED, WORKER_LEFT)
        for run in owned:
            self._runs.disown(run)
            if run.phase is _ACQUIRED:
                self._change(run, ending, error)
        return bool(owned)

    def expire(self, now: float) -> None:
        """End the locks, the back-offs and the grace whose time is over."""
        if self._grace_end <= now:
            self._grace_end = inf
        self.next_deadline = self._grace_end
        for run in self._runs.all:
            if run.phase is Phase.HELD_BACK and not self.awaits_claims:
                run.phase = Phase.BACKING_OFF
            if run.phase is not _ACQUIRED and run.phase is not Phase.BACKING_OFF:
                continue
            if run.deadline > now:
                self.next_deadline = min(self.next_deadline, run.deadline)
            elif run.phase is _ACQUIRED:
                self._runs.disown(run)
                self._change(run, Ending.EXPIRED, LOCK_EXPIRED)
            else:
                self._offer(run)

    def _change(self, run: Run, ending: Ending, error: str = "") -> None:
        if run.phase is not _ACQUIRED and run.phase is not Phase.ARCHIVING:
            violated("only a delivery or a dead letter ends", key=self.key, run=run)
        if ending in _FINISHING:
            run.stored = ACKNOWLEDGED
        elif ending is Ending.REJECTED or run.count >= self.settings.delivery_count_limit:
            run.stored = ARCHIVING if self.settings.dead_letter_topic else ACKNOWLEDGED
        else:
            run.stored = AVAILABLE
        run.phase = _WRITING
        run.ending = ending
        run.error = error if run.stored == ARCHIVING else ""
        self._changed.append(run)

    # -- dead letters -----------------------------------------------------------------------------

    def note_error(self, member: str, first: int, end: int, error: str) -> None:
        """Keep the error of a member's acknowledgement for the records that it makes dead letters.

        Call this right after `acknowledge`. Only records whose acknowledgement awaits its write are changed.
        """
        for run in self._runs.overlapping(first, end):
            if run.phase is _WRITING and run.owner == member and run.stored == ARCHIVING:
                run.error = error

    def dead_records(self, first: int = 0) -> Iterator[DeadRecord]:
        """The records from offset `first` on that await a dead letter. Any change ends the iterator's use."""
        for run in self._runs.overlapping(first, self.end):
            if run.phase is Phase.ARCHIVING:
                for offset in range(max(first, run.first), run.end):
                    error = run.error or self._inherited_errors.get(offset, "")
                    yield DeadRecord(offset, run.count, run.ending is Ending.REJECTED, error)

    def archive(self, offset: int, *, has_dead_letter: bool) -> None:
        """Finish one of `dead_records`."""
        runs = self._runs.carve(offset, offset + 1)
        if not runs or runs[0].phase is not Phase.ARCHIVING:
            violated("only a record that awaits a dead letter is archived", key=self.key, offset=offset)
        self.awaiting_dead_letter -= 1
        self._inherited_errors.pop(offset, None)
        self._change(runs[0], Ending.DEAD_LETTERED if has_dead_letter else Ending.DROPPED)

    # -- writes -----------------------------------------------------------------------------------

    def revalidate(self) -> None:
        """Hand out nothing until a further write has succeeded: the group's offsets may have been reset."""
        self.is_confirmed = False

    def begin_write(self) -> StateWrite:
        """All changes so far. The start offset moves over the records that this write finishes."""
        if self._write is not None:
            violated("a share partition has one write in flight", key=self.key)
        write = _Write(self._changed, self._passed, not self.is_confirmed)
        self._write = write
        self._changed = []
        self._passed = []
        finishing = {run for run in write.runs if run.stored == ACKNOWLEDGED}
        start = next((run.first for run in self._runs.all if run not in finishing), self.end)
        unfinished = self._runs.size - sum([run.end - run.first for run in finishing])
        changes = [(max(first, start), end, ACKNOWLEDGED, 0) for first, end in write.passed if end > start]
        changes += [(run.first, run.end, run.stored, run.count) for run in write.runs if run.end > start]
        finished = min(self.end - start - unfinished, MAX_SPAN)
        errors = {
            offset: run.error for run in write.runs if run.error for offset in range(run.first, run.end)
        }
        return StateWrite(self.key, *self._epochs, start, finished, _merged(changes), errors)

    def write_succeeded(self, now: float) -> None:
        """Let the written changes take effect."""
        write = self._end_write()
        self.is_confirmed |= write.confirms
        for run in write.runs:
            self._runs.disown(run)
            self._count(run)
            if run.stored == ACKNOWLEDGED:
                self._runs.remove(run)
                continue
            if run.ending is Ending.ABANDONED:
                run.losses += 1
            elif run.ending is Ending.RELEASED:
                run.losses = 0
            self._enter(run, run.stored, now)

    def write_failed(self) -> None:
        """Undo the acknowledgements of the write, and keep its other changes for the next write."""
        write = self._end_write()
        self._passed[:0] = write.passed
        for run in write.runs:
            if run.owner is None:
                self._changed.append(run)
            else:
                run.phase = _ACQUIRED
                self.next_deadline = min(self.next_deadline, run.deadline)

    def _end_write(self) -> _Write:
        write = self._write
        self._write = None
        if write is None:
            violated("a write ends once", key=self.key)
        return write

    def _enter(self, run: Run, state: int, now: float) -> None:
        """Give a run the phase of its stored state."""
        if state == ARCHIVING:
            run.phase = Phase.ARCHIVING
            self.awaiting_dead_letter += run.end - run.first
        elif run.ending is not Ending.RETURNED and (pause := redelivery.backoff(self.settings, run.count)):
            run.phase = Phase.BACKING_OFF
            run.deadline = now + pause
            self.next_deadline = min(self.next_deadline, run.deadline)
        else:
            self._offer(run)

    def _offer(self, run: Run) -> None:
        run.phase = Phase.AVAILABLE
        insort(self._available, run, key=END_OF)

    def _count(self, run: Run) -> None:
        counters = self.counters
        size = run.end - run.first
        ending = run.ending
        if ending is Ending.ACCEPTED:
            counters.accepted += size
        elif ending is Ending.REJECTED:
            counters.rejected += size
        elif ending is Ending.DEAD_LETTERED:
            counters.dead_lettered += size
        elif ending is not Ending.DROPPED:
            if ending is Ending.EXPIRED:
                counters.expired += size
            else:
                counters.released += size
            if run.stored != AVAILABLE:
                counters.exhausted += size


def _merged(changes: list[tuple[int, int, int, int]]) -> list[StateBatch]:
    """The batches to store for (first, end, state, delivery count)s."""
    batches: list[StateBatch] = []
    for first, end, state, deliveries in sorted(changes):
        count = FINISHED_COUNT if state == ACKNOWLEDGED else deliveries
        follows = batches and batches[-1][1:] == (first - 1, state, count)
        batches.append((batches.pop()[0] if follows else first, end - 1, state, count))
    return batches

"""The shell of one share partition: loads and writes its state, keeps its timer, and serves waiting fetches.

`driver_states.py` has the states of a driver. Each event only notes its change, and calls `wake`. In the next
pass of the event loop, `_work` does what has become due.

A deposed leader must not hand out a record that its successor has finished, so acquisitions need a *lease*:

1. A successful write proves that no successor had read the state when the write began.
2. The leader serves only fetches that arrived before `LEASE` seconds from then. A later fetch causes a write.
3. A successor waits for `LEASE` seconds after its read.

The response to a claim needs the lease too. A member whose fetch or claim has succeeded therefore knows that
no successor delivers its records within `CLAIM_GRACE` from the request, unless the member has reported to
that successor (see `roll_call`).
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from math import inf
from typing import Final, Protocol
from uuid import UUID

from msgspec.structs import replace

from coordinator.share.acknowledgements import Acknowledged, AcknowledgementBatch, claims_of
from coordinator.share.acquisition import Acquisition, Allowance
from coordinator.share.partition import CLAIM_GRACE, SharePartition
from coordinator.share.runs import Phase
from coordinator.share.sessions import ShareSession
from coordinator.share.summary import ShareSummary
from coordinator.share_state.commands import Outcome
from coordinator.share_state.values import UNSET, ShareKey, StoredState
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.dead_letter_writer import DeadLetterWriter
from kraft.server.broker.shares.leader.driver_states import Event, State, next_state
from kraft.server.broker.shares.leader.oldest import NO_TIMESTAMP, timestamp_at
from kraft.server.broker.shares.leader.roll_call import RollCall
from kraft.server.broker.shares.leader.stored_batches import Payload, StoredBatches
from kraft.server.stepping.loading import start_load
from logstore.disk.storage import StorageError
from logstore.segments.loads import Load
from replication.committed_reader import CommittedReader, is_remote
from replication.leader import LeaderRole
from replication.partition import LocalReplica

FIRST_BACKOFF: Final = 0.05
LONGEST_BACKOFF: Final = 1.0
"""Seconds before a failed read or write of the state is repeated."""
TIMER_GRAIN: Final = 0.01
"""Shortest time in seconds between two searches for ended locks, and between two rounds of watches."""
FETCHES_PER_STEP: Final = 64
LEASE: Final = 0.25
REPORT_INTERVAL: Final = 60.0
"""Seconds between two warnings about unreadable records."""

_FINAL_ERRORS: Final = {
    ErrorCode.FENCED_LEADER_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_STATE_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
}
"""The share coordinator's errors that no retry mends, with the errors that clients get instead."""
_LONGEST_GROUP_ID: Final = 300
_EVENTS: Final = Events("shares")


class WaitingFetch(Protocol):
    """A ShareFetch that waits for records."""

    only_watches: bool
    """Whether the fetch asks to be told of records, and acquires none."""

    def attempt(self) -> bool:
        """Respond if that is due. Returns whether the wait is over."""


class AwaitedWrite(Protocol):
    """A request whose acknowledgements await their write."""

    def write_ended(self, key: TopicIdPartition, code: ErrorCode) -> None: ...


class SharePartitionDriver:
    """One share partition on its leader. `on_closed` is called when its life ends."""

    def __init__(
        self,
        context: LeaderContext,
        group_id: str,
        replica: LocalReplica,
        on_closed: Callable[[SharePartitionDriver], None],
    ) -> None:
        self.group_id = group_id
        self.replica = replica
        self.role = replica.role
        self.core: SharePartition | None = None
        """The records' states. None until the stored state is loaded."""
        self.load_error = ErrorCode.NONE
        self.sessions: dict[ShareSession, None] = {}
        self.waiting: dict[WaitingFetch, None] = {}
        """Oldest first."""
        self.unleased: dict[WaitingFetch, None] = {}
        """Fetches that would have records, and wait for the end of a write."""
        self.is_awake = False
        """Whether `_work` is scheduled."""
        self.awaits_disk = False
        self._oldest_ms = NO_TIMESTAMP
        self._state = State.UNLOADED
        self._context = context
        self._now = context.broker.clock.monotonic
        self._loop = asyncio.get_running_loop()
        self._on_closed = on_closed
        self._batches = StoredBatches(replica, context.kept, context.broker.on_failure)
        self._for_next_write: list[AwaitedWrite] = []
        self._in_write: list[AwaitedWrite] = []
        """The requests whose acknowledgements are in the write in flight."""
        self._load_or_backoff: asyncio.Task[None] | asyncio.TimerHandle | None = None
        """The task of LOADING, or the timer of a backoff, for `close` to cancel."""
        self._backoff = Backoff(FIRST_BACKOFF, LONGEST_BACKOFF)
        self._dead_letters: DeadLetterWriter | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf
        self._lease_end = -inf
        self._reports_at = -inf
        self._found_no_state = False
        """A state that is new or was lost tells nothing about locks, so no claims are awaited."""
        self._stored_epoch = 0
        self._roll_call: RollCall | None = None
        self._calling: asyncio.Task[None] | None = None
        self._stays_until = -inf
        """A driver that a claim has loaded waits for the claim's repetition, also without share sessions."""
        replica.watchers[self] = None

    def _events(self) -> Events:
        replica = self.replica
        return _EVENTS.bind(
            group=self.group_id[:_LONGEST_GROUP_ID], topic=replica.topic, partition=replica.index
        )

    def _log_end(self, core: SharePartition) -> int:
        end = self.replica.high_watermark
        return self.replica.log.last_stable_offset(end) if core.settings.read_committed else end

    # -- requests ---------------------------------------------------------------------------------

    def attach(self, session: ShareSession) -> None:
        """Note a share session that fetches here. A new member may follow a reset of the group's offsets."""
        if session not in self.sessions:
            self.sessions[session] = None
            self.revalidate()
        self.load()

    def detach(self, session: ShareSession) -> None:
        """Undo `attach`."""
        self.sessions.pop(session, None)
        if not self.sessions:
            self.wake()

    def revalidate(self) -> None:
        """Ask the share coordinator whether the loaded state is still valid, before the next acquisition."""
        if self.core is not None:
            self.core.revalidate()
            self.wake()

    def has_records_for(self, member: str) -> bool:
        """Whether the member could acquire a record."""
        if (core := self.core) is None:
            return False
        end = self._log_end(core)
        now = self._now()
        core.note_demand(member, end, now)
        return core.has_supply_for(member, end, now)

    def _is_leased(self, arrived: float) -> bool:
        """Whether a request may be served without a write. Without a follower, there is no successor."""
        return arrived < self._lease_end or not (isinstance(self.role, LeaderRole) and self.role.followers)

    def lacks_lease(self, fetch: WaitingFetch, arrived: float) -> bool:
        """Whether records wait for a longer lease. The fetch is then attempted again after a write."""
        core = self.core
        if self._is_leased(arrived) or core is None or not core.supply(self._log_end(core)):
            return False
        if fetch not in self.unleased:
            self.unleased[fetch] = None
            self.wake()
        return True

    def bytes_ahead(self, enough: int) -> int:
        """The bytes from the next record to acquire on, counted up to `enough`."""
        core = self.core
        log = self.replica.log
        if core is None or not core.supply(end := self._log_end(core)):
            return 0
        if is_remote(log, offset := max(core.next_offset, log.start_offset)):
            return enough
        try:
            found = log.read_at_hand(offset, enough, end)
        except KafkaError, StorageError:
            return enough  # the acquisition reports the failure
        return enough if found.next_offset < end else found.size

    def acquire(
        self, member: str, allowance: Allowance
    ) -> tuple[list[tuple[int, int, int]], list[Payload]] | None:
        """Acquire records. Returns their ranges and their batches, or None. Raises KafkaError."""
        core = self.core
        batches = self._batches
        if core is None:
            return None
        end = self._log_end(core)
        now = self._now()
        core.note_demand(member, end, now)
        if not core.supply(end):
            return None
        self.replica.log.compaction.check_not_erased(core.start)
        batches.begin(end, read_committed=core.settings.read_committed)
        acquisition = Acquisition(batches, allowance)
        core.acquire(member, acquisition, now)
        payloads = [batches.payload(batch, ranges) for batch, ranges in acquisition.pieces]
        batches.finish(core.start)
        if batches.awaited is not None:
            self.awaits_disk = True
            self.replica.outbox.start_load(batches.awaited, self._end_disk_wait)
        self._set_timer(core.next_deadline)
        if acquisition.unreadable:
            self._report_unreadable(acquisition.unreadable[0][0], acquisition.unreadable[-1][1])
        if core.needs_write or acquisition.unreadable:
            self.wake()
        if payloads:
            return acquisition.ranges, payloads
        if acquisition.error:
            raise KafkaError(acquisition.error)
        return None

    def _end_disk_wait(self) -> None:
        self.awaits_disk = False
        self.wake()

    def _report_unreadable(self, first: int, end: int) -> None:
        if (now := self._now()) >= self._reports_at:
            self._reports_at = now + REPORT_INTERVAL
            self._events().warning(
                "share.unreadable", offset=first, end=end, awaits_repair=self._batches.can_be_repaired
            )

    def claims_in(self, batches: Sequence[AcknowledgementBatch]) -> dict[int, int]:
        """The claims to records that the log has not lost, and no later member has got. See `claims_of`."""
        return claims_of(batches, self._is_kept, self._stored_epoch)

    def note_report(self, member: str) -> None:
        """Note that a member has nothing left to claim."""
        if self._roll_call is not None:
            self._roll_call.note_report(member)

    def _is_kept(self, epoch: int, offset: int) -> bool:
        log = self.replica.log
        found, end = log.end_offset_for_epoch(epoch)
        return offset < log.start_offset or (found == epoch and offset < end)

    def acknowledge(
        self, member: str, ranges: Sequence[Acknowledged], claims: Mapping[int, int], request: AwaitedWrite
    ) -> bool:
        """Note acknowledgements for the next write. Raises KafkaError; only claims have had an effect then.

        Returns whether `request.write_ended` will be called. Renewals alone need no write.
        """
        core = self.core
        now = self._now()
        self.wake()
        if core is None and claims:
            self._stays_until = now + CLAIM_GRACE
            self.load()
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the share partition is loading")
        if core is None:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, "no record is acquired")
        if claims:
            ranges = core.claim(member, ranges, claims, now)
        if not core.acknowledge(member, ranges, now) and (not claims or self._is_leased(now)):
            return False
        self._for_next_write.append(request)
        return True

    def release_member(self, member: str, *, is_lost: bool) -> None:
        """Release the member's records."""
        if self.core is not None and self.core.release_member(member, is_lost=is_lost):
            self.wake()

    def follow_settings(self) -> None:
        """Apply the group's current settings."""
        if self.core is not None and self.core.settings != (
            settings := self._context.settings(self.group_id)
        ):
            self.core.settings = settings
            self.wake()

    @property
    def yields_retention(self) -> bool:
        """See `DeadLetterWriter.yields_retention`."""
        return self._dead_letters is not None and self._dead_letters.yields_retention

    def summary(self) -> ShareSummary | None:
        """The figures; None unless the state is loaded."""
        core = self.core
        replica = self.replica
        if core is None or self._state is State.CLOSED or replica.role is not self.role:
            return None
        start = max(core.start, replica.log.start_offset)
        end = self._log_end(core)
        depth = core.depth(start, end)
        problem = self._dead_letters and self._dead_letters.problem
        if depth:
            self._find_oldest()
        else:
            self._oldest_ms = NO_TIMESTAMP
        return ShareSummary(
            self.group_id,
            replica.topic,
            replica.index,
            start_offset=start,
            end_offset=end,
            depth=depth,
            in_flight=core.records_in(Phase.ACQUIRED),
            backing_off=core.records_in(Phase.BACKING_OFF) + core.records_in(Phase.HELD_BACK),
            awaiting_dead_letter=core.awaiting_dead_letter,
            oldest_timestamp_ms=self._oldest_ms,
            dead_letter_problem=str(problem or ""),
            counters=replace(core.counters),
        )

    def _find_oldest(self) -> None:
        """Renew the timestamp of the oldest task. During a load, the last known timestamp stays."""
        if self.replica.role is self.role and self.core is not None:
            if isinstance(found := timestamp_at(self.replica, self.core.start), Load):
                start_load(found, self._find_oldest)
            else:
                self._oldest_ms = found

    # -- the work of one pass ---------------------------------------------------------------------

    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        core = self.core
        if partition.role is not self.role or (self.waiting and core and core.supply(self._log_end(core))):
            self.wake()

    def wake(self) -> None:
        """Schedule `_work`. The acknowledgements of one pass of the event loop thus share one write."""
        if not self.is_awake:
            self.is_awake = True
            self._loop.call_soon(self._context.broker.turns.lane.call, self._work)

    def _work(self) -> None:
        self.is_awake = False
        core = self.core
        if self._state is State.CLOSED:
            return
        is_idle = not self.sessions and (core is None or core.is_at_rest)
        if is_idle and self._now() < self._stays_until:
            is_idle = False
            self._set_timer(self._stays_until)
        if self.replica.role is not self.role or (is_idle and not (self._in_write or self._for_next_write)):
            self.close()
        elif core is None:
            if self.waiting:
                self.load()
        else:
            if self._state is State.LOADED and (core.needs_write or self.unleased or self._for_next_write):
                self._begin_write(core)
            if core.awaiting_dead_letter and (self._dead_letters is None or self._dead_letters.task.done()):
                self._dead_letters = DeadLetterWriter(
                    self._context, self.replica, core, self._events(), self.wake
                )
            self._set_timer(core.next_deadline)
            if self.waiting:
                self._serve(core)

    def _begin_write(self, core: SharePartition) -> None:
        """Send all changes so far to the share coordinator."""
        self._state = next_state(self._state, Event.BEGAN)
        self._in_write = self._for_next_write
        self._for_next_write = []
        self._context.persister.write(core.begin_write(), partial(self._end_write, core, self._now()))

    def _end_write(self, core: SharePartition, began: float, outcome: Outcome) -> None:
        """Let the write's changes take effect, or undo them. Then tell the requests that await the write."""
        code = outcome if isinstance(outcome, ErrorCode) else ErrorCode.NONE
        if self._state is State.CLOSED:
            return  # `close` has told the requests
        if code in _FINAL_ERRORS:
            self.close(_FINAL_ERRORS[code])
            return
        if code:
            core.write_failed()
            self._back_off()
        else:
            self._state = next_state(self._state, Event.SUCCEEDED)
            self._backoff.reset()
            self._lease_end = began + LEASE
            core.write_succeeded(self._now())
            self._batches.finish(core.start)
        self.wake()
        unleased = self.unleased
        self.unleased = {}
        for fetch in unleased:
            self._loop.call_soon(fetch.attempt)
        requests = self._in_write
        self._in_write = []
        for request in requests:
            request.write_ended(self.replica.key, code)

    def _back_off(self) -> None:
        """Wait after a failed read or write, longer each time."""
        self._state = next_state(self._state, Event.FAILED)
        self._load_or_backoff = self._loop.call_later(self._backoff.next(), self._end_backoff)

    def _end_backoff(self) -> None:
        self._state = next_state(self._state, Event.BACKOFF_ENDED)
        self.wake()

    def _serve(self, core: SharePartition) -> None:
        """Offer the records to the oldest fetches, until no record is left."""
        end = self._log_end(core)
        served = 0
        told = 0
        if core.supply(end):
            for fetch in tuple(self.waiting):
                supply = core.supply(end)
                if not supply or self._state is State.CLOSED:
                    return
                if served == FETCHES_PER_STEP:
                    self.wake()
                    return
                if fetch.only_watches and told >= supply:
                    self._set_timer(0.0)  # in case the members that were told do not come
                elif fetch.attempt():
                    served += 1
                    told += fetch.only_watches

    def _set_timer(self, deadline: float) -> None:
        """Fire at `deadline` at the latest. An early timer is left alone: most locks end by themselves."""
        if deadline < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = deadline
            delay = max(deadline - self._now(), TIMER_GRAIN)
            self._timer = self._loop.call_later(delay, self._timer_fired)

    def _timer_fired(self) -> None:
        self._timer = None
        self._timer_at = inf
        if self.core is not None and self.core.next_deadline <= (now := self._now()):
            self.core.expire(now)
        self.wake()

    # -- loading and closing ----------------------------------------------------------------------

    def load(self) -> None:
        """Begin to read the stored state, unless that has begun."""
        if self._state is State.UNLOADED:
            self._state = next_state(self._state, Event.BEGAN)
            self._load_or_backoff = self._context.tasks.start(self._load())

    async def _load(self) -> None:
        context = self._context
        replica = self.replica
        key = ShareKey(self.group_id, UUID(bytes=replica.key[0]), replica.index)
        try:
            stored = await self._read_state(key)
            has_predecessor = self.role.epoch > 0 and stored.start_offset != UNSET
            if has_predecessor:
                await asyncio.sleep(LEASE)
            start = await self._first_offset() if stored.start_offset == UNSET else stored.start_offset
        except KafkaError as error:
            self.load_error = _FINAL_ERRORS.get(error.code, ErrorCode.NONE)
            if self._backoff.is_last_doubling:
                self._events().warning("share.load_delayed", reason=str(error))
            self._back_off()
        except StorageError as error:
            context.broker.on_failure(error)
            self._back_off()
        else:
            settings = context.settings(self.group_id)
            self.core = SharePartition(key, self.role.epoch, settings, stored, start, self._now())
            self._stored_epoch = stored.leader_epoch
            if has_predecessor:
                self.core.revalidate()  # the offsets may have been reset during the wait
                is_inherited = stored.leader_epoch != self.role.epoch and not self._found_no_state
                if is_inherited and isinstance(self.role, LeaderRole):
                    self._await_claims(self.core, self.role.start_offset)
            self._state = next_state(self._state, Event.SUCCEEDED)
            self._backoff.reset()
            self.load_error = ErrorCode.NONE
            if self.core.end > replica.log.end_offset:
                self._events().warning("share.ahead_of_log", offset=self.core.end, end=replica.log.end_offset)
            self.wake()

    def _await_claims(self, core: SharePartition, inherited_end: int) -> None:
        def reported() -> list[str]:
            key = self.replica.key
            epoch = self.role.epoch
            return [session.reporter for session in self.sessions if session.report_epochs.get(key) == epoch]

        def end_grace() -> None:
            core.end_grace(self._now())
            self.wake()

        core.await_claims(inherited_end, self._now())
        if core.awaits_claims:
            find_claimers = partial(self._context.find_claimers, self.group_id, self.replica.topic)
            self._roll_call = RollCall(find_claimers, reported, end_grace)
            self._calling = self._context.tasks.start(self._roll_call.run(CLAIM_GRACE))

    async def _read_state(self, key: ShareKey) -> StoredState:
        """Read the state, and rewind it if it covers records that the log has lost. Raises KafkaError.

        Other records take the lost offsets, and would count as finished.
        """
        persister = self._context.persister
        log = self.replica.log
        try:
            stored = await persister.read(key, self.role.epoch)
        except KafkaError as error:
            is_missing = error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            self._found_no_state |= is_missing
            if not is_missing or not await self._context.report_missing(key):
                raise
            stored = await persister.read(key, self.role.epoch)
        if stored.leader_epoch == self.role.epoch or stored.start_offset == UNSET:
            return stored
        reached = stored.batches[-1][1] + 1 if stored.batches else stored.start_offset
        kept = log.end_offset_for_epoch(stored.leader_epoch).end_offset
        kept = log.end_offset if kept < 0 else kept
        if reached <= kept:
            return stored
        self._check_role()
        start = min(stored.start_offset, kept)
        self._events().warning("share.rewound", offset=reached, start=start)
        await persister.rewind(key, stored.state_epoch, start)
        return await persister.read(key, self.role.epoch)

    async def _first_offset(self) -> int:
        """Resolve `share.auto.offset.reset`. Raises KafkaError, StorageError."""
        context = self._context
        replica = self.replica
        self._check_role()
        reset = context.settings(self.group_id).auto_offset_reset
        if reset == "earliest":
            return replica.log.start_offset
        end = replica.latest_offset(read_committed=False)
        if reset == "latest":
            return end
        search = CommittedReader(replica).search_by_time(max(0, context.broker.clock.wall_ms() - reset), end)
        found = await context.records.search(search)
        return end if found is None else found.offset

    def _check_role(self) -> None:
        if self.replica.role is not self.role:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def close(self, code: ErrorCode = ErrorCode.NOT_LEADER_OR_FOLLOWER) -> None:
        """Forget the locks, fail the pending acknowledgements, and let the waiting fetches look again."""
        if self._state is State.CLOSED:
            return
        self._state = next_state(self._state, Event.ENDED)
        self.replica.watchers.pop(self, None)
        writing = None if self._dead_letters is None else self._dead_letters.task
        for pending in (self._timer, self._load_or_backoff, self._calling, writing):
            if pending is not None:
                pending.cancel()
        self._batches.clear()
        self._on_closed(self)
        # Not at once: a request may be closing this share partition in the middle of its own attempt.
        for request in (*self._in_write, *self._for_next_write):
            self._loop.call_soon(request.write_ended, self.replica.key, code)
        for fetch in self.waiting:
            self._loop.call_soon(fetch.attempt)
        self._in_write = []
        self._for_next_write = []

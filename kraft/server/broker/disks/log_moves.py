"""Moves replicas between this broker's log directories (KIP-113).

1. A request creates the future log, the directory `topic-partition.<topic id>-future` in the target.
2. The files of one log at a time are copied in rounds (`logstore.moving`). The replica serves meanwhile, and
   may change its role. Only its compaction pauses.
3. When little is left, the future log takes the place of the log (`future_logs`).

A future log never counts as a copy of its partition. After a restart its move begins again.
"""

import asyncio
import contextlib
from collections.abc import Callable
from math import inf
from typing import Final, NamedTuple
from uuid import UUID

import msgspec

from kafkawire.aliases import TopicIdPartition
from kraft.process.clock import Clock
from kraft.process.events import Events
from kraft.server.broker.disks.future_logs import OBSTACLES
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_names import parent_of
from kraft.server.stepping.spread import spread
from logstore.disk.storage import StorageError, StorageFullError
from logstore.moving import LogCopy
from logstore.steps import LogSteps, run
from replication.holds import CommitHold
from replication.partition import LocalReplica
from replication.replicas import Replicas

LAST_ROUND_BYTES: Final = 256 * 1024
"""The most bytes of the last round, which delays acknowledgements. A round that leaves more doubles this."""
MAX_LAST_ROUND_BYTES: Final = 16 * 1024 * 1024
"""Also the most bytes that the swap copies on the event loop."""
RETRY_AFTER: Final = 0.1
"""Seconds before the next move's turn, after a move that cannot end yet."""


class FutureLog(NamedTuple):
    """The progress of a move: bytes in the `target` directory, and offsets that are still missing there."""

    target: str
    size: int
    offset_lag: int


class _Move(msgspec.Struct):
    replica: LocalReplica
    copy: LogCopy
    last_round_bytes: int = LAST_ROUND_BYTES

    @property
    def target(self) -> str:
        return parent_of(self.copy.directory)


HOLD: Final = "log move"


class _GivenUpError(Exception):
    """The move cannot go on. The replica stays where it is."""


class LogMoves:
    """The moves of one broker. `bytes_per_second` returns the current throttle."""

    def __init__(
        self,
        replicas: Replicas,
        directories: LogDirectories,
        clock: Clock,
        bytes_per_second: Callable[[], float],
    ) -> None:
        self._replicas = replicas
        self._directories = directories
        self._states = directories.states
        self._clock = clock
        self._bytes_per_second = bytes_per_second
        self._moves: dict[TopicIdPartition, _Move] = {}
        self._has_moves = asyncio.Event()
        self._events = Events("log")

    def __len__(self) -> int:
        return len(self._moves)

    def future_of(self, replica: LocalReplica) -> FutureLog | None:
        """The progress of a replica's move, or None."""
        move = self._moves.get(replica.key)
        if move is None or move.replica is not replica or self._why_impossible(move):
            return None
        return FutureLog(move.target, move.copy.size, move.copy.offset_lag)

    def request(self, replica: LocalReplica, target: str) -> None:
        """Move a replica to an online directory, in place of its earlier move. Raises StorageError.

        The replica's present directory only cancels the earlier move.
        """
        earlier = self._moves.get(replica.key)
        if earlier is not None:
            if earlier.replica is replica and earlier.target == target:
                return
            self._give_up(earlier, "another directory was requested")
        if parent_of(replica.log.directory) != target:
            future = self._directories.futures.create(replica, target)
            self._moves[replica.key] = _Move(replica, replica.log.copy_to(future))
            self._has_moves.set()
            self._events.info("log.move_began", **_name(replica), to=target, bytes=replica.log.size)

    def resume(self) -> None:
        """Take up the moves of the previous process. Call it once the logs are open. Raises StorageError."""
        for key, future in self._directories.futures.take_found():
            replica = self._replicas.by_key(key)
            target = parent_of(future)
            with self._states.tolerating(), contextlib.suppress(StorageFullError):
                if replica is None or key in self._moves or parent_of(replica.log.directory) == target:
                    self._directories.futures.discard(future)
                elif target in self._states.online:
                    self.request(replica, target)

    async def run(self) -> None:
        """Move logs until cancelled. Raises StorageError for a failure that the broker does not survive."""
        while True:
            if not self._moves:
                self._has_moves.clear()
                await self._has_moves.wait()
                continue
            move = next(iter(self._moves.values()))
            try:
                await self._advance(move)
            except FileNotFoundError:
                self._give_up(move, "the future log is gone")
            except (_GivenUpError, *OBSTACLES) as reason:
                self._give_up(move, str(reason))
            except StorageError as error:
                if not self._states.survives(error):
                    raise
                self._give_up(move, str(error))
            except asyncio.CancelledError:
                self._acknowledge_again(move.replica)
                raise
            self._acknowledge_again(move.replica)
            await asyncio.sleep(0)

    async def _advance(self, move: _Move) -> None:
        """Copy one round, and end the move if little is left. A move that must wait lets the others pass."""
        replica = move.replica
        copy = move.copy
        self._check(move)
        if self._may_count_in(replica, move.target):
            replica.log.is_moving = True
            steps = self._directories.futures.copy_steps(replica, copy)
            await self._take(steps, move, self._bytes_per_second)
        replica.log.is_moving = self._may_count_in(replica, move.target)
        replica.log.write_at_once(replica.log.is_moving and copy.work_left <= MAX_LAST_ROUND_BYTES)
        if replica.log.is_moving and copy.can_be_exact:
            if copy.work_left > move.last_round_bytes:
                move.last_round_bytes = min(2 * move.last_round_bytes, MAX_LAST_ROUND_BYTES)
                return
            if await self._end(move):
                return
            self._check(move)
        self._moves[replica.key] = self._moves.pop(replica.key)
        await asyncio.sleep(RETRY_AFTER)

    async def _take(
        self, steps: LogSteps[None], move: _Move, rate: Callable[[], float] = lambda: inf
    ) -> None:
        with contextlib.closing(steps):
            await spread(steps, self._clock, rate, lambda: self._check(move))
        self._check(move)

    def _may_count_in(self, replica: LocalReplica, target: str) -> bool:
        """Whether the replica's log would count in `target`. If not, the replica must join the ISR first."""
        tied = self._states.tied_to(UUID(bytes=replica.key[0]), replica.index)
        return tied is None or target in tied

    async def _end(self, move: _Move) -> bool:
        """Swap the logs. False if the log has changed too much meanwhile."""
        futures = self._directories.futures
        replica = move.replica
        copy = move.copy
        source = parent_of(replica.log.directory)
        history = copy.history
        if futures.has_other_log(replica, move.target):
            raise _GivenUpError("the target has another log of this partition")

        def may_swap() -> bool:
            is_wanted = not self._why_impossible(move) and self._may_count_in(replica, move.target)
            has_only_grown = copy.can_be_exact and copy.history == history
            return is_wanted and has_only_grown and copy.work_left <= MAX_LAST_ROUND_BYTES

        await self._take(futures.preparation_steps(replica, copy.directory), move)
        # From here on either copy may count after a power loss, and the new copy lacks the newest records.
        if _find_hold(replica) is None:
            replica.holds.place(CommitHold(HOLD))
        await self._take(copy.steps(), move)
        swap = futures.swap_steps(replica, copy, may_swap)
        try:
            await spread(swap, self._clock)
        except asyncio.CancelledError:  # the broker stops
            with self._states.tolerating(), contextlib.suppress(*OBSTACLES):
                run(swap)
            raise
        self._acknowledge_again(replica)
        if parent_of(replica.log.directory) == source:
            return False
        if self._moves.get(replica.key) is move:
            self._forget(move)
        self._events.info(
            "log.moved", **_name(replica), source=source, to=move.target, bytes=replica.log.size
        )
        return True

    def _acknowledge_again(self, replica: LocalReplica) -> None:
        with self._states.tolerating():
            self._replicas.up_to_date(replica.key)  # the errors of a failed log would blame a healthy disk
            hold = _find_hold(replica)
            if hold is not None and replica.log.failed is None:
                replica.holds.release(hold)
                replica.sync_if_required()
                replica.resume_commits(self._clock.monotonic())
                self._replicas.resume_after_change(replica)

    def _forget(self, move: _Move) -> None:
        del self._moves[move.replica.key]
        move.replica.log.is_moving = False
        move.replica.log.write_at_once(False)

    def _check(self, move: _Move) -> None:
        if reason := self._why_impossible(move):
            raise _GivenUpError(reason)

    def _why_impossible(self, move: _Move) -> str | None:
        replica = move.replica
        if self._moves.get(replica.key) is not move:
            return "the move was cancelled"
        if move.target in self._states.offline:
            return "the target is offline"
        if self._directories.reserve.volumes[move.target].is_full:
            return "the target is full"
        if replica.log.failed is not None:
            return "the replica is offline"
        return None if self._replicas.by_key(replica.key) is replica else "the replica has left the broker"

    def _give_up(self, move: _Move, reason: str) -> None:
        if self._moves.get(move.replica.key) is move:
            self._forget(move)
            self._events.warning("log.move_given_up", **_name(move.replica), to=move.target, reason=reason)
            with self._states.tolerating():
                self._directories.futures.discard(move.copy.directory)


def _name(replica: LocalReplica) -> dict[str, object]:
    return {"topic": replica.topic, "partition": replica.index}


def _find_hold(replica: LocalReplica) -> CommitHold[LocalReplica] | None:
    return next((hold for hold in replica.holds.on_commits if hold.name == HOLD), None)

"""Takes commands to the coordinators of share partitions, and repeats them while a coordinator moves.

A local coordinator is called directly. The commands of one pass of the event loop for another broker share
one call. Every command may be repeated or overtaken without harm (see `coordinator.share_state.batches`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any, Final, cast

from coordinator.placement import partition_of
from coordinator.share_state.batches import pack, unpack
from coordinator.share_state.formats import key_of, name_of, placement_key
from coordinator.share_state.shard import PackedState
from coordinator.share_state.values import UNSET, ShareKey, StateWrite, StoredState
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.coordination.host import resolve
from kraft.server.broker.shares.context import APPLY, FORGET, ShareContext
from kraft.server.broker.shares.state.coordinator import (
    COMMANDS_PER_CALL,
    INITIALIZE,
    READ,
    RESET,
    SUMMARY,
    WAITING_LETTERS,
    WRITE,
    Command,
    Outcome,
    ShareCoordinator,
    outcome_of,
)
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.errors import PeerError
from kraft.server.transport.messages import CallResult
from metadata.image import SHARE_GROUP_STATE

PATIENCE: Final = 10.0
"""Seconds for which a leader's read or write is repeated."""
SHORT_PATIENCE: Final = 3.0
"""The same for the group coordinator's commands, which a successor may repeat meanwhile."""
FIRST_PAUSE: Final = 0.01
LONGEST_PAUSE: Final = 0.2
CALLS_IN_FLIGHT: Final = 32
"""Calls to one broker. Further commands wait, and then share a call."""
FORGET_TIMEOUT: Final = 1.0
_LONGEST_CACHED: Final = 512

_UNAVAILABLE: Final = int(ErrorCode.COORDINATOR_NOT_AVAILABLE)
_FINAL: Final = frozenset(
    {
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.FENCED_STATE_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_SERVER_ERROR,
    }
)
"""Errors that a repetition would not change."""


class _Errand:
    """A command on its way. `done` gets the outcome. A number as `key` names a whole shard."""

    __slots__ = ("argument", "deadline", "done", "key", "kind", "pause")

    def __init__(
        self, kind: int, key: ShareKey | int, argument: Any, deadline: float, done: Callable[[Outcome], None]
    ) -> None:
        self.kind = kind
        self.key = key
        self.argument = argument
        self.deadline = deadline
        self.done = done
        self.pause = FIRST_PAUSE


class _Lane:
    """The commands that wait for a call to one broker."""

    __slots__ = ("senders", "waiting")

    def __init__(self) -> None:
        self.senders = 0
        self.waiting: list[tuple[_Errand, Command]] = []


def _place(key: ShareKey, partitions: int) -> tuple[int, bytes]:
    return partition_of(placement_key(key), partitions), name_of(key)


_known_place = lru_cache(16_384)(_place)


class StatePersister:
    """The stored state of all share partitions.

    The errors are FENCED_LEADER_EPOCH, FENCED_STATE_EPOCH, UNKNOWN_TOPIC_OR_PARTITION for a share partition
    without a state, and COORDINATOR_NOT_AVAILABLE, after which a change may or may not be stored.
    """

    def __init__(self, world: ShareContext) -> None:
        self.tasks = OwnedTasks(world.on_failure)
        self.coordinator = ShareCoordinator(world, self.tasks)
        self.on_reset: list[Callable[[ShareKey], None]] = []
        """Called on a partition's leader after a reset or deletion, unless the link fails."""
        self._world = world
        self._monotonic = world.clock.monotonic
        self._lanes: dict[int, _Lane] = {}

    def write(self, change: StateWrite, done: Callable[[ErrorCode], None]) -> None:
        """Store a change. `done` is called in a later pass: with NONE when the change is replicated."""
        argument = (
            change.state_epoch,
            change.leader_epoch,
            change.start_offset,
            change.delivery_complete_count,
            pack(change.batches),
        )
        deadline = self._monotonic() + PATIENCE
        self._send(_Errand(WRITE, change.key, argument, deadline, lambda outcome: done(_code(outcome))))

    async def read(self, key: ShareKey, leader_epoch: int) -> StoredState:
        """The state, for a leader whose epoch then fences its predecessors. Raises KafkaError."""
        state = _state(await self._ask(READ, key, leader_epoch, PATIENCE))
        if isinstance(state, ErrorCode):
            raise KafkaError(state)
        return state

    async def rewind(self, key: ShareKey, state_epoch: int, start_offset: int) -> None:
        """Reset the state of this state epoch. Raises KafkaError."""
        if code := _code(await self._ask(RESET, key, (state_epoch, start_offset), PATIENCE)):
            raise KafkaError(code)

    async def summaries(self, keys: Sequence[ShareKey]) -> list[StoredState | ErrorCode]:
        """The states without their batches."""
        return [_state(each) for each in await self._ask_all([(SUMMARY, key, None) for key in keys])]

    async def waiting_letters(self) -> tuple[dict[ShareKey, int], bool]:
        """The oldest offsets that await dead letters, and whether all coordinators have answered."""
        topic = self._world.metadata.image.topics.get(SHARE_GROUP_STATE)
        shards = range(0 if topic is None else len(topic.partitions))
        outcomes = await self._ask_all([(WAITING_LETTERS, index, None) for index in shards])
        answers = [cast("list[tuple[bytes, int]]", each) for each in outcomes if not isinstance(each, int)]
        waiting = {key_of(name): offset for answer in answers for name, offset in answer}
        return waiting, len(answers) == len(outcomes)

    async def change(self, commands: Sequence[tuple[int, ShareKey, int | None]]) -> list[ErrorCode]:
        """Run commands of the kinds INITIALIZE and RESET, with their start offsets, and DELETE.

        RESET and DELETE name the state epoch that they replace, so that a late copy spares a newer state.
        """
        replaced = [key for kind, key, _ in commands if kind != INITIALIZE]
        seen: dict[ShareKey, int] = {}
        for key, state in zip(replaced, await self.summaries(replaced), strict=True):
            if isinstance(state, StoredState):
                seen[key] = state.state_epoch
            elif state is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                seen[key] = UNSET
        sent = [
            (kind, key, start if kind == INITIALIZE else (seen[key], start))
            for kind, key, start in commands
            if kind == INITIALIZE or key in seen
        ]
        outcomes = iter(await self._ask_all(sent))
        return [
            _code(next(outcomes) if kind == INITIALIZE or key in seen else _UNAVAILABLE)
            for kind, key, _ in commands
        ]

    def _ask(self, kind: int, key: ShareKey | int, argument: Any, patience: float) -> asyncio.Future[Outcome]:
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        self._send(_Errand(kind, key, argument, self._monotonic() + patience, partial(resolve, future)))
        return future

    async def _ask_all(self, commands: Sequence[tuple[int, ShareKey | int, Any]]) -> list[Outcome]:
        """Ask in parts. The parts share their patience, so a dead coordinator is waited for once."""
        outcomes: list[Outcome] = []
        deadline = self._monotonic() + SHORT_PATIENCE
        for start in range(0, len(commands), COMMANDS_PER_CALL):
            patience = deadline - self._monotonic()
            part = commands[start : start + COMMANDS_PER_CALL]
            outcomes += await asyncio.gather(*(self._ask(*each, patience) for each in part))
        return outcomes

    # -- the way of a command ---------------------------------------------------------------------

    def _send(self, errand: _Errand) -> None:
        topic = self._world.metadata.image.topics.by_name.get(SHARE_GROUP_STATE)
        if topic is None or self.tasks.is_closed:
            # A share partition with writes has a state, so then only this broker's metadata are behind.
            is_missing = topic is None and errand.kind in (READ, SUMMARY)
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_missing else _UNAVAILABLE
            asyncio.get_running_loop().call_soon(self._settle, errand, code)
            return
        if isinstance(errand.key, int):
            index, name = errand.key % len(topic.partitions), b""
        else:
            place = _known_place if len(errand.key.group_id) <= _LONGEST_CACHED else _place
            index, name = place(errand.key, len(topic.partitions))
        leader, command = topic.partitions[index].leader, (errand.kind, index, name, errand.argument)
        if leader == self._world.replicas.local_id:
            self.coordinator.apply(command).add_done_callback(
                lambda done: self._settle(errand, outcome_of(done))
            )
            return
        lane = self._lanes.get(leader) or self._lanes.setdefault(leader, _Lane())
        lane.waiting.append((errand, command))
        if len(lane.waiting) == 1 and lane.senders < CALLS_IN_FLIGHT:
            lane.senders += 1
            self.tasks.start(self._deliver(leader, lane))

    async def _deliver(self, broker_id: int, lane: _Lane) -> None:
        timeout = self.coordinator.write_timeout + 1
        try:
            while lane.waiting:
                part, lane.waiting = lane.waiting[:COMMANDS_PER_CALL], lane.waiting[COMMANDS_PER_CALL:]
                outcomes: Sequence[Outcome] = [_UNAVAILABLE] * len(part)
                if (peer := self._world.peer(broker_id)) is not None:
                    with suppress(PeerError, KafkaError):
                        outcomes = (await peer.call(APPLY, [each for _, each in part], timeout=timeout)).value
                for (errand, _), outcome in zip(part, outcomes, strict=True):
                    self._settle(errand, outcome)
        finally:
            lane.senders -= 1

    def _settle(self, errand: _Errand, outcome: Outcome) -> None:
        if not isinstance(outcome, int) or outcome in _FINAL:
            errand.done(outcome)
        elif self.tasks.is_closed or self._monotonic() >= errand.deadline:
            errand.done(_UNAVAILABLE)
        else:
            asyncio.get_running_loop().call_later(errand.pause, self._send, errand)
            errand.pause = min(2 * errand.pause, LONGEST_PAUSE)

    # -- resets -----------------------------------------------------------------------------------

    async def forget(self, keys: Sequence[ShareKey]) -> None:
        """Tell the partitions' leaders of a reset. A leader that misses it is fenced at its next write."""
        by_leader: dict[int, list[bytes]] = {}
        for key in keys:
            partition = self._world.metadata.image.topics.partition(key.topic_id.bytes, key.partition)
            if partition is not None:
                by_leader.setdefault(partition.leader, []).append(name_of(key))
        await asyncio.gather(*(self._forget_at(*each) for each in by_leader.items()))

    async def _forget_at(self, broker_id: int, names: list[bytes]) -> None:
        with suppress(PeerError, KafkaError):
            for start in range(0, len(names), COMMANDS_PER_CALL):
                part = names[start : start + COMMANDS_PER_CALL]
                if broker_id == self._world.replicas.local_id:
                    self.forget_locally(part)
                    await asyncio.sleep(0)
                elif (peer := self._world.peer(broker_id)) is not None:
                    await peer.call(FORGET, part, timeout=FORGET_TIMEOUT)

    def forget_locally(self, names: Sequence[bytes]) -> CallResult:
        """Answer FORGET."""
        for key in map(key_of, names):
            for observer in self.on_reset:
                observer(key)
        return CallResult(None)


def _code(outcome: Outcome) -> ErrorCode:
    return ErrorCode(outcome) if isinstance(outcome, int) else ErrorCode.NONE


def _state(outcome: Outcome) -> StoredState | ErrorCode:
    if isinstance(outcome, int):
        return ErrorCode(outcome)
    state_epoch, leader_epoch, start_offset, complete, batches = cast("PackedState", outcome)
    return StoredState(state_epoch, leader_epoch, start_offset, complete, unpack(batches))

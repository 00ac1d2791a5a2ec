"""Takes commands to the coordinators of share partitions, and repeats them while a coordinator moves.

A local coordinator is called directly. The commands of one pass of the event loop for another broker share
one call. Every command may be repeated or overtaken without harm (see `coordinator.share_state.batches`).
Kafka's counterpart is `DefaultStatePersister`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from typing import Any, Final

import msgspec

from coordinator.share_state.batches import pack, unpack
from coordinator.share_state.commands import (
    DeleteState,
    FindArchiving,
    FindStarts,
    InitializeState,
    Outcome,
    PackedState,
    ReadState,
    ReadSummary,
    ResetState,
    StateCommand,
    StoredStart,
    WriteState,
    decode_outcome,
    encode_command,
)
from coordinator.share_state.dead_errors import pack_errors, unpack_errors
from coordinator.share_state.formats import key_of, name_of, placement_key
from coordinator.share_state.values import UNSET, ShareKey, StateWrite, StoredState
from kafkawire.coordinator_keys import partition_of
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.backoff import Backoff
from kraft.server.broker.shares.context import ShareContext
from kraft.server.broker.shares.state.coordinator import (
    APPLY,
    COMMANDS_PER_CALL,
    ShareCoordinator,
    outcome_of,
)
from kraft.server.stepping.later import resolve
from kraft.server.stepping.owned_tasks import OwnedTasks
from kraft.server.transport.errors import PeerError
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import Level, allows

RETRY_TIMEOUT: Final = 10.0
"""Seconds for which a leader's read or write is repeated."""
SHORT_RETRY_TIMEOUT: Final = 3.0
"""The same for the group coordinator's commands, which a successor may repeat meanwhile."""
FIRST_BACKOFF: Final = 0.01
LONGEST_BACKOFF: Final = 0.2
CALLS_IN_FLIGHT: Final = 32
"""Calls to one broker. Further commands wait, and then share a call."""
_LONGEST_CACHED_NAME: Final = 512

_UNAVAILABLE: Final = ErrorCode.COORDINATOR_NOT_AVAILABLE
_NO_STATE: Final = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
_NOT_REPEATED: Final = frozenset(
    {ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.FENCED_STATE_EPOCH, _NO_STATE, ErrorCode.UNKNOWN_SERVER_ERROR}
)
"""Errors that a repetition would not change."""


class _PendingCommand(msgspec.Struct):
    """A command that is repeated until `deadline`. `done` gets the outcome."""

    command: StateCommand
    deadline: float
    done: Callable[[Outcome], None]
    backoff: Backoff = msgspec.field(default_factory=partial(Backoff, FIRST_BACKOFF, LONGEST_BACKOFF))


class _SendQueue(msgspec.Struct):
    """The commands that wait for a call to one broker, each with its shard."""

    waiting: list[tuple[int, _PendingCommand]] = []
    calls: int = 0


class StatePersister:
    """The stored state of all share partitions, wherever their coordinators are.

    The errors are FENCED_LEADER_EPOCH, FENCED_STATE_EPOCH, UNKNOWN_TOPIC_OR_PARTITION for a share partition
    without a state, and COORDINATOR_NOT_AVAILABLE, after which a change may or may not be stored.
    """

    def __init__(self, context: ShareContext, coordinator: ShareCoordinator, tasks: OwnedTasks) -> None:
        self._context = context
        self._coordinator = coordinator
        self._tasks = tasks
        self._monotonic = context.clock.monotonic
        self._queues: defaultdict[int, _SendQueue] = defaultdict(_SendQueue)

    # -- the way of a command ---------------------------------------------------------------------

    def write(self, change: StateWrite, done: Callable[[Outcome], None]) -> None:
        """Store a change. `done` is called in a later pass: with an error, or with None after the commit."""
        if change.errors and not allows(self._context.metadata.image, Level.CHECKED_BACKUPS):
            change = msgspec.structs.replace(change, errors={})
        self._send(_PendingCommand(_write_command(change), self._monotonic() + RETRY_TIMEOUT, done))

    def _send(self, pending: _PendingCommand) -> None:
        """Give a command to the leader of its shard. `_finish_or_retry` gets the outcome."""
        command = pending.command
        topic = self._context.metadata.image.topics.by_name.get(SHARE_GROUP_STATE)
        if topic is None or self._tasks.is_closed:
            # A share partition with writes has a state, so then only this broker's metadata are behind.
            code = (
                _NO_STATE if topic is None and isinstance(command, ReadState | ReadSummary) else _UNAVAILABLE
            )
            asyncio.get_running_loop().call_soon(self._finish_or_retry, pending, code)
            return
        shard = _shard_of(command, len(topic.partitions))
        leader = topic.partitions[shard].leader
        if leader == self._context.node_id:
            applied = self._coordinator.apply(shard, command)
            applied.add_done_callback(lambda future: self._finish_or_retry(pending, outcome_of(future)))
            return
        queue = self._queues[leader]
        queue.waiting.append((shard, pending))
        if len(queue.waiting) == 1 and queue.calls < CALLS_IN_FLIGHT:
            queue.calls += 1
            self._tasks.start(self._call_remote(leader, queue))

    async def _call_remote(self, broker_id: int, queue: _SendQueue) -> None:
        """Send the queue to `ShareCoordinator.apply_all` of another broker, until the queue is empty."""
        timeout = self._coordinator.write_timeout + 1
        try:
            while queue.waiting:
                sent = queue.waiting[:COMMANDS_PER_CALL]
                queue.waiting = queue.waiting[COMMANDS_PER_CALL:]
                values: Sequence[object] = [_UNAVAILABLE] * len(sent)
                if (peer := self._context.peer(broker_id)) is not None:
                    commands = [encode_command(shard, pending.command) for shard, pending in sent]
                    with suppress(PeerError, KafkaError):
                        values = (await peer.call(APPLY, commands, timeout=timeout)).value
                for (_, pending), value in zip(sent, values, strict=True):
                    self._finish_or_retry(pending, decode_outcome(pending.command, value))
        finally:
            queue.calls -= 1

    def _finish_or_retry(self, pending: _PendingCommand, outcome: Outcome) -> None:
        if not isinstance(outcome, ErrorCode) or outcome in _NOT_REPEATED:
            pending.done(outcome)
        elif self._tasks.is_closed or self._monotonic() >= pending.deadline:
            pending.done(_UNAVAILABLE)
        else:
            asyncio.get_running_loop().call_later(pending.backoff.next(), self._send, pending)

    # -- the other commands -----------------------------------------------------------------------

    async def read(self, key: ShareKey, leader_epoch: int) -> StoredState:
        """The state, for a leader whose epoch then fences its predecessors. Raises KafkaError."""
        command = ReadState(name_of(key), leader_epoch)
        state = _state_of(await self._ask(command, self._monotonic() + RETRY_TIMEOUT))
        if isinstance(state, ErrorCode):
            raise KafkaError(state)
        return state

    async def rewind(self, key: ShareKey, state_epoch: int, start_offset: int) -> None:
        """Reset the state of this state epoch, for a leader. Raises KafkaError."""
        command = ResetState(name_of(key), state_epoch, start_offset)
        if isinstance(outcome := await self._ask(command, self._monotonic() + RETRY_TIMEOUT), ErrorCode):
            raise KafkaError(outcome)

    async def summaries(self, keys: Sequence[ShareKey]) -> list[StoredState | ErrorCode]:
        """The states without their batches."""
        return [
            _state_of(outcome) for outcome in await self._ask_all([ReadSummary(name_of(key)) for key in keys])
        ]

    async def peek(self, keys: Sequence[ShareKey]) -> list[StoredState | ErrorCode]:
        """The states as `read` gives them. The read names the stored leader epoch, and so fences nobody."""
        states = await self.summaries(keys)
        reads = {
            position: ReadState(name_of(keys[position]), state.leader_epoch)
            for position, state in enumerate(states)
            if isinstance(state, StoredState)
        }
        for position, outcome in zip(reads, await self._ask_all(list(reads.values())), strict=True):
            states[position] = _state_of(outcome)
        return states

    async def write_all(self, changes: Sequence[StateWrite]) -> bool:
        """Store changes for a mirror. Returns whether all are committed."""
        return not await self._failed_among({change.key: _write_command(change) for change in changes})

    async def find_archiving(self) -> tuple[dict[ShareKey, int], bool]:
        """The oldest offsets that await dead letters, and whether all coordinators have answered."""
        found, is_complete = await self._ask_shards(FindArchiving)
        return {key_of(name): offset for name, offset in found}, is_complete

    async def find_starts(self) -> tuple[list[StoredStart], bool]:
        """The start offsets of all share partitions, and whether all coordinators have answered."""
        return await self._ask_shards(FindStarts)

    async def _ask_shards(self, command: type[FindArchiving | FindStarts]) -> tuple[list[Any], bool]:
        topic = self._context.metadata.image.topics.get(SHARE_GROUP_STATE)
        shards = range(0 if topic is None else len(topic.partitions))
        outcomes = await self._ask_all([command(shard) for shard in shards])
        replies = [outcome for outcome in outcomes if isinstance(outcome, list)]
        return [outcome for reply in replies for outcome in reply], len(replies) == len(outcomes)

    async def change(self, new: Mapping[ShareKey, int], old: Mapping[ShareKey, int | None]) -> set[ShareKey]:
        """Initialize `new` and replace `old` at the same time, so that neither holds up the other.

        Returns the keys that have failed.
        """
        not_initialized, not_replaced = await asyncio.gather(self.initialize(new), self._replace(old))
        return not_initialized | not_replaced

    async def initialize(self, starts: Mapping[ShareKey, int]) -> set[ShareKey]:
        """Create the missing states, with these start offsets. Returns the keys that have failed."""
        return await self._failed_among(
            {key: InitializeState(name_of(key), start) for key, start in starts.items()}
        )

    async def _replace(self, starts: Mapping[ShareKey, int | None]) -> set[ShareKey]:
        """Reset states to these start offsets. None deletes a state. Returns the keys that have failed.

        Each command names the state epoch that it replaces, so that a late copy spares a newer state.
        """
        commands: dict[ShareKey, StateCommand] = {}
        for (key, start), state in zip(starts.items(), await self.summaries(list(starts)), strict=True):
            if isinstance(state, StoredState) or state is _NO_STATE:
                name = name_of(key)
                seen = state.state_epoch if isinstance(state, StoredState) else UNSET
                commands[key] = DeleteState(name, seen) if start is None else ResetState(name, seen, start)
        return (starts.keys() - commands) | await self._failed_among(commands)

    async def _failed_among(self, commands: Mapping[ShareKey, StateCommand]) -> set[ShareKey]:
        outcomes = await self._ask_all(list(commands.values()))
        return {key for key, outcome in zip(commands, outcomes, strict=True) if outcome is not None}

    def _ask(self, command: StateCommand, deadline: float) -> asyncio.Future[Outcome]:
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        self._send(_PendingCommand(command, deadline, partial(resolve, future)))
        return future

    async def _ask_all(self, commands: Sequence[StateCommand]) -> list[Outcome]:
        """Ask in parts. The parts share their deadline, so a dead coordinator is waited for once."""
        outcomes: list[Outcome] = []
        deadline = self._monotonic() + SHORT_RETRY_TIMEOUT
        for start in range(0, len(commands), COMMANDS_PER_CALL):
            part = commands[start : start + COMMANDS_PER_CALL]
            outcomes += await asyncio.gather(*(self._ask(command, deadline) for command in part))
        return outcomes


def _write_command(change: StateWrite) -> WriteState:
    packed = PackedState(
        change.state_epoch,
        change.leader_epoch,
        change.start_offset,
        change.delivery_complete_count,
        pack(change.batches),
        pack_errors(change.errors) if change.errors else b"",
    )
    return WriteState(name_of(change.key), packed)


def _shard_of(command: StateCommand, shards: int) -> int:
    if isinstance(command, FindArchiving | FindStarts):
        return command.shard % shards
    return (_cached_place if len(command.name) <= _LONGEST_CACHED_NAME else _place)(command.name, shards)


def _place(name: bytes, shards: int) -> int:
    return partition_of(placement_key(key_of(name)), shards)


_cached_place = lru_cache(16_384)(_place)


def _state_of(outcome: Outcome) -> StoredState | ErrorCode:
    if isinstance(outcome, PackedState):
        state_epoch, leader_epoch, start_offset, complete, batches, errors = outcome
        return StoredState(
            state_epoch, leader_epoch, start_offset, complete, unpack(batches), unpack_errors(errors)
        )
    assert isinstance(outcome, ErrorCode)
    return outcome

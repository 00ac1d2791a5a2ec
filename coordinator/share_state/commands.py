"""The commands to a share coordinator, their outcomes, and their form between brokers.

The commands stand for Kafka's five ShareGroupState requests. A command names its share partition as in
`formats`. Between brokers a command is [kind, partition of `__share_group_state`, name, argument], and an
outcome is an error code or the reply. Brokers of 0.5.0 read and write the same form.
"""

from typing import Any, NamedTuple

import msgspec

from kafkawire.errors import ErrorCode


class PackedState(NamedTuple):
    """A `StoredState`, or a change of it, with packed batches and errors (see `batches`, `dead_errors`)."""

    state_epoch: int
    leader_epoch: int
    start_offset: int
    complete: int
    batches: bytes
    errors: bytes = b""

    def for_peer(self) -> tuple[object, ...]:
        """The fields for another broker. Brokers before 0.11.0 know no errors, and never get any."""
        return tuple(self) if self.errors else self[:-1]


class WriteState(msgspec.Struct, frozen=True):
    """Store a leader's change."""

    name: bytes
    change: PackedState


class ReadState(msgspec.Struct, frozen=True):
    """Reply with the state, and fence the leaders before `leader_epoch`."""

    name: bytes
    leader_epoch: int


class ReadSummary(msgspec.Struct, frozen=True):
    """Reply with the state, without its batches."""

    name: bytes


class InitializeState(msgspec.Struct, frozen=True):
    """Create the state, unless it exists."""

    name: bytes
    start_offset: int


class ResetState(msgspec.Struct, frozen=True):
    """Replace the state of `state_epoch` by a new state."""

    name: bytes
    state_epoch: int
    start_offset: int


class DeleteState(msgspec.Struct, frozen=True):
    """Delete the state of `state_epoch`."""

    name: bytes
    state_epoch: int


class FindArchiving(msgspec.Struct, frozen=True):
    """Reply with the shard's share partitions whose records await dead letters."""

    shard: int


class FindStarts(msgspec.Struct, frozen=True):
    """Reply with the start offsets of the shard's share partitions. Needs `cluster.version` 8."""

    shard: int


class StoredStart(NamedTuple):
    """The start offset of a share partition, which belongs to the log of the leader epoch `log_epoch`.

    `open_offset` is the first offset that is neither finished nor awaits its dead letter.
    """

    name: bytes
    offset: int
    log_epoch: int
    open_offset: int


StateCommand = (
    WriteState
    | ReadState
    | ReadSummary
    | InitializeState
    | ResetState
    | DeleteState
    | FindArchiving
    | FindStarts
)
Archiving = list[tuple[bytes, int]]
"""Names, each with the oldest offset that awaits a dead letter."""
Outcome = ErrorCode | PackedState | Archiving | list[StoredStart] | None
"""A command's error, or its reply. A change has the reply None."""


def encode_command(shard: int, command: StateCommand) -> tuple[int, int, bytes, object]:
    """The command for another broker."""
    match command:
        case WriteState(name, change):
            return 0, shard, name, change.for_peer()
        case ReadState(name, leader_epoch):
            return 1, shard, name, leader_epoch
        case ReadSummary(name):
            return 2, shard, name, None
        case InitializeState(name, start_offset):
            return 3, shard, name, start_offset
        case ResetState(name, state_epoch, start_offset):
            return 4, shard, name, (state_epoch, start_offset)
        case DeleteState(name, state_epoch):
            return 5, shard, name, (state_epoch, None)
        case FindArchiving():
            return 6, shard, b"", None
        case FindStarts():
            return 7, shard, b"", None


def decode_command(value: Any) -> tuple[int, StateCommand | None]:
    """The inverse of `encode_command`. None stands for a command that this version does not know."""
    kind, shard, name, argument = value
    command: StateCommand | None = None
    match kind, argument:
        case 0, [*change]:
            command = WriteState(name, PackedState(*change))
        case 1, leader_epoch:
            command = ReadState(name, leader_epoch)
        case 2, _:
            command = ReadSummary(name)
        case 3, start_offset:
            command = InitializeState(name, start_offset)
        case 4, [state_epoch, start_offset]:
            command = ResetState(name, state_epoch, start_offset)
        case 5, [state_epoch, _]:
            command = DeleteState(name, state_epoch)
        case 6, _:
            command = FindArchiving(shard)
        case 7, _:
            command = FindStarts(shard)
    return shard, command


def encode_outcome(outcome: Outcome) -> object:
    """The outcome for another broker."""
    if isinstance(outcome, PackedState):
        return outcome.for_peer()
    return int(outcome) if isinstance(outcome, ErrorCode) else outcome


def decode_outcome(command: StateCommand, value: Any) -> Outcome:
    """The inverse of `encode_outcome`. An error code of a later version is UNKNOWN_SERVER_ERROR."""
    if isinstance(value, int):
        return ErrorCode.of(value)
    match command:
        case ReadState() | ReadSummary():
            return PackedState(*value)
        case FindArchiving():
            return [(name, offset) for name, offset in value]
        case FindStarts():
            return [StoredStart(*fields) for fields in value]
    return None

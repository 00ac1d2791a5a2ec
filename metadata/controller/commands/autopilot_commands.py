"""The autopilot's commands. They arise on the active controller, and no node sends them."""

from uuid import UUID

import msgspec

from metadata.records import MoveReason


class Move(msgspec.Struct, frozen=True):
    """Take a partition of `size` bytes from `before` to `target`, unless its epoch has changed."""

    topic: str
    topic_id: UUID
    partition: int
    partition_epoch: int
    before: tuple[int, ...]
    target: tuple[int, ...]
    reason: MoveReason
    size: int = 0


class Withdrawal(msgspec.Struct, frozen=True):
    """Take a new replica that is not in sync out of a running move, unless the epoch has changed."""

    topic: str
    topic_id: UUID
    partition: int
    partition_epoch: int
    broker_id: int


class Steer(msgspec.Struct, frozen=True):
    """Carry out a plan as far as it still applies, and tidy up after the moves that have ended.

    `grown` are topics whose default `min.insync.replicas` is due to change. `rate` throttles all moves.
    """

    rate: int
    moves: tuple[Move, ...] = ()
    withdrawals: tuple[Withdrawal, ...] = ()
    grown: tuple[UUID, ...] = ()


class SteerReply(msgspec.Struct, frozen=True):
    """The parts of the plan that were carried out. `secured` topics got `min.insync.replicas=2`."""

    moves: tuple[Move, ...] = ()
    withdrawals: tuple[Withdrawal, ...] = ()
    secured: tuple[str, ...] = ()


class SetDrain(msgspec.Struct, frozen=True):
    """Begin or undo a drain. Raises INVALID_REQUEST if the replicas would have no place."""

    broker_id: int
    is_drained: bool = True
    moves_placed: bool = False


class SetPaused(msgspec.Struct, frozen=True):
    """Pause or resume the autopilot."""

    is_paused: bool


class ReleaseTopic(msgspec.Struct, frozen=True):
    """Let the autopilot move the replicas that a user has placed. Raises UNKNOWN_TOPIC_OR_PARTITION."""

    name: str


AutopilotCommand = Steer | SetDrain | SetPaused | ReleaseTopic

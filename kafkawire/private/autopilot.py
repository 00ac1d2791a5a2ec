"""The calls that show and steer the autopilot."""

from typing import Final, Literal

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.private.call import Nothing, PrivateCall

AutopilotState = Literal["off", "paused", "waiting", "working", "resting"]
PilotedNodeState = Literal["up", "down", "lost", "draining", "drained"]


class PilotedNode(msgspec.Struct, frozen=True):
    """A node as the autopilot sees it. `disk_used` is a share of the space outside the reserve.

    Without `is_size_known`, the broker has reported no sizes, and `bytes` is 0.
    """

    node_id: int
    state: PilotedNodeState
    vote: Literal["voter", "learner", "none"]
    rack: str | None
    replicas: int
    leaders: int
    bytes: int
    disk_used: float | None
    is_size_known: bool = True


class PilotedMove(msgspec.Struct, frozen=True):
    """A running or planned change of a partition's replicas. `reason` is one word, and `why` a clause.

    Without `is_size_known`, the partition's leader has reported no sizes, and `to_copy` is 0.
    """

    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]
    reason: str
    why: str
    to_copy: int
    copied: int
    is_size_known: bool = True


class Hindrance(msgspec.Struct, frozen=True):
    """A sentence that says why something stays undone, and the node that it is about."""

    text: str
    node_id: int | None = None


class PastAction(msgspec.Struct, frozen=True):
    """A sentence about an action of the active controller."""

    time_ms: int
    text: str


class AutopilotStatus(msgspec.Struct, frozen=True):
    """The autopilot's work. While it is off or paused, `planned` and `steps` show what it would do.

    `steps` are the planned actions that move no replica. `waits` end by themselves, and `obstacles` do not.
    """

    state: AutopilotState
    summary: str
    controller_id: int
    is_paused: bool
    bytes_per_second: int
    nodes: tuple[PilotedNode, ...]
    running: tuple[PilotedMove, ...]
    planned: tuple[PilotedMove, ...]
    steps: tuple[str, ...]
    waits: tuple[str, ...]
    obstacles: tuple[Hindrance, ...]
    history: tuple[PastAction, ...] = ()


class PauseChoice(msgspec.Struct, frozen=True):
    """Pause, or resume."""

    is_paused: bool


class DrainChoice(msgspec.Struct, frozen=True):
    """Drain a broker, or undo its drain. With `moves_placed`, replicas that a user has placed move too."""

    broker_id: int
    is_drained: bool = True
    moves_placed: bool = False


class TopicChoice(msgspec.Struct, frozen=True):
    """A topic by name."""

    topic: str


DESCRIBE_AUTOPILOT: Final = PrivateCall(
    "autopilot.describe", Nothing, AutopilotStatus, AclOperation.DESCRIBE, changes=False
)
PAUSE_AUTOPILOT: Final = PrivateCall(
    "autopilot.pause", PauseChoice, Nothing, AclOperation.ALTER, changes=True
)
DRAIN_BROKER: Final = PrivateCall("autopilot.drain", DrainChoice, Nothing, AclOperation.ALTER, changes=True)
RELEASE_TOPIC: Final = PrivateCall(
    "autopilot.release", TopicChoice, Nothing, AclOperation.ALTER, changes=True
)

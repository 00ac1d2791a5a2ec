"""Decides when a client's connection reads from its socket, and when it starts the next request.

Theory of operation
-------------------

Bytes go from the socket into a buffer, and whole requests go from the buffer to their handlers. Each of the
two movements has a gate. `ClientConnection` reports events, and obeys the gates. The state has four parts:

`life` says who has ended the connection:

    OPEN ---- the broker closes ----> CLOSING
     |                                   |
     | the socket is lost                | the socket is lost
     v                                   v
    LEFT ---- the broker closes ----> CLOSED

A client that has LEFT gets no responses, but its buffered requests with acks=0 are still appended.

`turn` says whether the connection has the event loop. A turn starts requests until the buffer is empty, the
gate shuts, or the turn's time is over:

    IDLE ------- bytes, a response or a timer ----> RUNNING, or YIELDED if the scheduler has no time
    YIELDED ---- the scheduler gives a turn ------> RUNNING
    RUNNING --------------------------------------> IDLE, or YIELDED if the turn's time is over

A *hold* is a pending response that later requests must wait for. A `Pause` is a reason to leave the client
alone altogether. Pauses are independent: the connection goes on when the last pause has ended.

    gate          | is open when
    --------------+-----------------------------------------------------------
    `may_start`   | OPEN, and no pause, and no hold
    `is_reading`  | no pause but THROTTLED, and not YIELDED, and the buffer has room

A hold or THROTTLED alone leaves the socket open, so that the broker notices a client that leaves. While the
socket is not read, TCP slows the client down.
"""

from enum import Enum, auto
from typing import Final


class ConnectionState(Enum):
    """Who has ended the connection."""

    OPEN = auto()
    CLOSING = auto()
    LEFT = auto()
    CLOSED = auto()


class Turn(Enum):
    """Whether the connection has the event loop."""

    IDLE = auto()
    RUNNING = auto()
    YIELDED = auto()


class Pause(Enum):
    """A reason to start no requests. To mute a client for a new reason, add a member."""

    LONG_REQUEST = auto()
    """A request is worked on in steps. The connection keeps its bytes, and takes no further request's."""
    THROTTLED = auto()
    """The client has exceeded a quota. The socket is still read, but the buffer does not grow."""
    SLOW_DISK = auto()
    """The client produces faster than the disk writes."""
    SLOW_CLEANER = auto()
    """The client produces faster than the cleaner compacts."""
    STOPPING = auto()
    """The broker finishes its running writes, and will then close the connection."""


WITHOUT_SOCKET: Final = (ConnectionState.LEFT, ConnectionState.CLOSED)
ENDED_BY_BROKER: Final = (ConnectionState.CLOSING, ConnectionState.CLOSED)

# Looking up an enum member would cost every request.
_IDLE = Turn.IDLE
_RUNNING = Turn.RUNNING
_STILL_READING: Final = frozenset({Pause.THROTTLED})
_AFTER_CLOSE: Final = {
    ConnectionState.OPEN: ConnectionState.CLOSING,
    ConnectionState.LEFT: ConnectionState.CLOSED,
}
_AFTER_LOSS: Final = {
    ConnectionState.OPEN: ConnectionState.LEFT,
    ConnectionState.CLOSING: ConnectionState.CLOSED,
}


class FlowControl:
    """The state of one connection. The gates are attributes, because each request looks at them."""

    __slots__ = ("_holds", "is_reading", "life", "may_start", "pauses", "turn")

    def __init__(self) -> None:
        self.life = ConnectionState.OPEN
        self.turn = Turn.IDLE
        self.pauses: set[Pause] = set()
        self._holds = 0
        self.may_start = True
        self.is_reading = True

    def close(self) -> None:
        """The broker ends the connection."""
        self.life = _AFTER_CLOSE.get(self.life, self.life)
        self._update()

    def lose(self) -> None:
        """The socket is gone."""
        self.life = _AFTER_LOSS.get(self.life, self.life)
        self._update()

    def end_turn(self) -> None:
        """Give the event loop back. A turn that has yielded stays YIELDED."""
        if self.turn is _RUNNING:
            self.turn = _IDLE

    def hold(self) -> None:
        """Later requests must wait for a response."""
        self._holds += 1
        self.may_start = False

    def release(self) -> None:
        """End one hold."""
        self._holds -= 1
        self._update()

    def pause(self, reason: Pause) -> None:
        """Shut the gates for this reason."""
        self.pauses.add(reason)
        self.may_start = False

    def resume(self, reason: Pause) -> None:
        """End the pause for this reason. Other pauses stay."""
        self.pauses.discard(reason)
        self._update()

    def switch_reading(self, *, has_room: bool) -> bool:
        """Bring `is_reading` up to date. Returns whether it has changed, so that the socket must follow."""
        was_reading = self.is_reading
        self.is_reading = has_room and self.pauses <= _STILL_READING and self.turn is not Turn.YIELDED
        return self.is_reading != was_reading

    def _update(self) -> None:
        self.may_start = not self._holds and not self.pauses and self.life is ConnectionState.OPEN

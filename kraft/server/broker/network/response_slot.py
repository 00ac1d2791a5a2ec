"""Responses that are sent after their handler has returned."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from kraft.server.broker.network.outgoing import ResponsePart

Amend = Callable[[Sequence[ResponsePart]], Sequence[ResponsePart]]
"""Takes a finished response, and returns the response to send."""


def _observe(observer: Callable[[], None], parts: Sequence[ResponsePart]) -> Sequence[ResponsePart]:
    observer()
    return parts


class ResponseOrder(Protocol):
    """The connection that keeps its responses in the order of their requests."""

    def released(self) -> None: ...

    def response_ready(self, slot: ResponseSlot) -> None: ...


class ResponseSlot:
    """The place of a deferred response in the connection's response order.

    An observer adds itself with `+=`. Most slots have no observer, and an empty tuple costs nothing.
    """

    __slots__ = ("_connection", "before_sending", "end_poll", "holds", "on_lost", "parts")

    def __init__(
        self, connection: ResponseOrder, before_sending: tuple[Amend, ...] = (), *, holds: bool
    ) -> None:
        self._connection = connection
        self.parts: Sequence[ResponsePart] | None = None
        """The response, after `send`."""
        self.before_sending = before_sending
        self.holds = holds
        self.on_lost: tuple[Callable[[], object], ...] = ()
        """Called if the connection closes before the response, so that the handler can stop."""
        self.end_poll: Callable[[], None] | None = None
        """Set by a long poll. Called at most once, when another request waits behind this response."""

    def end_hold(self) -> None:
        """Let later requests start while this response is still pending."""
        if self.holds:
            self.holds = False
            self._connection.released()

    def when_over(self, observer: Callable[[], None]) -> None:
        """Call `observer` when the response is set, or when the connection closes before that."""
        self.before_sending += (partial(_observe, observer),)
        self.on_lost += (observer,)

    def send(self, parts: Sequence[ResponsePart]) -> None:
        """Set the response. It is written after all earlier responses."""
        assert self.parts is None, "a request is answered once"
        for amend in self.before_sending:
            parts = amend(parts)
        self.parts = parts
        self.on_lost = ()
        self._connection.response_ready(self)

    def lose(self) -> None:
        """Tell the observers that the connection has closed."""
        observers = self.on_lost
        self.on_lost = ()  # an observer refers to this slot
        for observer in observers:
            observer()

"""Times the writes of single responses, for the metrics. Other responses never pass here."""

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

from kraft.server.broker.network.outgoing import Outgoing, ResponsePart
from kraft.server.broker.network.response_slot import ResponseSlot

OnSent = Callable[[float, float], None]
"""Takes the times at which a response's write began, and at which the socket had taken its last byte."""


class TimedWrites:
    """Stands in for a connection's `Outgoing` until the observed responses are sent, then calls `ended`.

    `waiting` has the connection's unfinished responses. Responses leave in order, so a response is in the
    first write after its slot has left `waiting`. A response without a slot leaves with the slot before it.
    """

    def __init__(
        self,
        outgoing: Outgoing,
        waiting: deque[ResponseSlot],
        now: Callable[[], float],
        ended: Callable[[], None],
    ) -> None:
        self._outgoing = outgoing
        self._waiting = waiting
        self._now = now
        self._ended = ended
        self._unwritten: deque[tuple[ResponseSlot | None, OnSent]] = deque()
        self._unsent: list[Callable[[float], None]] = []

    def observe_newest(self, on_sent: OnSent) -> None:
        """Observe the response to the request that was dispatched last."""
        self._unwritten.append((self._waiting[-1] if self._waiting else None, on_sent))

    def write(self, parts: Sequence[ResponsePart]) -> None:
        """See `Outgoing`."""
        unwritten = self._unwritten
        while unwritten and unwritten[0][0] not in self._waiting:
            self._unsent.append(partial(unwritten.popleft()[1], self._now()))
        self._outgoing.write(parts)
        if not self._outgoing.busy:
            self.drained()

    def drained(self) -> None:
        """Note that the socket has taken all written bytes."""
        while self._unsent:
            self._unsent.pop()(self._now())
        if not self._unwritten:
            self._ended()

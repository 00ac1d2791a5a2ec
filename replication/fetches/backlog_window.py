"""Keeps a follower's backlog from queueing on the link in front of records for which producers wait.

The window shrinks while replies take longer than the fastest reply did, as in LEDBAT (RFC 6817). A long line
thus stays full, and a slow line holds one or two replies.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from replication.fetches.fetch_messages import MAX_REPLIES

QUEUEING: Final = 0.005
JITTER: Final = 1.25
"""A reply has queued if it takes QUEUEING seconds more than JITTER times the fastest reply."""


class BacklogWindow:
    """The large replies with backlog that are in flight. The window takes at least one reply."""

    def __init__(self) -> None:
        self.in_flight: deque[tuple[int, float, int]] = deque()
        """The number of each reply on its stream, the time of its sending, and the replies in flight then."""
        self._size = 1
        self._fastest = inf

    @property
    def is_full(self) -> bool:
        """Whether a further reply would queue."""
        return len(self.in_flight) >= self._size

    def note_sent(self, number: int, now: float) -> None:
        """Count a reply."""
        self.in_flight.append((number, now, len(self.in_flight) + 1))

    def note_applied(self, number: int, now: float) -> None:
        """Note that the follower has applied the replies up to `number`."""
        while self.in_flight and self.in_flight[0][0] <= number:
            _, sent_at, count = self.in_flight.popleft()
            took = now - sent_at
            self._fastest = min(self._fastest, took)
            if took > (allowed := self._fastest * JITTER + QUEUEING):
                self._size = max(1, int(count * allowed / took))
            else:
                self._size = min(MAX_REPLIES, self._size + 1)

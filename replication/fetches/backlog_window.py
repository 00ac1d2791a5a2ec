"""Keeps a follower's backlog from queueing on the link in front of records for which producers wait.

A *backlog* is the committed records that a follower lacks, as after a restart. All partitions share one link.
If 100 MB of backlog were queued on a link of 100 MB/s, each new record would arrive a second late.

So a window limits the replies with backlog that are in flight. The window shrinks while replies take longer
than the fastest reply did, as in LEDBAT (RFC 6817). A link with a high latency thus stays full, and a link
with a low bandwidth has one or two replies in flight.
"""

from collections import deque
from math import inf
from typing import Final, NamedTuple

from replication.fetches.fetch_messages import MAX_REPLIES

QUEUEING: Final = 0.005
JITTER: Final = 1.25
"""A reply has queued if it takes QUEUEING seconds more than JITTER times the fastest reply."""


class _SentReply(NamedTuple):
    """`number` counts the replies of the stream. `in_flight` counts the window's replies, with this one."""

    number: int
    sent_at: float
    in_flight: int


class BacklogWindow:
    """The large replies with backlog that are in flight. The window takes at least one reply."""

    def __init__(self) -> None:
        self.in_flight: deque[_SentReply] = deque()
        self._size = 1
        self._fastest = inf

    @property
    def is_full(self) -> bool:
        """Whether a further reply would queue."""
        return len(self.in_flight) >= self._size

    def note_sent(self, number: int, now: float) -> None:
        """Count a reply."""
        self.in_flight.append(_SentReply(number, now, len(self.in_flight) + 1))

    def note_applied(self, number: int, now: float) -> None:
        """Note that the follower has applied the replies up to `number`."""
        while self.in_flight and self.in_flight[0].number <= number:
            reply = self.in_flight.popleft()
            took = now - reply.sent_at
            self._fastest = min(self._fastest, took)
            allowed = self._fastest * JITTER + QUEUEING
            if took > allowed:
                self._size = max(1, int(reply.in_flight * allowed / took))
            else:
                self._size = min(MAX_REPLIES, self._size + 1)

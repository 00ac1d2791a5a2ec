"""Keeps a node from blaming a peer for the node's own stall.

After a stall, timers may fire before the sockets are read, so a peer seems silent although its messages have
arrived. A timeout that is noticed late therefore waits as long again before it takes effect. It waits only
once, so a node that is always late still notices a dead peer.
"""

import math
from typing import Final

TIMER_JITTER: Final = 0.01
"""Seconds by which a timer may be late without a stall."""
LONGEST_GRACE: Final = 1.0
"""Seconds that suffice to read the messages of any stall."""


def grace_for(due: float, now: float, longest: float = LONGEST_GRACE) -> float:
    """The seconds for which a timeout that was `due` must still wait; 0 if it is noticed in time."""
    late = now - due
    return min(late, longest) if late > TIMER_JITTER else 0.0


class StallGrace:
    """The grace of a timeout that is checked repeatedly. `ends` is the end of the latest grace."""

    def __init__(self, longest: float = LONGEST_GRACE) -> None:
        self._longest = longest
        self.ends = -math.inf

    def postpones(self, due: float, now: float) -> bool:
        """Whether a timeout that was `due` must wait until `ends`."""
        has_had_its_grace = due <= self.ends
        if not has_had_its_grace and (grace := grace_for(due, now, self._longest)):
            self.ends = now + grace
        return now < self.ends

"""Spaces repeated work so that it takes a fixed share of a core."""

from typing import Final

SHORTEST_PAUSE: Final = 1.0
SMALL_CLUSTER_PAUSE: Final = 2.0
BROKERS_FACTOR: Final = 2.0
"""The whole cost as a multiple of the client's cost: a response costs about as much to write as to read."""


class WorkPace:
    """The pause between the rounds of one kind of work. Times are in seconds.

    A thread's CPU time includes other work on its event loop, such as a node's. The pause is therefore
    limited to `pause_per_item` for each item that a round has read.
    """

    def __init__(self, share: float, pause_per_item: float) -> None:
        self._share = share
        self._pause_per_item = pause_per_item
        self.pause = SHORTEST_PAUSE
        self.due = 0.0

    def schedule_next(self, cpu: float, items: int, now: float) -> None:
        """Schedule the next round after a round that has just ended."""
        longest = max(SMALL_CLUSTER_PAUSE, items * self._pause_per_item)
        self.pause = min(max(SHORTEST_PAUSE, cpu * BROKERS_FACTOR / self._share), longest)
        self.due = now + self.pause

    def shorten_pause(self, now: float) -> None:
        """Make the next round due within SMALL_CLUSTER_PAUSE."""
        self.due = min(self.due, now + SMALL_CLUSTER_PAUSE)

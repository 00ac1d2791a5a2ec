"""Tracks the partitions that need periodic checks. Of thousands of partitions, most are idle."""

from math import inf
from typing import Final

IN_USE_FOR: Final = 10.0
"""Seconds after its last append for which a partition counts as in use."""


class PartitionActivity[P]:
    """The activity of one partition; `awake` has the broker's partitions that are checked.

    An *idle check* is a periodic check that finds nothing to do. Its partition leaves `awake`, and costs
    nothing until its next event.

    There is no reference to the partition: a cycle would keep a deleted partition in memory until the next
    garbage collection.
    """

    __slots__ = ("_awake", "is_idle", "used_until")

    def __init__(self, awake: dict[P, None]) -> None:
        self._awake = awake
        self.is_idle = True
        """Whether an idle check has followed the last append."""
        self.used_until = -inf
        """The time of the first idle check after the last append; infinity until that check."""

    def is_in_use(self, now: float) -> bool:
        """Whether records were appended recently."""
        return now - self.used_until < IN_USE_FOR

    def note_append(self, partition: P) -> None:
        """Mark the partition as in use. The call is only needed while it `is_idle`."""
        self.is_idle = False
        self.used_until = inf
        self._awake[partition] = None

    def note_idle_check(self, partition: P, now: float) -> None:
        """End the partition's periodic checks."""
        self._awake.pop(partition, None)
        if not self.is_idle:
            self.is_idle = True
            self.used_until = now

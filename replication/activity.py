"""Tracks the partitions that need periodic checks. Of thousands of partitions, most are idle."""

from __future__ import annotations

from typing import Final, Generic, TypeVar

P = TypeVar("P")

MAX_IDLE_CHECKS: Final = 100
"""Idle checks (ten seconds) after which a partition counts as unused and is not checked any more."""


class PartitionActivity(Generic[P]):
    """The activity of one partition; `awake` has the broker's partitions that are checked.

    An *idle check* is a periodic check that finds nothing to do. Its partition is marked True in `awake`, and
    further checks only count, until an event resets the mark. After MAX_IDLE_CHECKS the partition leaves
    `awake`, and costs nothing until its next event.

    There is no reference to the partition: a cycle would keep a deleted partition in memory until the next
    garbage collection.
    """

    __slots__ = ("_awake", "idle_checks")

    def __init__(self, awake: dict[P, bool | None]) -> None:
        self._awake = awake
        self.idle_checks = MAX_IDLE_CHECKS
        """Idle checks since the last append."""

    @property
    def is_in_use(self) -> bool:
        """Whether records were appended recently."""
        return self.idle_checks < MAX_IDLE_CHECKS

    def note_append(self, partition: P) -> None:
        """Mark the partition as in use. The call is only needed after idle checks."""
        self.idle_checks = 0
        self._awake[partition] = None

    def note_idle_check(self, partition: P, weight: int = 1) -> None:
        """Count an idle check, which stands for `weight` checks at the usual interval."""
        self.idle_checks += weight
        if self.idle_checks > MAX_IDLE_CHECKS:
            self.idle_checks = MAX_IDLE_CHECKS
            self._awake.pop(partition, None)
        elif partition in self._awake:
            self._awake[partition] = True

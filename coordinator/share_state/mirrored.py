"""Decides which tasks of a queue count as finished in a mirror's copy of a partition.

A task may run again, but no task may be skipped. So a task is finished in the copy only if a worker or an
operator of either cluster has finished that task, and only if the copy has the task's record.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVED, StateBatch

MAX_RANGES: Final = 10_000
"""Ranges of one share partition. The stored state must fit into one record."""


class Finished(NamedTuple):
    """The finished tasks of a share partition: all offsets below `start`, and the half-open `ranges`."""

    start: int
    ranges: tuple[tuple[int, int], ...] = ()

    @classmethod
    def of(cls, start: int, ranges: Iterable[tuple[int, int]]) -> Finished:
        """Sort and join the ranges. A range that reaches down to the start raises the start."""
        joined = [(0, start)]
        for first, end in sorted(ranges):
            if first <= joined[-1][1]:
                joined[-1] = (joined[-1][0], max(end, joined[-1][1]))
            elif first < end:
                joined.append((first, end))
        return cls(joined[0][1], tuple(joined[1 : MAX_RANGES + 1]))

    @classmethod
    def of_batches(cls, start: int, batches: Iterable[StateBatch]) -> Finished:
        """The finished tasks of a stored state. A task that awaits its dead letter is not finished."""
        done = ((first, last + 1) for first, last, state, _ in batches if state in (ACKNOWLEDGED, ARCHIVED))
        return cls.of(start, done)

    @property
    def total(self) -> int:
        """The number of finished offsets, counted from offset 0."""
        return self.start + sum(end - first for first, end in self.ranges)

    @property
    def end(self) -> int:
        """The offset after the last finished task."""
        return self.ranges[-1][1] if self.ranges else self.start

    def joined_with(self, other: Finished) -> Finished:
        """The tasks that are finished in either."""
        return Finished.of(max(self.start, other.start), self.ranges + other.ranges)

    def within(self, log_start: int, log_end: int) -> Finished:
        """The part that a log with this range of offsets can store."""
        start = max(log_start, min(self.start, log_end))
        return Finished.of(start, ((first, min(end, log_end)) for first, end in self.ranges))


class SourceTasks(NamedTuple):
    """A share partition at the source.

    `finished` has all finished tasks if it `is_exact`. Otherwise the source has not named its ranges, as
    Apache Kafka never does. `most` is then an upper bound of `Finished.total`, or None without a known lag.
    """

    finished: Finished
    is_exact: bool
    most: int | None = None


class CopiedTasks(NamedTuple):
    """The state to store. `repeated` counts the source's finished tasks that the state lacks, if known."""

    finished: Finished
    has_own: bool
    repeated: int | None


def copy_tasks(
    source: SourceTasks, here: Finished | None, log_start: int, log_end: int, *, is_copy: bool
) -> CopiedTasks:
    """Combine the source's state with the state `here`, which is None if it is missing or outdated.

    A queue that `is_copy` has only been written by a mirror. Such a queue also follows a reset at the source.
    Any other queue keeps each task that it has finished here.
    """
    wanted = source.finished.within(log_start, log_end)
    has_own = False
    if here is not None:
        here = here.within(log_start, max(log_end, here.end))
        is_ahead = _is_ahead(here, source, log_start)
        has_own = is_ahead and not is_copy
        if has_own or not is_ahead:
            wanted = wanted.joined_with(here)
    return CopiedTasks(wanted, has_own, repeated_tasks(source, wanted))


def repeated_tasks(source: SourceTasks, here: Finished) -> int | None:
    """The number of tasks that are finished at the source, and would run again here. None if unknown."""
    if source.is_exact:
        return here.joined_with(source.finished).total - here.total
    return None if source.most is None else max(0, source.most - here.total)


def _is_ahead(here: Finished, source: SourceTasks, log_start: int) -> bool:
    """Whether a task is finished here, and not at the source."""
    theirs = source.finished.joined_with(Finished(log_start))
    if source.is_exact:
        return theirs.joined_with(here) != theirs
    if source.most is None:
        return here.start > theirs.start
    return here.total > max(source.most, theirs.total)

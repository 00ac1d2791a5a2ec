"""The unfinished records of a share partition, as runs of offsets with the same history.

A finished record is in no run. Time and memory therefore follow the unfinished work, however far the oldest
unfinished record lies back.
"""

from bisect import bisect_right
from collections.abc import Iterator
from enum import Enum, auto
from operator import attrgetter
from typing import Final

import msgspec
from msgspec.structs import replace

from logstore.invariants import violated

END_OF: Final = attrgetter("end")


class Phase(Enum):
    """The state of an unfinished record."""

    AVAILABLE = auto()
    BACKING_OFF = auto()
    HELD_BACK = auto()
    """A member may yet claim the record's lock. The record's back-off runs on."""
    ACQUIRED = auto()
    WRITING = auto()
    """A change awaits its write. Nobody can acquire or acknowledge the record meanwhile."""
    ARCHIVING = auto()
    """The record awaits its dead letter."""


class Ending(Enum):
    """The cause of a record's latest change that had to be written."""

    ACCEPTED = auto()
    RELEASED = auto()
    REJECTED = auto()
    DROPPED = auto()
    """A gap, or a dead letter that the group no longer wants."""
    EXPIRED = auto()
    RETURNED = auto()
    """The member closed its share session."""
    ABANDONED = auto()
    """The member's connection was lost."""
    DEAD_LETTERED = auto()


class Run(msgspec.Struct, eq=False, gc=False):
    """The offsets from `first` to before `end`."""

    first: int
    end: int
    count: int = 0
    """Deliveries so far."""
    width: int = 0
    """Records that were first delivered together with this run."""
    phase: Phase = Phase.AVAILABLE
    owner: str | None = None
    """The member that holds the lock. While WRITING: the member to which a failed write returns the run."""
    deadline: float = 0.0
    """The end of the lock or of the back-off, in monotonic seconds."""
    losses: int = 0
    """Deliveries since the last release whose member's connection was lost."""
    ending: Ending = Ending.RELEASED
    stored: int = 0
    """While WRITING: the delivery state to store."""
    error: str = ""
    """While ARCHIVING: the error that has ended the last delivery, if that error is known."""


class Runs:
    """Ascending runs without overlap, and the runs of each owner."""

    __slots__ = ("all", "owned", "owned_size", "size")

    def __init__(self) -> None:
        self.all: list[Run] = []
        self.owned: dict[str, dict[Run, None]] = {}
        self.owned_size: dict[str, int] = {}
        """The number of offsets of each owner."""
        self.size = 0
        """The number of offsets in all runs."""

    def append(self, run: Run) -> None:
        """Add a run behind all others."""
        if run.first >= run.end or (self.all and run.first < self.all[-1].end):
            violated("a share partition tracks each offset once", run=run, last=self.all[-1:])
        self.all.append(run)
        self.size += run.end - run.first

    def remove(self, run: Run) -> None:
        """Forget a run without an owner."""
        del self.all[bisect_right(self.all, run.first, key=END_OF)]
        self.size -= run.end - run.first

    def own(self, run: Run, member: str) -> None:
        """Give a run to a member."""
        if run.owner is not None:
            violated("a record has one owner", run=run, member=member)
        run.owner = member
        self.owned.setdefault(member, {})[run] = None
        self.owned_size[member] = self.owned_size.get(member, 0) + run.end - run.first

    def disown(self, run: Run) -> None:
        """Take a run from its owner, if it has one."""
        if run.owner is not None:
            owned = self.owned[run.owner]
            del owned[run]
            self.owned_size[run.owner] -= run.end - run.first
            if not owned:
                del self.owned[run.owner], self.owned_size[run.owner]
            run.owner = None

    def overlapping(self, first: int, end: int) -> Iterator[Run]:
        """The runs that have an offset from `first` to before `end`."""
        runs = self.all
        index = bisect_right(runs, first, key=END_OF)
        while index < len(runs) and runs[index].first < end:
            yield runs[index]
            index += 1

    def carve(self, first: int, end: int) -> list[Run]:
        """Split runs at both offsets, and return the runs in between. No run there may be WRITING."""
        found = list(self.overlapping(first, end))
        if found and found[0].first < first:
            self.split(found[0], first)
        if found and found[-1].end > end:
            found[-1] = self.split(found[-1], end)
        return found

    def split(self, run: Run, offset: int) -> Run:
        """Move the offsets below `offset` to a new run, and return the new run."""
        head = replace(run, end=offset)
        self.all.insert(bisect_right(self.all, run.first, key=END_OF), head)
        run.first = offset
        if run.owner is not None:
            self.owned[run.owner][head] = None
        return head

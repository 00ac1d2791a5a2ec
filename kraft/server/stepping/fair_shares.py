"""The scheduler's policy: start-time fair queueing among classes of work, and among the lanes of each class.

This module is pure. docs/design/scheduling.md explains its rules.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict
from enum import StrEnum
from itertools import count
from typing import Final, Generic, TypeVar


class WorkClass(StrEnum):
    """A kind of work with its own share of the event loop."""

    CONTROL = "control"
    REPLICATION = "replication"
    RESPONSES = "responses"
    REQUESTS = "requests"
    BACKGROUND = "background"


SHARES: Final = {
    WorkClass.CONTROL: 16,
    WorkClass.REPLICATION: 16,
    WorkClass.RESPONSES: 8,
    WorkClass.REQUESTS: 8,
    WorkClass.BACKGROUND: 1,
}
MAX_WEIGHT: Final = 8
"""The factor by which a full backlog raises a share."""
MAX_DEBT: Final = 0.05
"""The most seconds of past work that count against a lane, or that one turn counts against a class."""
FIRST_DEBT: Final = 0.00025
"""The debt with which a lane begins. Without it, a stream of new connections would always go first."""
OVERDUE: Final = 1.0
"""Seconds of waiting after which a lane may go ahead of the fair order."""


class Account:
    """What the policy knows of a lane."""

    def __init__(self, work_class: WorkClass) -> None:
        self.work_class = work_class
        self.virtual_time = 0.0
        self.backlog = 0.0
        """How far the lane's job is behind: 0 for not at all, and 1 or more for the largest share."""

    @property
    def weight(self) -> float:
        """The factor by which the backlog raises the share."""
        return 1 + (MAX_WEIGHT - 1) * min(self.backlog, 1)


AccountT = TypeVar("AccountT", bound=Account)


class ClassQueue(Generic[AccountT]):
    """The waiting lanes of one class."""

    def __init__(self) -> None:
        self.virtual_time = 0.0
        """This class's position among the classes."""
        self.turns = 0
        self.waited = 0.0
        """The total seconds that those turns were waited for."""
        self._lane_time = 0.0
        """The virtual time at which a lane without debt begins to wait."""
        self._tickets = count()
        self._by_arrival: OrderedDict[int, tuple[AccountT, float]] = OrderedDict()
        """The lane of each ticket, and the time at which that lane began to wait."""
        self._by_virtual_time: list[tuple[float, int]] = []
        """A heap of tickets. The ticket of an overdue lane stays here after its turn, and is skipped."""

    def __len__(self) -> int:
        return len(self._by_arrival)

    def longest_wait(self, now: float) -> float:
        """The seconds for which the oldest lane has been waiting; 0 if none waits."""
        return next((now - since for _, since in self._by_arrival.values()), 0.0)

    def add(self, account: AccountT, now: float) -> None:
        """Let a lane wait for one turn."""
        ticket = next(self._tickets)
        is_new = not account.virtual_time
        account.virtual_time = max(account.virtual_time, self._lane_time + (FIRST_DEBT if is_new else 0))
        self._by_arrival[ticket] = account, now
        heapq.heappush(self._by_virtual_time, (account.virtual_time, ticket))

    def pop(self, now: float) -> AccountT:
        """Remove the lane whose turn it is."""
        if self.turns % 2 and self.longest_wait(now) > OVERDUE:
            ticket = next(iter(self._by_arrival))
        else:
            start, ticket = heapq.heappop(self._by_virtual_time)
            while ticket not in self._by_arrival:
                start, ticket = heapq.heappop(self._by_virtual_time)
            self._lane_time = max(self._lane_time, start)
        account, since = self._by_arrival.pop(ticket)
        self.turns += 1
        self.waited += now - since
        return account

    def charge(self, account: AccountT, seconds: float) -> None:
        """Advance a lane's virtual time."""
        account.virtual_time = min(account.virtual_time + seconds, self._lane_time + MAX_DEBT)


class FairShares(Generic[AccountT]):
    """Orders the lanes that wait for a turn. `now` is in monotonic seconds."""

    def __init__(self) -> None:
        self.queues = {work_class: ClassQueue[AccountT]() for work_class in WorkClass}
        self._virtual_time = 0.0

    def waiting_classes(self) -> list[WorkClass]:
        """The classes in which a lane waits."""
        return [work_class for work_class, queue in self.queues.items() if queue]

    def add(self, account: AccountT, now: float) -> None:
        """Let a lane, which is not waiting yet, wait for one turn."""
        queue = self.queues[account.work_class]
        queue.virtual_time = max(queue.virtual_time, self._virtual_time)
        queue.add(account, now)

    def pop(self, now: float) -> AccountT | None:
        """Remove the lane whose turn it is; None if no lane waits."""
        chosen = min(filter(None, self.queues.values()), key=lambda queue: queue.virtual_time, default=None)
        if chosen is None:
            return None
        self._virtual_time = chosen.virtual_time
        return chosen.pop(now)

    def charge(self, account: AccountT, seconds: float) -> None:
        """Count a turn against its lane and its class."""
        weighted = min(seconds, MAX_DEBT) / account.weight
        queue = self.queues[account.work_class]
        queue.virtual_time += weighted / SHARES[account.work_class]
        queue.charge(account, weighted)

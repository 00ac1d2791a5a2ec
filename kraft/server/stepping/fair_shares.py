"""The scheduler's policy: start-time fair queueing among classes of work, and among the lanes of each class.

This module is pure. docs/design/scheduling.md explains its rules.
"""

import heapq
from collections import OrderedDict
from enum import IntEnum, StrEnum, auto
from itertools import count
from typing import Final


class WorkClass(StrEnum):
    """A kind of work with its own share of the event loop."""

    CONTROL = "control"
    REPLICATION = "replication"
    RESPONSES = "responses"
    REQUESTS = "requests"
    BACKGROUND = "background"


class RequestQueue(IntEnum):
    """The kind of request for which a connection wants its turn."""

    URGENT = auto()
    """Logins, the search for leaders and coordinators, and membership in groups."""
    OTHER = auto()
    """All further requests without records, such as commits and administration."""
    FEW_RECORDS = auto()
    RECORDS = auto()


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
QUEUE_SHARES: Final = {
    RequestQueue.URGENT: 1 / 4,
    RequestQueue.OTHER: 1 / 8,
    RequestQueue.FEW_RECORDS: 1 / 8,
    RequestQueue.RECORDS: 1 / 8,
}
"""The part of a class's time for which each queue may go ahead of the fair order, the first queue first."""
MAX_CREDIT: Final = 0.2
"""Seconds of a class's time over which a queue may save its share."""
OVERDUE: Final = 1.0
"""Seconds of waiting after which a lane may go ahead of the fair order, and its debt is paid."""


class Account:
    """What the policy knows of a lane."""

    def __init__(self, work_class: WorkClass) -> None:
        self.work_class = work_class
        self.virtual_time = 0.0
        self.queue: RequestQueue | None = None
        """The queue in which a client's lane waits, or has last waited. Set it before the lane waits."""
        self.went_ahead_in: RequestQueue | None = None
        """The queue against whose share the lane's running turn counts."""
        self.backlog = 0.0
        """How far the lane's job is behind: 0 for not at all, and 1 or more for the largest share."""

    @property
    def weight(self) -> float:
        """The factor by which the backlog raises the share."""
        return 1 + (MAX_WEIGHT - 1) * min(self.backlog, 1)


class ClassQueue[AccountT: Account]:
    """The waiting lanes of one class."""

    def __init__(self) -> None:
        self.virtual_time = 0.0
        """This class's position among the classes."""
        self.turns = 0
        self.waited = 0.0
        """The total seconds that those turns were waited for."""
        self._lane_time = 0.0
        """The virtual time at which a lane without debt begins to wait."""
        self._may_serve_overdue = False
        self._tickets = count()
        self._by_arrival: OrderedDict[int, tuple[AccountT, float]] = OrderedDict()
        """The lane of each ticket, and the time at which that lane began to wait."""
        self._by_virtual_time: list[tuple[float, int]] = []
        """A heap of tickets. The ticket of a lane that has gone ahead stays here, and is skipped."""
        self._queues = {queue: OrderedDict[int, None]() for queue in QUEUE_SHARES}
        """The tickets of each queue, by arrival."""
        self._credit = dict.fromkeys(QUEUE_SHARES, 0.0)
        """The seconds that are left of each queue's share."""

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
        if account.queue is not None:
            self._queues[account.queue][ticket] = None
        heapq.heappush(self._by_virtual_time, (account.virtual_time, ticket))

    def pop(self, now: float) -> AccountT:
        """Remove the lane whose turn it is."""
        ahead = next(
            (queue for queue, held in self._queues.items() if held and self._credit[queue] > 0), None
        )
        if ahead is not None:
            ticket = next(iter(self._queues[ahead]))
        elif self._may_serve_overdue and self.longest_wait(now) > OVERDUE:
            self._may_serve_overdue = False
            ticket = next(iter(self._by_arrival))
        else:
            self._may_serve_overdue = True
            start, ticket = heapq.heappop(self._by_virtual_time)
            while ticket not in self._by_arrival:
                start, ticket = heapq.heappop(self._by_virtual_time)
            self._lane_time = max(self._lane_time, start)
        account, since = self._by_arrival.pop(ticket)
        for tickets in self._queues.values():
            tickets.pop(ticket, None)
        account.went_ahead_in = ahead
        if now - since > OVERDUE:
            account.virtual_time = min(account.virtual_time, self._lane_time)
        self.turns += 1
        self.waited += now - since
        return account

    def charge(self, account: AccountT, seconds: float) -> None:
        """Advance a lane's virtual time."""
        account.virtual_time = min(account.virtual_time + seconds, self._lane_time + MAX_DEBT)
        if account.queue is not None:
            for queue, share in QUEUE_SHARES.items():
                spent = seconds if queue is account.went_ahead_in else 0.0
                self._credit[queue] = min(self._credit[queue] + share * seconds - spent, share * MAX_CREDIT)
        account.went_ahead_in = None


class FairShares[AccountT: Account]:
    """Orders the lanes that wait for a turn. `now` is in monotonic seconds."""

    def __init__(self) -> None:
        self.queues = {work_class: ClassQueue[AccountT]() for work_class in WorkClass}
        self._virtual_time = 0.0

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

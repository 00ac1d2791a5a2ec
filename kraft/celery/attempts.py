"""The headers of a task's copy, which a worker writes to put the task back or to delay the task."""

from kraft.client.producing.outbox import HeaderList
from kraft.client.sharing.deliveries import Delivery

_USED_ATTEMPTS = "kraft.celery.attempts"
_MOVED = "kraft.celery.moved"
"""Marks a task that a worker has moved to the delay topic. Clocks differ, so the task may return early."""


def attempt_of(delivery: Delivery) -> int:
    """The number of a task's attempt, from 1. The attempts before the task was put back count."""
    for name, value in delivery.headers:
        if name == _USED_ATTEMPTS and value and len(value) < 10 and value.isdigit():
            # A replayed dead letter still has the header, and keeps the attempts that were left then.
            return int(value) + delivery.count
    return delivery.count


def was_moved(delivery: Delivery) -> bool:
    """Whether a worker has moved the task to the delay topic before."""
    return any(name == _MOVED for name, _ in delivery.headers)


def headers_of_copy(delivery: Delivery, *, is_moved: bool) -> HeaderList:
    """The headers with which a copy goes on at the delivery's attempt."""
    used = (_USED_ATTEMPTS, b"%d" % (attempt_of(delivery) - 1))
    return [used, (_MOVED, b"")] if is_moved else [used]

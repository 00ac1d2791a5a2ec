"""The rules for records that come again: their back-off, and how many of them one fetch may get.

A *suspect* is a record whose member's connection was lost during a delivery. The record may kill its workers,
or may only have been beside such a record.
"""

from collections.abc import Iterable
from typing import Final

from coordinator.share.runs import Phase, Run
from metadata.configs.share_settings import ShareSettings

ALONE_AFTER_LOSSES: Final = 2
_MOST_DOUBLINGS: Final = 31


def backoff(settings: ShareSettings, count: int) -> float:
    """Seconds between the end of delivery number `count` and the next delivery."""
    if not count:
        return 0.0
    doubled = settings.redelivery_backoff_ms << min(count - 1, _MOST_DOUBLINGS)
    return min(doubled, settings.redelivery_backoff_max_ms) / 1000


def throttle(settings: ShareSettings, run: Run) -> int | None:
    """The number of the run's records that a fetch gets, without any other record. None sets no limit.

    As in Kafka, the later deliveries halve the first delivery's size, and the last delivery has one record.
    """
    limit = settings.delivery_count_limit
    if run.losses >= ALONE_AFTER_LOSSES or (run.count >= limit - 1 and (limit > 2 or run.losses)):
        return 1
    halvings = run.count + 1 - max(2, (limit + 1) // 2)
    return max(1, run.width >> halvings) if halvings > 0 else None


def barred_from(settings: ShareSettings, owned: Iterable[Run]) -> float:
    """The delivery count from which a member that owns these runs gets no suspect.

    A suspect's last delivery shares its member with no other suspect. Otherwise a worker that runs several
    records at once would take an innocent record to the delivery limit.
    """
    limit = settings.delivery_count_limit
    counts = [run.count for run in owned if run.losses and run.phase is Phase.ACQUIRED]
    if not counts:
        return float("inf")
    return 0 if max(counts) >= limit else limit - 1

"""Measures producer waits: periods with records in flight and no acknowledgement.

Pure; times are passed in as seconds of one clock.
"""

import math
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple


class Pause(NamedTuple):
    """A period in which a partition had records in flight and no acknowledgement."""

    start: float
    end: float


@dataclass(slots=True)
class _Lane:
    unacknowledged: int = 0
    quiet_since: float = 0.0
    pauses: list[Pause] = field(default_factory=list)


class WaitMeter:
    """Tracks sends and acknowledgements per partition. Any hashable value can name a partition."""

    def __init__(self) -> None:
        self._lanes: dict[Hashable, _Lane] = {}

    def sent(self, partition: Hashable, now: float, count: int = 1) -> None:
        """Count `count` more records as in flight."""
        lane = self._lanes.setdefault(partition, _Lane())
        if lane.unacknowledged == 0:
            lane.quiet_since = now
        lane.unacknowledged += count

    def acknowledged(self, partition: Hashable, count: int, now: float) -> None:
        """End the current pause, and start another if records are still in flight."""
        lane = self._lanes[partition]
        lane.pauses.append(Pause(lane.quiet_since, now))
        lane.unacknowledged -= count
        lane.quiet_since = now

    def longest(self, partitions: Iterable[Hashable], since: float, until: float = math.inf) -> float:
        """The longest pause in one of `partitions` between `since` and `until`; 0.0 if there is none."""
        return max(
            (
                min(pause.end, until) - max(pause.start, since)
                for partition in partitions
                for pause in self._lanes.get(partition, _Lane()).pauses
                if pause.end > since and pause.start < until
            ),
            default=0.0,
        )

    def longer_than(self, seconds: float) -> Iterator[tuple[Hashable, Pause]]:
        """Every pause longer than `seconds`, with its partition."""
        for partition, lane in self._lanes.items():
            for pause in lane.pauses:
                if pause.end - pause.start > seconds:
                    yield partition, pause

    def quiet_for(self, now: float) -> float:
        """The longest current wait of any partition; 0.0 if none is waiting."""
        return max(
            (now - lane.quiet_since for lane in self._lanes.values() if lane.unacknowledged > 0), default=0.0
        )

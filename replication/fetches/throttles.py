"""Limits the bytes a second that replicas outside the ISR copy (KIP-73).

A broker has one budget as a leader and one as a follower. A fetch may overdraw a budget, and throttled
replicas then pause until the debt is paid. In-sync replicas are neither paused nor charged.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

THROTTLE_PAUSE: Final = 0.25
"""The most seconds after which a paused replica is considered again. The rate may have changed meanwhile."""
SHORTEST_PAUSE: Final = 0.01
BURST: Final = 1.0
"""Seconds of unused rate that a budget saves, which make up for pauses and fetch waits."""
THROTTLED_JOIN_WAIT: Final = 1.0
"""The `join_wait` of a topic with throttled replicas. Kafka waits for `replica.lag.time.max.ms`, so a
throttled broker that restarts within that time holds up producers for the rest of that time."""
_UNLIMITED: Final = 2**63 - 1


class ThrottleRule(msgspec.Struct, frozen=True):
    """A broker's rate in bytes a second, and a topic's throttled partitions there; None stands for all."""

    rate: int
    partitions: frozenset[int] | None = None

    def covers(self, index: int) -> bool:
        """Whether a partition is throttled."""
        return self.partitions is None or index in self.partitions


def throttle_rule(rate: int, replicas: Sequence[str], broker_id: int) -> ThrottleRule | None:
    """The rule of a valid `….throttled.replicas` list; None if the list throttles nothing on this broker."""
    if rate >= _UNLIMITED:
        return None
    if "*" in replicas:
        return ThrottleRule(rate)
    entries = [entry for entry in replicas if 0 < len(entry) < 100]  # int() refuses very long numbers
    pairs = (map(int, entry.split(":")) for entry in entries)
    partitions = frozenset(index for index, broker in pairs if broker == broker_id)
    return ThrottleRule(rate, partitions) if partitions else None


class ByteBudget:
    """A token bucket. A new rate starts without debt or savings."""

    def __init__(self) -> None:
        self._rate = -1
        self._balance = 0.0
        self._refilled_at = 0.0
        self._last_resumption = 0.0
        self._last_reply_seconds = 0.0

    def is_overdrawn(self, rate: int, now: float) -> bool:
        """Whether throttled replicas must pause."""
        self.spend(0, rate, now)
        return self._balance < 0

    def pause(self) -> float:
        """The seconds until the debt is paid. A longer pause would save up for a burst."""
        return min(THROTTLE_PAUSE, max(SHORTEST_PAUSE, -self._balance / max(self._rate, 1)))

    def next_turn(self, now: float) -> float:
        """The end of a replica's pause.

        If all paused replicas resumed at the same moment, each of their leaders would send a full reply, and
        together they would exceed the rate. So each replica resumes later than the one before, by the time
        that the last reply has cost.
        """
        resumption = max(now + self.pause(), self._last_resumption + self._last_reply_seconds)
        self._last_resumption = min(resumption, now + THROTTLE_PAUSE)
        return self._last_resumption

    def spend(self, size: int, rate: int, now: float) -> None:
        """Charge bytes that were copied."""
        if rate != self._rate:
            self._rate = rate
            self._balance = 0.0
            self._refilled_at = now
        elif now > self._refilled_at:
            self._balance = min(rate * BURST, self._balance + rate * (now - self._refilled_at))
            self._refilled_at = now
        self._balance -= size
        if size:
            self._last_reply_seconds = size / max(rate, 1)

"""Decides when the controller returns leaderships to the preferred leaders.

A round is due at each `leader.imbalance.check.interval.seconds`, and BALANCE_DELAY after an ISR has changed:
a broker that has just returned is still busy catching up.

That delay spares nobody after an outage. When a whole cluster restarts, only the brokers that stopped last
have all records, so they lead everything, and they have just started too. For RECOVERY_TIME, each change of
an ISR therefore causes a further round at once.
"""

from __future__ import annotations

from math import inf
from typing import Final

BALANCE_DELAY: Final = 30.0
"""Seconds from an ISR change, or the election of a controller, until preferred leaders are elected."""
RECOVERY_TIME: Final = 120.0
RECOVERY_RETRY: Final = 0.5
"""Seconds until a recovery tries again to elect a preferred leader whose links were not all up yet."""


class BalanceTimer:
    """`now` is monotonic seconds. Without an `interval`, no round is ever due."""

    def __init__(self, interval: float | None, now: float) -> None:
        self._interval = inf if interval is None else interval
        self._regular = now + self._interval
        self._further = inf
        self._recovers_until = -inf
        self.note_isr_change(now)  # the previous controller may have had a round pending

    @property
    def due(self) -> float:
        """The time of the next round."""
        return min(self._regular, self._further)

    def note_end_of_outage(self, now: float) -> None:
        """Note that partitions without a leader are getting one, which may not be the preferred leader."""
        self._recovers_until = now + RECOVERY_TIME

    def note_hand_over(self) -> None:
        """End a recovery, because a leader has given up a partition, as for a damaged log.

        That replica may rejoin the ISR at once, and would then be elected and give up again without a pause.
        """
        self._recovers_until = -inf

    def note_isr_change(self, now: float) -> None:
        """Note that a preferred leader may have rejoined an ISR."""
        if self._interval < inf:
            self._regular = min(self._regular, now + BALANCE_DELAY)
            if now < self._recovers_until:
                self._further = now

    def begin_round(self, now: float) -> bool:
        """Whether a round is due. If so, the caller takes the round and calls `end_round`."""
        if now < self.due:
            return False
        self._further = inf
        if now >= self._regular:
            self._regular = now + self._interval
        return True

    def end_round(self, now: float, *, is_cut_short: bool, had_candidates: bool) -> None:
        """`had_candidates` is whether any preferred leader was in sync without leading."""
        if is_cut_short:
            self._further = now
        elif had_candidates and now < self._recovers_until:
            self._further = min(self._further, now + RECOVERY_RETRY)

"""Decides when the controller returns leaderships to the preferred leaders.

A round is due at each `leader.imbalance.check.interval.seconds`, and BALANCE_DELAY after an ISR has changed:
a broker that has just returned is still busy catching up.

That delay spares nobody after an outage. When a whole cluster restarts, only the brokers that stopped last
have all records, so they lead everything, and they have just started too. For RECOVERY_TIME, each change of
an ISR therefore causes a further round at once. Such a round takes partitions only from brokers that have
just returned, so one offline partition hurries no election in the running rest of a cluster.
"""

from collections.abc import Callable, Iterable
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
        self._is_regular = False
        """Whether a regular round has begun, and has not reached the last partition."""
        self._recovers_until = -inf
        self._returned_at: dict[int, float] = {}
        self.note_isr_change(now)  # the previous controller may have had a round pending

    @property
    def due(self) -> float:
        """The time of the next round."""
        return min(self._regular, self._further)

    def note_return(self, broker_ids: Iterable[int], now: float) -> None:
        """Note that these brokers have just come back to their replicas."""
        recent = {broker_id: at for broker_id, at in self._returned_at.items() if now - at < RECOVERY_TIME}
        self._returned_at = recent | dict.fromkeys(broker_ids, now)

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

    def begin_round(self, now: float) -> Callable[[int], bool] | None:
        """None unless a round is due. The caller then takes the round, and calls `end_round`.

        The result tells whether the round takes partitions from a leader.
        """
        if now < self.due:
            return None
        self._further = inf
        if now >= self._regular:
            self._regular = now + self._interval
            self._is_regular = True
        if self._is_regular:
            return lambda _: True
        return {
            broker_id for broker_id, at in self._returned_at.items() if now - at < RECOVERY_TIME
        }.__contains__

    def end_round(self, now: float, *, is_cut_short: bool, had_candidates: bool) -> None:
        """`had_candidates` is whether the round has passed over a preferred leader that is in sync."""
        self._is_regular &= is_cut_short
        if is_cut_short:
            self._further = now
        elif had_candidates and now < self._recovers_until:
            self._further = min(self._further, now + RECOVERY_RETRY)

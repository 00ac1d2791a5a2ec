"""Logs once when a controller loses its quorum, and once when the quorum is back."""

from __future__ import annotations

from collections.abc import Collection

from kraft.events import Events

REPORT_AFTER = 2.0
"""Seconds without a leader before the loss is logged. Elections take less."""


class QuorumWatch:
    """Watches the quorum from one of `voters`. Times are monotonic seconds, starting at `now`."""

    def __init__(self, node_id: int, voters: int, now: float) -> None:
        self._node_id = node_id
        self._voters = voters
        self._leader_seen_at = now
        self._loss_logged = False
        self._events = Events("quorum")

    def check(self, leader_id: int | None, connected: Collection[int], now: float) -> None:
        """Check the quorum, given the last known leader and the reachable voters."""
        if leader_id == self._node_id or leader_id in connected:
            if self._loss_logged:
                self._events.info("quorum.found", leader=leader_id)
            self._loss_logged, self._leader_seen_at = False, now
        elif not self._loss_logged and now - self._leader_seen_at >= REPORT_AFTER:
            self._loss_logged = True
            needed, reachable = self._voters // 2 + 1, 1 + len(connected)
            self._events.warning("quorum.missing", reachable=reachable, needed=needed, voters=self._voters)

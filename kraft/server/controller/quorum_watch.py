"""Logs when a controller loses its quorum and why, and when the quorum is back."""

import math
from collections.abc import Collection, Sequence
from typing import NamedTuple

from kraft.process.events import Events
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.identity import listed

REPORT_AFTER = 2.0
"""Seconds without a leader before the loss is logged, unless two election timeouts take longer."""
REPEAT_AFTER = 10.0
"""Seconds before another reason for the same loss is logged."""


class QuorumView(NamedTuple):
    """A controller's view of its quorum. `heard` has the peers that sent a message since the last check."""

    leader_id: int | None
    connected: Collection[int]
    heard: Collection[int]
    refused: Collection[int] = ()
    disk_stalled: bool = False
    voters: Sequence[int] | None = None
    """None stands for the configured voters."""
    is_dynamic: bool = False
    awaited: Collection[int] = ()
    """The voters that this controller must hear from before it votes."""


class QuorumWatch:
    """Watches the quorum from one controller. Times are monotonic seconds, starting at `now`."""

    def __init__(self, config: QuorumConfig, now: float) -> None:
        self._config = config
        self._patience = max(REPORT_AFTER, 2 * config.election_timeout_max)
        self._leader_seen_at = now
        self._checked_at = now
        self._heard_at: dict[int, float] = {}
        self._logged: tuple[str, float] | None = None
        self._events = Events("quorum")

    def check(self, view: QuorumView, now: float) -> None:
        """Log a change of the quorum's state."""
        was_paused = now - self._checked_at >= REPORT_AFTER
        self._checked_at = now
        voters = self._config.voters if view.voters is None else view.voters
        self._heard_at = {
            peer: now if peer in view.heard else self._heard_at.get(peer, -math.inf)
            for peer in voters
            if peer != self._config.node_id
        }
        leader = view.leader_id
        follows = leader in view.connected and leader not in view.refused
        if leader == self._config.node_id or (follows and leader in view.heard):
            if self._logged is not None:
                self._events.info("quorum.found", leader=leader)
            self._logged = None
            self._leader_seen_at = now
        elif follows and was_paused:  # the leader's messages may be unread
            self._leader_seen_at = now
        elif voters and now - self._leader_seen_at >= self._patience:
            self._report(view, voters, now)

    def _report(self, view: QuorumView, voters: Sequence[int], now: float) -> None:
        reason = self._reason(view, now)
        if self._logged is None or (reason != self._logged[0] and now - self._logged[1] >= REPEAT_AFTER):
            self._logged = reason, now
            reachable = sum(voter == self._config.node_id or voter in view.connected for voter in voters)
            needed = len(voters) // 2 + 1
            key = "controller.quorum.bootstrap.servers" if view.is_dynamic else "controller.quorum.voters"
            moved = f"Start the voters. If their addresses have changed, set {key} to the new addresses."
            self._events.warning(
                "quorum.missing",
                reachable=reachable,
                needed=needed,
                voters=len(voters),
                reason=reason,
                advice=moved if reachable < needed or view.awaited else "Read the logs of the other voters.",
            )

    def _reason(self, view: QuorumView, now: float) -> str:
        if view.disk_stalled:
            return "a write to this controller's disk does not finish"
        if view.awaited:
            return (
                "this controller began with an empty directory, and votes only after it has heard from "
                f"{listed(view.awaited)}"
            )
        states: dict[str, list[int]] = {}
        for peer in self._heard_at:
            if peer in view.refused:
                state = "in another quorum"
            elif peer not in view.connected:
                state = "not reachable"
            elif now - self._heard_at[peer] >= self._patience:
                state = "connected but silent (hangs, cannot connect to this controller, or refuses it)"
            else:
                state = "in contact but no leader for this controller (follows another, or cannot elect yet)"
            states.setdefault(state, []).append(peer)
        return "; ".join(f"{listed(peers)}: {state}" for state, peers in states.items()) or "not elected yet"

"""Logs the connections that a listener closes. Their clients retry, so the lines are limited."""

from __future__ import annotations

from kraft.process.events import Events
from kraft.process.line_budget import LineBudget

_EVENTS = Events("listener")


class RefusalLog:
    """`peer` is a client's address as a line shows it, and `host` is its host. `now` is monotonic seconds."""

    def __init__(self) -> None:
        self._bad_frames = LineBudget()
        self._refusals = LineBudget()

    def bad_frame(self, now: float, host: str, peer: str, reason: str) -> None:
        """Log a client that does not speak the listener's protocol."""
        if (more := self._bad_frames.take(now, host)) is not None:
            _EVENTS.warning("connection.bad_frame", peer=peer, reason=reason, **more)

    def refused(self, now: float, host: str, peer: str, reason: str) -> None:
        """Log a malformed request, or a client beyond a limit."""
        if (more := self._refusals.take(now, host)) is not None:
            _EVENTS.info("connection.refused", peer=peer, reason=reason, **more)

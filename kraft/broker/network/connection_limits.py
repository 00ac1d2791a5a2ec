"""Limits on the requests and the idle time of a client connection."""

from __future__ import annotations

import msgspec

from kraft.broker.network.request_memory import LIMIT as REQUEST_MEMORY


class ConnectionLimits(msgspec.Struct, frozen=True):
    """Bounds of one connection. Sizes in bytes, times in seconds."""

    max_frame: int = 104_857_600
    max_request_memory: int = REQUEST_MEMORY
    """Of all connections together."""
    max_unanswered: int = 128
    max_idle: float = 600.0

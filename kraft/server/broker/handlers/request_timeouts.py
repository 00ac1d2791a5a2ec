"""Bounds the timeouts that clients put into requests."""

MIN_TIMEOUT = 0.1
MAX_TIMEOUT = 300.0


def request_timeout(timeout_ms: int) -> float:
    """Seconds for a client's `timeout_ms`, within bounds."""
    return min(max(timeout_ms / 1000, MIN_TIMEOUT), MAX_TIMEOUT)

"""Lengths of time in the SDK's arguments."""

from contextlib import suppress
from datetime import timedelta

from kafkawire.durations import DurationError, duration_seconds
from kraft.sdk.errors import UsageError

Duration = timedelta | float | str
"""A timedelta, seconds, or text like "30s"."""

_LONGEST = timedelta(days=36_500).total_seconds()


def seconds(name: str, duration: Duration, *, signed: bool = False) -> float:
    """Convert the argument `name`, which may be negative only if `signed`; raises UsageError."""
    count = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(count, str):
        with suppress(DurationError):
            count = duration_seconds(count)
    if not isinstance(count, int | float) or not (-_LONGEST if signed else 0) <= count <= _LONGEST:
        raise UsageError(
            f'{name}={duration!r} is wrong. Pass a timedelta, seconds or "30s", from 0 to 100 years.'
        )
    return count

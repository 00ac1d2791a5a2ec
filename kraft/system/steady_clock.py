"""A monotonic clock that goes on while an application's tests freeze the time."""

from __future__ import annotations

import sys
from time import monotonic


def steady_time() -> float:
    """`time.monotonic`, in seconds.

    freezegun replaces that function in all modules by the frozen date. A timer that is set then would be due
    in decades. time-machine leaves the monotonic clock alone.
    """
    seconds: float = getattr(sys.modules.get("freezegun.api"), "real_monotonic", monotonic)()
    return seconds

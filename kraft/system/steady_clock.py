"""A monotonic clock that goes on while an application's tests freeze the time."""

import sys
from collections.abc import Callable
from time import monotonic


def steady_clock() -> Callable[[], float]:
    """The real `time.monotonic`, which an object may keep.

    freezegun replaces that function in all modules by the frozen date. A timer that is set then would be due
    in decades. time-machine leaves the monotonic clock alone.
    """
    clock: Callable[[], float] = getattr(sys.modules.get("freezegun.api"), "real_monotonic", monotonic)
    return clock


def steady_time() -> float:
    """The seconds of `steady_clock`."""
    return steady_clock()()

"""Measures work in function calls instead of time."""

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any


def calls_of(work: Callable[[], object], *, builtin: str | None = None) -> int:
    """Count the function calls and generator resumptions of some work.

    With `builtin`, count only calls of the built-in function or method of that name.
    """
    count = 0

    def note(_frame: FrameType, event: str, called: Any) -> None:
        nonlocal count
        if builtin is None:
            count += event == "call"
        else:
            count += event == "c_call" and called.__name__ == builtin

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        work()
    finally:
        sys.setprofile(before)
    return count

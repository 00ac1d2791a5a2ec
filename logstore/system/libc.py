"""Finds the functions of the C library that Python's `os` lacks."""

import ctypes
import sys
from typing import Any


def c_function(name: str, *, keeps_gil: bool = False) -> Any:
    """The function, or None on a system without that function. `keeps_gil` suits a call that never waits."""
    if sys.platform == "win32":
        return None
    library = ctypes.PyDLL if keeps_gil else ctypes.CDLL
    return getattr(library(None, use_errno=True), name, None)

"""Hooks around `os.fork`. Windows has no forks, so the hooks never run there."""

import os
import sys
from collections.abc import Callable


def at_fork(**hooks: Callable[[], object]) -> None:
    """See `os.register_at_fork`."""
    if sys.platform != "win32":
        os.register_at_fork(**hooks)

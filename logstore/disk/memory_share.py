"""Shrinks the default budgets of a node's process to the memory limit of its container.

The defaults are made for a process with FULL_MEMORY. Below that, an idle process still takes IDLE_MEMORY, and
all budgets shrink in proportion to the rest. Their sum then leaves room for the page cache and the sockets,
which count against the limit too. Nothing shrinks until a node's process calls `share_limit`.
"""

from typing import Final

FULL_MEMORY: Final = 2 << 30
IDLE_MEMORY: Final = 64 << 20
_SMALLEST_SCALE: Final = 1 / 64

_share: int | None = None


def share_limit(limit: int | None, processes: int) -> None:
    """Give each of a node's processes an equal part of a limit in bytes. Call this before they fork."""
    global _share  # noqa: PLW0603 - the limit belongs to the process
    _share = None if limit is None else limit // processes


def memory_share() -> int | None:
    """The bytes that this process may take. None without a limit."""
    return _share


def scaled(default: int) -> int:
    """The budget of this process, for a `default` in bytes."""
    if _share is None or _share >= FULL_MEMORY:
        return default
    return int(default * max(_SMALLEST_SCALE, (_share - IDLE_MEMORY) / (FULL_MEMORY - IDLE_MEMORY)))

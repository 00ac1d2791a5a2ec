"""Tells whether other processes work or sleep. Only Linux's /proc shows that."""

import contextlib
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

_RUNNABLE_OR_IN_DISK_WAIT: Final = (b"R", b"D")


class Activity(NamedTuple):
    """Whether a process has work to do now, and its CPU seconds since its start."""

    has_work: bool
    cpu_seconds: float


def activities(pids: Iterable[int]) -> dict[int, Activity]:
    """The activity of each process that /proc shows."""
    if sys.platform != "linux":
        return {}
    found = {}
    for pid in pids:
        with contextlib.suppress(OSError, IndexError):
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            ticks = int(fields[11]) + int(fields[12])
            found[pid] = Activity(fields[0] in _RUNNABLE_OR_IN_DISK_WAIT, ticks / os.sysconf("SC_CLK_TCK"))
    return found

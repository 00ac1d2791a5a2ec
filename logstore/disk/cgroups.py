"""Reads the limits that Linux's control groups, of version 1 or 2, put on this process.

A group's limits also bind the groups below it, so each function looks at all ancestors that are visible. In
a container, the top of the hierarchy is usually the container's own group. Only version 1 also tells the
memory limit of the hidden ancestors. Source: cgroups(7).
"""

import contextlib
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

_NO_LIMIT: Final = 2**62
"""Version 1 writes "no limit" as a number above this."""


class MemoryLimit(NamedTuple):
    """The limit in bytes of the group in `folder`."""

    size: int
    folder: str
    is_version_1: bool


def memory_limits(root: str = "") -> Iterator[MemoryLimit]:
    """The limit of each group above this process that has one."""
    for folder, is_version_1 in _groups("memory", root):
        names = ["limit_in_bytes"] if is_version_1 else ["max", "high"]
        texts = [system_text(f"{folder}/memory.{name}").strip() for name in names]
        if is_version_1:
            status = system_text(f"{folder}/memory.stat")
            texts += re.findall(r"(?m)^hierarchical_memory_limit (\d+)$", status)
        size = min((int(text) for text in texts if text.isdecimal()), default=_NO_LIMIT)
        if size < _NO_LIMIT:
            yield MemoryLimit(size, folder, is_version_1)


def memory_limit(root: str = "") -> int | None:
    """The bytes that this process and its neighbours in the group may take. None without a limit."""
    return min((limit.size for limit in memory_limits(root)), default=None)


def cpu_limit(root: str = "") -> float | None:
    """The cores' worth of time that this process and its neighbours may take. None without a limit."""
    quotas = []
    for folder, is_version_1 in _groups("cpu", root):
        names = ["cfs_quota_us", "cfs_period_us"] if is_version_1 else ["max"]
        match " ".join(system_text(f"{folder}/cpu.{name}") for name in names).split():
            case [quota, period] if quota.isdecimal() and period.isdecimal():  # else "max" or -1
                quotas.append(int(quota) / int(period))
    return min(quotas, default=None)


def _groups(controller: str, root: str) -> Iterator[tuple[str, bool]]:
    """The folders of the process's group and of its ancestors, and whether each is of version 1."""
    for controllers, path in re.findall(r"(?m)^\d+:([^:]*):(.*)$", system_text(f"{root}/proc/self/cgroup")):
        if not controllers or controller in controllers.split(","):
            top = controller if controllers else ""
            parts = path.rstrip("/").split("/")
            for depth in range(1, len(parts) + 1):
                yield f"{root}/sys/fs/cgroup/{top}{'/'.join(parts[:depth])}", bool(controllers)


def system_text(path: str) -> str:
    """The text of one of the kernel's files; empty where the system lacks it."""
    with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:
        return file.read().decode(errors="replace")
    return ""

"""Reads what a node and its children use, from Linux's /proc and from the node's directory."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from kraft.server.broker.disks.ballast import BALLAST

PROC: Final = Path("/proc")
PARSER: Final = "schema parser"
_CHILDREN: Final = {
    b"kraft.admin.console.child": "console",
    b"kraft.server.broker.registry.worker_child": PARSER,
}
"""The name of each child of a node, by the module that the child runs."""


class Usage(NamedTuple):
    """One process at one moment. `memory` is the allocated bytes that are resident or swapped out.

    The pages of mapped files, such as libraries, do not count. The kernel evicts and reloads those at any
    time, which would hide a leak or imitate one.
    """

    name: str
    pid: int
    memory: int
    descriptors: int
    threads: int


def family_usage(name: str, pid: int) -> Iterator[Usage]:
    """The usage of a node, and then of its children. A process that ends meanwhile is left out."""
    with contextlib.suppress(OSError, KeyError):
        yield _usage(name, pid)
    for child in _children(pid):
        with contextlib.suppress(OSError, KeyError):
            for word in (PROC / str(child) / "cmdline").read_bytes().split(b"\0"):
                if word in _CHILDREN:
                    yield _usage(f"{name} {_CHILDREN[word]}", child)


def _children(pid: int) -> list[int]:
    """The children of the main thread, whose event loop starts all children of a node."""
    try:
        return [int(word) for word in (PROC / f"{pid}/task/{pid}/children").read_text().split()]
    except OSError:
        return []


def _usage(name: str, pid: int) -> Usage:
    """Raises OSError for a process that is gone, and KeyError for a zombie."""
    lines = (PROC / f"{pid}/status").read_text(errors="replace").splitlines()
    status = {key: value.split() for key, _, value in (line.partition(":") for line in lines)}
    kibibytes = int(status["RssAnon"][0]) + int(status["VmSwap"][0])
    descriptors = sum(1 for _ in (PROC / f"{pid}/fd").iterdir())
    return Usage(name, pid, kibibytes * 1024, descriptors, int(status["Threads"][0]))


def stored_bytes(directory: Path) -> int:
    """The size of all files below a directory, without the ballast, which follows the disk's free space."""
    total = 0
    for folder, _, names in os.walk(directory):
        for name in set(names) - {BALLAST}:
            with contextlib.suppress(FileNotFoundError):
                total += Path(folder, name).stat().st_size
    return total

"""A file system in memory for each node, which can be made full."""

import contextlib
import errno
from collections.abc import Iterator, Sequence
from pathlib import Path

from chaos.harness.power.mounting import mount_memory, unmount
from kraft.launch.local_cluster import ClusterPlan
from kraft.system import posix

SIZE = "50%"
"""Share of the machine's memory that a disk may grow to."""
SLACK = 32 << 20
"""Bytes that a shrunken disk has beyond its files. A disk cannot shrink below the files, which still grow."""
FILLER = "another-program"


class SmallDisks:
    """The disks of a cluster's nodes. The process must be in its own mount namespace."""

    def __init__(self, plan: ClusterPlan) -> None:
        self._homes = {node.node_id: plan.directory / node.name for node in plan.nodes}

    @contextlib.contextmanager
    def mounted(self) -> Iterator[None]:
        """Mount the disks for the block. Raises OSError."""
        with contextlib.ExitStack() as stack:
            for home in self._homes.values():
                home.mkdir(parents=True)
                mount_memory(home, SIZE)
                stack.callback(unmount, home)
            yield

    async def fill(self, node_ids: Sequence[int], room: int) -> list[int]:
        """Leave `room` bytes free on the disks of these nodes; returns the nodes."""
        for home in map(self._homes.__getitem__, node_ids):
            status = posix.os.statvfs(home)
            mount_memory(home, str((status.f_blocks - status.f_bfree) * status.f_frsize + SLACK), again=True)
            fill_up(home / FILLER, room)
        return list(node_ids)

    async def free(self, node_ids: Sequence[int]) -> None:
        """Undo `fill`."""
        for home in map(self._homes.__getitem__, node_ids):
            (home / FILLER).unlink(missing_ok=True)
            mount_memory(home, SIZE, again=True)


def fill_up(path: Path, room: int = 0) -> None:
    """Let a file take all free space of its disk but `room` bytes."""
    with open(path, "ab", buffering=0) as file:
        try:
            while (excess := _usable(path) - room) > 0:
                file.write(bytes(min(excess, 1 << 20)))
        except OSError as error:
            if error.errno != errno.ENOSPC:  # a node was faster
                raise


def _usable(path: Path) -> int:
    status = posix.os.statvfs(path)
    return int(status.f_bavail * status.f_frsize)

"""Measures how close this process is to the kernel's throttle for writes (Linux).

The kernel puts each writer to sleep once the dirty pages pass the middle between its background threshold and
its dirty threshold. A cgroup with a memory limit gets the same share of its own memory. Source:
`balance_dirty_pages` and `domain_dirty_limits` in mm/page-writeback.c.
"""

import mmap
import re
from collections.abc import Iterator
from typing import NamedTuple

from logstore.disk.cgroups import memory_limits, system_text


class DirtyPages(NamedTuple):
    """`size` bytes of the page cache are not on a disk yet. From `throttle` bytes on, each write sleeps."""

    size: int
    throttle: int

    def room(self, share: float) -> int:
        """The bytes left until a share of the throttle is reached; negative beyond that share."""
        return int(share * self.throttle) - self.size


def measure_dirty_pages(root: str = "") -> list[DirtyPages]:
    """The dirty pages of the machine, and of each cgroup that limits this process. Empty if unknown."""
    machine = system_text(f"{root}/proc/vmstat")
    page = mmap.PAGESIZE
    throttle = page * _sum(machine, "nr_dirty_threshold|nr_dirty_background_threshold") // 2
    memory = page * _sum(machine, "nr_free_pages|nr_inactive_file|nr_active_file")
    if not throttle or not memory:
        return []
    found = [DirtyPages(page * _sum(machine, "nr_dirty|nr_writeback"), throttle)]
    return found + [
        DirtyPages(size, throttle * own // memory) for size, own in _cgroups(root) if own < memory
    ]


def _cgroups(root: str) -> Iterator[tuple[int, int]]:
    """The dirty bytes of each cgroup with a limit, and the bytes that its page cache may take."""
    for limit in memory_limits(root):
        if limit.is_version_1:  # it has no throttle, but a write waits when only dirty pages could be evicted
            dirty = "total_dirty|total_writeback"
            taken = "total_rss|total_shmem"
        else:
            dirty = "file_dirty|file_writeback"
            taken = "anon|shmem|kernel"
        status = system_text(f"{limit.folder}/memory.stat")
        yield _sum(status, dirty), max(0, limit.size - _sum(status, taken))


def _sum(text: str, names: str) -> int:
    return sum(map(int, re.findall(rf"\n(?:{names}) (\d+)", f"\n{text}")))

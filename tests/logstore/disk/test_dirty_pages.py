"""The kernel's throttle for writes, of the machine and of cgroups."""

import os
import sys
from pathlib import Path

import pytest

from logstore.disk.dirty_pages import DirtyPages, measure_dirty_pages

PAGE = os.sysconf("SC_PAGE_SIZE")
VMSTAT = (
    "nr_free_pages 700\nnr_free_pages_blocks 5\nnr_inactive_file 200\nnr_active_file 100\nnr_dirty 7\n"
    "nr_writeback 3\nnr_dirty_threshold 200\nnr_dirty_background_threshold 100\n"
)
V1 = "cache 5\ntotal_rss 1000\ntotal_dirty 30\ntotal_writeback 10\n"
V2 = "anon 900\nkernel 100\nkernel_stack 50\nfile_dirty 30\nfile_writeback 10\n"


@pytest.mark.parametrize(
    ("member", "files", "is_limited"),
    [
        ("0::/", {"memory.max": "3000\n", "memory.high": "max\n", "memory.stat": V2}, True),
        ("0::/a/b", {"a/b/memory.max": "max\n", "a/memory.high": "3000\n", "a/memory.stat": V2}, True),
        ("4:memory:/hidden", {"memory/memory.limit_in_bytes": "3000\n", "memory/memory.stat": V1}, True),
        ("4:memory:/hidden", {"memory/memory.stat": f"{V1}hierarchical_memory_limit 3000\n"}, True),
        ("4:memory:/", {"memory/memory.limit_in_bytes": f"{2**63 - 4096}\n"}, False),
        ("0::/a", {"a/memory.max": "max\n", "a/memory.stat": V2}, False),
    ],
)
def test_a_cgroup_has_the_machine_s_share_of_its_own_memory(
    tmp_path: Path, member: str, files: dict[str, str], is_limited: bool
) -> None:
    files = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {**files, "proc/vmstat": VMSTAT, "proc/self/cgroup": f"1:cpu:/\n{member}\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    machine, *cgroups = measure_dirty_pages(str(tmp_path))
    assert machine == DirtyPages(10 * PAGE, 150 * PAGE)
    assert cgroups == [DirtyPages(40, 300)] * is_limited


def test_only_linux_tells_its_throttle(tmp_path: Path) -> None:
    assert measure_dirty_pages(str(tmp_path)) == []
    assert bool(measure_dirty_pages()) == (sys.platform == "linux")

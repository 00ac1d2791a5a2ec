"""Machine details and process resource usage, read from /proc."""

import importlib.metadata
import os
import platform
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from kraft.version import __version__

_TICKS = os.sysconf("SC_CLK_TCK")


class Cpu(NamedTuple):
    """CPU seconds of all threads of a process."""

    user: float
    system: float

    @property
    def total(self) -> float:
        """User plus system time."""
        return self.user + self.system

    def __sub__(self, earlier: Cpu) -> Cpu:
        return Cpu(self.user - earlier.user, self.system - earlier.system)

    def split(self) -> str:
        """The kernel's share, formatted for a note."""
        return f"{min(1, self.system / self.total):.0%} in the kernel" if self.total else "no CPU used"


def cpu_of(pid: int) -> Cpu:
    """The process's CPU time so far. The total is exact; the kernel's share has a resolution of 10 ms."""
    # The name in parentheses may contain anything; the fields after it are numbers.
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    system = int(fields[12]) / _TICKS
    return Cpu(time.clock_gettime(~pid << 3 | 2) - system, system)  # the clock of clock_getcpuclockid(3)


class CpuMeter:
    """Measures the CPU time of some processes from now on."""

    def __init__(self, pids: Mapping[str, int]) -> None:
        self._pids = dict(pids)
        self._before = {name: cpu_of(pid) for name, pid in self._pids.items()}

    def read(self) -> dict[str, Cpu]:
        """Each process's CPU time since the meter was created."""
        return {name: cpu_of(pid) - self._before[name] for name, pid in self._pids.items()}


@dataclass(frozen=True, slots=True)
class Memory:
    """Memory usage in bytes. `pss` divides each shared page among the processes that share it."""

    rss: int
    pss: int


def memory_of(pid: int) -> Memory:
    """The process's current memory usage."""
    sizes = {}
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]:
        name, _, rest = line.partition(":")
        sizes[name] = int(rest.split()[0]) * 1024
    return Memory(sizes["Rss"], sizes["Pss"])


def event_loop() -> str:
    """The event loop that a node runs on here."""
    try:
        return f"uvloop {importlib.metadata.version('uvloop')}"
    except importlib.metadata.PackageNotFoundError:
        return "asyncio"


def busy_cores(seconds: float = 2.0) -> float:
    """Machine-wide CPU load in cores, sampled by sleeping for the given time."""

    def used() -> int:
        fields = [int(field) for field in Path("/proc/stat").read_text().partition("\n")[0].split()[1:9]]
        return sum(fields) - fields[3] - fields[4]

    before = used()
    started = time.perf_counter()
    time.sleep(seconds)
    return (used() - before) / _TICKS / (time.perf_counter() - started)


def describe() -> str:
    """One line: processor, cores, memory, kernel, versions and background load."""
    model = platform.machine()
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    pages = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    parts = (
        model,
        f"{len(os.sched_getaffinity(0))} cores",
        f"{pages / 2**30:.0f} GiB",
        f"Linux {platform.release()}",
        f"Python {platform.python_version()}",
        f"kraft-node {__version__}",
        event_loop(),
        f"confluent-kafka {importlib.metadata.version('confluent-kafka')}",
        f"{busy_cores():.1f} cores busy before the run",
    )
    return ", ".join(parts)

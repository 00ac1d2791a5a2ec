"""Turns the value of `--processes` into a number, which covers every process that holds logs."""

import math
import os
from collections.abc import Iterable
from typing import Final

from kraft.server.config import ConfigError, Role
from kraft.server.config.start import Start
from kraft.server.config.values import parse_items
from kraft.server.processes.layout import MAX_PROCESSES, folder_of
from kraft.server.system.threads import allowed_cores
from kraft.system import CAN_FORK
from logstore.disk.cgroups import cpu_limit, memory_limit

AUTO: Final = "auto"
_LEAST_MEMORY: Final = 256 << 20
"""Bytes of a container's limit for each process that `auto` starts."""


def process_count(start: Start, wanted: str) -> int:
    """The number of broker processes. Raises ConfigError."""
    if wanted != AUTO and wanted not in map(str, range(1, MAX_PROCESSES + 1)):
        raise ConfigError(f"--processes {wanted}: use a number from 1 to {MAX_PROCESSES}, or {AUTO}.")
    if parse_items(start.text("process.roles")) == [Role.CONTROLLER.value]:
        if wanted not in (AUTO, "1"):
            raise ConfigError(
                f"--processes {wanted}: a node without a broker has one process. Remove the flag."
            )
        return 1
    needed, folder = _last_with_logs(start.log_dirs)
    if not CAN_FORK and needed > 1:
        raise ConfigError(f"{folder}: has the replicas of an additional process. --processes needs Linux.")
    if not CAN_FORK and wanted != "1":
        raise ConfigError(f"--processes {wanted}: needs Linux. Remove the flag, or start several nodes.")
    if wanted == AUTO:
        return max(needed, min(usable_processes(), MAX_PROCESSES))
    if int(wanted) < needed:
        raise ConfigError(
            f"{folder}: process {needed} still has replicas. Start with --processes {needed}. "
            "To run fewer, first empty the last brokers with `kraft brokers drain`."
        )
    return int(wanted)


def usable_processes(root: str = "") -> int:
    """A process for each core, as far as the container's limits of CPU and memory allow."""
    cores = cpu_limit(root)
    memory = memory_limit(root)
    by_cores = MAX_PROCESSES if cores is None else math.ceil(cores)
    by_memory = MAX_PROCESSES if memory is None else memory // _LEAST_MEMORY
    return max(1, min(allowed_cores(), by_cores, by_memory))


def _last_with_logs(log_dirs: Iterable[str]) -> tuple[int, str]:
    """The number and a folder of the last process that holds a partition's log; else 1."""
    for number in range(MAX_PROCESSES, 1, -1):
        for folder in (folder_of(log_dir, number) for log_dir in log_dirs):
            try:
                names = os.listdir(folder)
            except OSError:
                continue
            if any("-" in name and name.rpartition("-")[2].isdecimal() for name in names):
                return number, folder
    return 1, ""

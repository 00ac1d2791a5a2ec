"""Collects the metrics of a node's process and event loop."""

import contextlib
import os
import time
from typing import Final

from prometheus_client import REGISTRY

from kraft.server.metrics.catalogue import NodeMetrics
from kraft.server.metrics.exposition import Exposition
from kraft.server.metrics.rates import RecentRatio
from kraft.server.system import open_files
from kraft.server.system.loop_watch import LoopWatch
from kraft.server.system.usage import disk_bytes, resident_bytes

_STARTED: Final = REGISTRY.get_sample_value("process_start_time_seconds")


class LoopCollector:
    """Collects the load of the event loop."""

    def __init__(self, watch: LoopWatch) -> None:
        self._watch = watch
        self._busy = RecentRatio()

    async def __call__(self, out: Exposition) -> None:
        out.add(NodeMetrics.LOOP_LAG, self._watch.recent)
        out.add(NodeMetrics.LOOP_LAG_MAX, self._watch.longest)
        if (busy := self._busy.per_second(time.thread_time(), time.monotonic())) is not None:
            for metric in (NodeMetrics.NETWORK_IDLE, NodeMetrics.HANDLER_IDLE):
                out.add(metric, max(0.0, 1 - busy))


async def collect_process(out: Exposition) -> None:
    """Add the usual metrics of a process.

    prometheus-client's collector lists all open files in one step, and a broker may have tens of thousands.
    """
    read, written = disk_bytes()
    out.add(NodeMetrics.STARTED, _STARTED)
    out.add(NodeMetrics.CPU, time.process_time())
    out.add(NodeMetrics.DISK_READ, read)
    out.add(NodeMetrics.DISK_WRITTEN, written)
    out.add(NodeMetrics.MAX_FILES, open_files.limit())
    with contextlib.suppress(OSError):  # without /proc, or without a free descriptor
        out.add(NodeMetrics.MEMORY, resident_bytes())
        out.add(NodeMetrics.OPEN_FILES, await _open_files(out))


async def _open_files(out: Exposition) -> int:
    if count := os.stat("/proc/self/fd").st_size:  # Linux 6.2 and later
        return count
    with os.scandir("/proc/self/fd") as entries:
        return sum([len(chunk) async for chunk in out.chunks(entries)])

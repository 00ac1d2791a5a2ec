"""Faults on real processes: SIGKILL, SIGSTOP, restart and resume."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass

from kraft.launch.children import limit_files
from kraft.launch.local_cluster import LocalCluster
from kraft.system import posix

STOPS_WITHIN = 1.0
"""Seconds within which a node with a full disk should stop."""


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault, its node and its time (`time.monotonic` seconds)."""

    what: str
    node_id: int
    at: float


class DemoFaults:
    """Injects faults into a local cluster, records them and reports each to `on_fault` at once.

    A restarted node has `start_timeout` seconds to become ready.
    """

    def __init__(
        self, cluster: LocalCluster, on_fault: Callable[[Fault], None], start_timeout: float = 30.0
    ) -> None:
        self._cluster = cluster
        self._on_fault = on_fault
        self._start_timeout = start_timeout
        self.history: list[Fault] = []

    async def kill(self, node_id: int) -> Fault:
        """Send SIGKILL and wait for the process to exit."""
        fault = self._note("killed", node_id)
        await self._cluster.processes[node_id].kill()
        return fault

    async def stop(self, node_id: int) -> Fault:
        """Send SIGTERM and wait for the node to hand over leadership, close its files and exit."""
        fault = self._note("stopped", node_id)
        await self._cluster.processes[node_id].terminate()
        return fault

    def pause(self, node_id: int) -> Fault:
        """Send SIGSTOP. The node's connections stay open but stall."""
        self._cluster.processes[node_id].pause()
        return self._note("paused", node_id)

    def resume(self, node_id: int) -> Fault:
        """Send SIGCONT. The node continues as if no time had passed."""
        self._cluster.processes[node_id].resume()
        return self._note("resumed", node_id)

    async def restart(self, node_id: int) -> Fault:
        """Start a node that has ended, with its ports and data; returns when it is ready."""
        await self._cluster.processes[node_id].start(self._start_timeout)
        return self._note("restarted", node_id)

    def fill_disk(self, node_id: int) -> int:
        """Limit a running node's file size to that of its largest active file; return the limit in bytes.

        The per-process file size limit simulates a full disk, and can be set from another process. Only
        active segments count: closed segments have the maximum size, so their size would block no write.
        """
        plan = self._cluster.plan
        directory = plan.directory / next(node.name for node in plan.nodes if node.node_id == node_id)
        last = {path.parent: path for path in sorted(directory.rglob("*.log"))}
        size = max((path.stat().st_size for path in last.values()), default=0)
        limit_files(self._cluster.processes[node_id].pid, size)
        self._note("disk filled", node_id)
        return size

    async def empty_disk(self, node_id: int) -> Fault:
        """Lift the file size limit, and restart the node if it has stopped."""
        process = self._cluster.processes[node_id]
        if process.running:
            try:
                async with asyncio.timeout(STOPS_WITHIN):
                    await process.wait()
            except TimeoutError:
                limit_files(process.pid, posix.resource.RLIM_INFINITY)
        if not process.running:
            await process.start(self._start_timeout)
        return self._note("disk emptied", node_id)

    def _note(self, what: str, node_id: int) -> Fault:
        fault = Fault(what, node_id, time.monotonic())
        self.history.append(fault)
        self._on_fault(fault)
        return fault

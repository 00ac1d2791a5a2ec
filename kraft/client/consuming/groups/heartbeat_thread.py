"""Keeps a member's session alive while a handler blocks the event loop."""

import asyncio
import threading
from collections.abc import Awaitable, Callable

from kraft.client.cluster import ClusterClient
from kraft.client.consuming.groups.requests import SessionOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.system.steady_clock import steady_time

_EXIT_WAIT = 0.05
"""Seconds that `stop` waits for the thread. A thread that is sending a heartbeat ends afterwards."""


class HeartbeatThread:
    """Calls `beat` with a connection of its own while the event loop's heartbeats are overdue.

    The thread gives up after the rebalance timeout, so a handler that hangs loses its partitions.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        options: SessionOptions,
        beat: Callable[[Coordinator], Awaitable[object]],
    ) -> None:
        self._cluster = cluster
        self._options = options
        self._beat = beat
        self._loop = asyncio.get_running_loop()
        self._alive_at = steady_time()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="kraft-heartbeat", daemon=True)

    def start(self) -> None:
        """Start the thread, except on a simulated event loop, or where gevent would make it a greenlet."""
        if not getattr(self._loop, "virtual_time", False) and not getattr(self._loop, "under_gevent", False):
            self._thread.start()

    def postpone(self) -> None:
        """Record that the event loop has sent a heartbeat."""
        self._alive_at = steady_time()

    def stop(self) -> None:
        """End the thread."""
        self._stopped.set()
        if self._thread.is_alive() and self._thread is not threading.current_thread():
            self._thread.join(_EXIT_WAIT)

    def _run(self) -> None:
        while not self._stopped.wait(self._options.heartbeat_interval / 2) and not self._loop.is_closed():
            if self._is_needed():
                asyncio.run(self._stand_in())

    def _is_needed(self) -> bool:
        silence = steady_time() - self._alive_at
        is_overdue = 1.25 * self._options.heartbeat_interval < silence < self._options.rebalance_timeout
        return is_overdue and not self._stopped.is_set() and not self._loop.is_closed()

    async def _stand_in(self) -> None:
        async with self._cluster.twin() as cluster:
            coordinator = Coordinator(cluster, CoordinatorType.GROUP, self._options.group_id)
            while self._is_needed():
                await self._beat(coordinator)
                self._stopped.wait(self._options.heartbeat_interval)  # this loop has no other work

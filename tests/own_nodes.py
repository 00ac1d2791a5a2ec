"""Nodes inside the test's own event loop, with a clock and a disk that the test controls."""

import asyncio
import math
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

from kafkawire.aliases import Buffer
from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan
from kraft.process.clock import SystemClock
from kraft.process.readiness import NodeAddresses
from kraft.server.broker.disks.stalls import MAX_GAP
from kraft.server.config import build_config
from kraft.server.config.sources import from_assignments
from kraft.server.node import Node
from logstore.disk.storage import LocalFile, LocalStorage
from tests.applied_metadata import applied_everywhere
from tests.waiting import PATIENCE, until


class ShiftedClock(SystemClock):
    """The machine's clock, some seconds ahead; `wall_ahead_ms` shifts only the wall clock."""

    def __init__(self, wall_ahead_ms: int = 0) -> None:
        self.ahead = 0.0
        self.wall_ahead_ms = wall_ahead_ms

    def monotonic(self) -> float:
        return super().monotonic() + self.ahead

    def wall_ms(self) -> int:
        return super().wall_ms() + self.wall_ahead_ms


class StallingDisk(LocalStorage):
    """Each write to a topic's log takes `stall` seconds more, by the clock of its node."""

    def __init__(self, clock: ShiftedClock) -> None:
        self.clock = clock
        self._loop = asyncio.get_running_loop()
        self._loop_thread = threading.current_thread()
        self.stall = 0.0
        self.next_check: Callable[[], float] = lambda: 0.0
        """The time at which the broker's next check of its disks is due."""
        self.before_write: Callable[[str], None] = lambda _path: None
        """Called with the path, in the thread that writes. It may wait, or raise StorageError."""

    def open(self, path: str, *, create: bool = False) -> LocalFile:
        file = super().open(path, create=create)
        return _StallingFile(self, file)

    def pass_stall(self) -> None:
        """Let the stall's time pass. While a thread waits, the broker goes on with its checks."""
        stall = self.stall
        if threading.current_thread() is self._loop_thread:
            self.clock.ahead += stall
            return
        steps = math.ceil(stall / MAX_GAP)
        for _ in range(steps):
            self.clock.ahead += stall / steps
            asyncio.run_coroutine_threadsafe(self._until_checked(), self._loop).result()

    async def _until_checked(self) -> None:
        due = self.next_check()
        await until(lambda: self.next_check() != due or not self.stall)


class _StallingFile(LocalFile):
    def __init__(self, disk: StallingDisk, file: LocalFile) -> None:
        super().__init__(disk, file.path, file.fileno())
        self._disk = disk

    def write_at(self, position: int, data: Buffer) -> None:
        self._disk.before_write(self.path)
        super().write_at(position, data)
        if self.path.endswith(".log"):
            self._disk.pass_stall()


class OwnNodes:
    """The nodes that run, and their disks, by node id. They stop with `stack`.

    As in the test kit, a single copy is committed without a sync, unless `waits_for_syncs` is set.
    """

    def __init__(
        self,
        plan: ClusterPlan,
        stack: AsyncExitStack,
        directory: Path,
        settings: Mapping[str, str] | None = None,
        wall_ahead_ms: int = 0,
        *,
        waits_for_syncs: bool = False,
    ) -> None:
        self.plan = plan
        self._own_settings = {**({} if waits_for_syncs else NO_WAITS_FOR_SYNCS), **(settings or {})}
        self._wall_ahead_ms = wall_ahead_ms
        self.disks: dict[int, StallingDisk] = {}
        self._stack = stack
        self._stops: dict[int, Callable[[], Awaitable[None]]] = {}
        self._directory = directory

    async def start(self, nodes: Sequence[NodePlan]) -> None:
        """Start these of the plan's nodes, and wait until they serve and every broker knows them."""
        ready = [self._start(node) for node in nodes]
        async with asyncio.timeout(PATIENCE):
            await asyncio.gather(*ready)
        if len(self.plan.brokers) > 1:
            await applied_everywhere(self.plan.nodes)

    async def stop(self, node: NodePlan) -> None:
        """Stop a node that was started, if it still runs."""
        await self._stops[node.node_id]()

    def _start(self, plan: NodePlan) -> asyncio.Future[NodeAddresses]:
        settings = {
            "node.id": f"{plan.node_id}",
            "process.roles": plan.roles,
            "controller.quorum.voters": self.plan.voters,
            "node.listener": f"{HOST}:{plan.node_port}",
            "log.dirs": f"{self._directory / plan.name}",
            "cluster.secret": "0" * 32,
            "controlled.shutdown.enable": "false",
            **self._own_settings,
        }
        if plan.kafka_port is not None:
            settings["listeners"] = f"PLAINTEXT://{HOST}:{plan.kafka_port}"
        config = build_config(from_assignments([f"{key}={value}" for key, value in settings.items()]))
        clock = ShiftedClock(self._wall_ahead_ms)
        disk = StallingDisk(clock)
        self.disks[plan.node_id] = disk
        ready: asyncio.Future[NodeAddresses] = asyncio.get_running_loop().create_future()
        node = Node(config, ready.set_result, clock, disk)
        disk.next_check = lambda: node._roles[1].loop_watch._due
        running = asyncio.create_task(node.run())

        async def stop() -> None:
            node.stop()
            await running

        self._stops[plan.node_id] = stop
        self._stack.push_async_callback(stop)
        return ready

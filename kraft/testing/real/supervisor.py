"""Runs the processes of a test cluster, injects faults, and heals them."""

import contextlib
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from enum import Enum
from pathlib import Path
from typing import Final

from kraft.client.cluster import ClusterClient, ClusterOptions, describe_topics
from kraft.client.connections import Connection, dial_tcp
from kraft.client.security.options import PLAINTEXT
from kraft.launch.children import ManagedProcess, concurrently, limit_files
from kraft.launch.forking import fork_server
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from kraft.process.random_ids import random_id
from kraft.system import IS_LINUX
from kraft.testing.network.callers import CLIENT, OUTSIDE, SOCKET_TABLE
from kraft.testing.network.forwarding import DISCONNECTED
from kraft.testing.network.links import Network, Way, behind_proxies, both_ways
from kraft.testing.observer import Observer
from kraft.testing.real.cleaning import clean
from kraft.testing.real.errors import ClusterError
from kraft.testing.real.layout import ClusterLayout

TIMEOUT: Final = 60.0
"""Seconds for each wait. The nodes' waits for a CPU or a disk do not count."""

CLIENTS: Final = (CLIENT, OUTSIDE)
"""The proxy's names for callers that are not nodes."""

MAX_LOG_LINES: Final = 15
DIVIDER: Final = "-- the cluster was reset here; the lines above are from earlier tests --"

_PROXY_LOG: Final = "proxy.log"
_PROXY_WARNING: Final = "listener.unreachable"
"""A node logs this event because it advertises the proxy's port. The event would mislead."""


class LogExcerpt:
    """The end of one node's log, which explains a failed test."""

    def __init__(self, process: ManagedProcess) -> None:
        self._process = process
        self._last_before_reset: list[str] = []

    def mark_reset(self) -> None:
        """Remember the present end of the log."""
        self._last_before_reset = self._tail()[-1:]

    def lines(self) -> list[str]:
        """The last lines, with DIVIDER at the latest reset."""
        lines = []
        for line in self._tail():
            lines += [line, DIVIDER] if line in self._last_before_reset else [line]
        return lines

    def _tail(self) -> list[str]:
        return [line for line in self._process.log_tail().splitlines() if _PROXY_WARNING not in line][
            -MAX_LOG_LINES:
        ]


class _Fault(Enum):
    PAUSED = "paused"
    ISOLATED = "disconnected"
    PARTLY_DISCONNECTED = "partly disconnected"
    SLOW = "slow"
    FULL_DISK = "disk full"


@contextlib.asynccontextmanager
async def supervised(layout: ClusterLayout) -> AsyncIterator[ClusterSupervisor]:
    """A running cluster. Its processes and files are removed at the end. Raises StartError or OSError."""
    async with contextlib.AsyncExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="kraft-test-"))
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        plan = behind_proxies(plan_cluster(layout.controllers, layout.brokers, directory), layout.host)
        settings = {"cluster.id": random_id(), **dict(layout.settings)}
        forks = stack.enter_context(fork_server("kraft.testing.real.fork_server", syncs=False))
        nodes = LocalCluster(plan, settings, secure=layout.secure, forks=forks)
        await stack.enter_async_context(nodes)
        network = await stack.enter_async_context(Network(plan, directory / _PROXY_LOG))
        await nodes.start(TIMEOUT)
        supervisor = ClusterSupervisor(nodes, network)
        stack.push_async_callback(supervisor.disconnect)
        await supervisor.until_in_sync()
        yield supervisor


class ClusterSupervisor:
    """The nodes of a running cluster and their faults. Every wait raises TimeoutError after TIMEOUT."""

    def __init__(self, nodes: LocalCluster, network: Network) -> None:
        self.plan = nodes.plan
        self.processes = nodes.processes
        self._pids = nodes.pids
        self.security = nodes.security
        self.brokers = self.plan.brokers
        self.controllers = [node.node_id for node in self.plan.nodes if node.votes]
        self._logs = {node_id: LogExcerpt(process) for node_id, process in self.processes.items()}
        self._network = network
        self._delays: dict[int, dict[Way, float]] = {}
        self._faults: dict[int, set[_Fault]] = {node_id: set() for node_id in self.processes}
        self._disturbed = False
        self._options = ClusterOptions(
            "kraft-testing", security=PLAINTEXT if self.security is None else self.security.launcher()
        )
        self._observer = self._new_observer()

    def _new_observer(self) -> Observer:
        return Observer(ClusterClient(self.plan.bootstrap, self._options, self._dial), TIMEOUT, self._pids)

    async def _dial(self, make: Callable[[], Connection], _host: str, port: int) -> None:
        """Connect past the proxy, and only to brokers whose metadata are current."""
        node = next(node for node in self.plan.nodes if node.public_kafka_port == port)
        if node.kafka_port is None or not self._available([node.node_id]):
            raise ConnectionRefusedError(f"{node.name} is not available")
        await dial_tcp(make, HOST, node.kafka_port)

    async def disconnect(self) -> None:
        """Close the supervisor's own connections. The next request opens new connections."""
        observer = self._observer
        self._observer = self._new_observer()
        await observer.client.close()

    def _available(self, node_ids: Collection[int]) -> list[int]:
        silent = {_Fault.PAUSED, _Fault.ISOLATED}
        return [
            node_id
            for node_id in node_ids
            if self.processes[node_id].running and not self._faults[node_id] & silent
        ]

    def _require(self, node_ids: Collection[int], count: int, what: str) -> None:
        if len(self._available(node_ids)) < count:
            states = ", ".join(map(self._described, node_ids))
            raise ClusterError(f"{what} is available: {states}. Call heal() first.")

    def _require_quorum(self) -> None:
        self._require(self.controllers, len(self.controllers) // 2 + 1, "no majority of the controllers")

    def _described(self, node_id: int) -> str:
        process = self.processes[node_id]
        states = sorted(fault.value for fault in self._faults[node_id]) + (
            [] if process.running else ["down"]
        )
        return f"{process.name} ({', '.join(states) or 'running'})"

    def logs(self) -> str:
        """Each node's state and last log lines, and the proxy's errors."""
        lines = []
        for node_id, log in self._logs.items():
            lines += [f"{self._described(node_id)}:", *(f"  {line}" for line in log.lines())]
        with contextlib.suppress(FileNotFoundError):  # the cluster has stopped
            if errors := (self.plan.directory / _PROXY_LOG).read_text(errors="replace").splitlines():
                lines += ["proxy:", *(f"  {line}" for line in errors[-MAX_LOG_LINES:])]
        return "\n".join(lines)

    # -- topics and roles -------------------------------------------------------------------------

    async def create_topic(
        self, name: str, partitions: int, replicas: int, config: Mapping[str, str]
    ) -> None:
        """Create a topic, and wait until every available broker knows the topic. Raises KafkaError."""
        self._require(self.brokers, 1, "no broker")
        self._require_quorum()
        await self._observer.admin.create_topic(
            name, partitions=partitions, replication_factor=replicas, configs=config
        )

        async def known() -> bool:
            responses = await self._observer.metadata_of(self._available(self.brokers), (name,))
            return all(map(describe_topics, responses))

        await self._observer.until(known)

    async def leader(self, topic: str, index: int) -> int:
        """Wait until an available broker leads the partition."""

        async def elected() -> list[int]:
            self._require(self.brokers, 1, "no broker")
            responses = await self._observer.metadata_of(self._available(self.brokers), (topic,))
            topics = [described for response in responses for described in describe_topics(response)]
            views = [
                partition for known in topics for partition in known.partitions if partition.index == index
            ]
            if not views:
                raise ClusterError(
                    f"there is no partition {index} of topic {topic!r}. Create it with topic()."
                )
            newest = max(views, key=lambda view: view.leader_epoch)
            self._require(newest.replicas, 1, f"no replica of {topic}-{index}")
            return self._available({newest.leader} - {-1})

        return (await self._observer.until(elected))[0]

    async def coordinator(self, group: str) -> int:
        """Wait until an available broker coordinates the group."""
        self._require(self.brokers, 1, "no broker")

        async def elected() -> list[int]:
            return self._available([await self._observer.coordinator(group)])

        return (await self._observer.until(elected))[0]

    async def active_controller(self) -> int:
        """Wait until an available controller leads the quorum."""
        self._require(self.brokers, 1, "no broker")
        self._require_quorum()

        async def elected() -> list[int]:
            return self._available([await self._observer.active_controller()])

        return (await self._observer.until(elected))[0]

    # -- faults -----------------------------------------------------------------------------------

    async def kill(self, node_id: int) -> None:
        """Send SIGKILL, and wait for the exit."""
        await self.processes[node_id].kill()

    async def stop(self, node_id: int) -> None:
        """Send SIGTERM, and wait for the exit."""
        await self.processes[node_id].terminate()

    async def pause(self, node_id: int) -> None:
        """Send SIGSTOP."""
        self._running(node_id).pause()
        await self._note(node_id, _Fault.PAUSED)

    async def resume(self, node_id: int) -> None:
        """Send SIGCONT."""
        self._running(node_id).resume()
        self._faults[node_id].discard(_Fault.PAUSED)

    async def block(self, node_id: int, peers: Collection[int | str]) -> None:
        """Block the links to `peers`, or all links if `peers` is empty."""
        await self._delay(node_id, peers, DISCONNECTED)
        others = set(self.controllers) - {node_id}
        isolated = not peers or (others and others.issubset(peers))
        await self._note(node_id, _Fault.ISOLATED if isolated else _Fault.PARTLY_DISCONNECTED)

    async def slow(self, node_id: int, peers: Collection[int | str], seconds: float) -> None:
        """Delay the links to `peers`, or all links if `peers` is empty."""
        await self._delay(node_id, peers, seconds)
        await self._note(node_id, _Fault.SLOW)

    async def fill_disk(self, node_id: int) -> None:
        """Make every write to a file fail, by the process's limit of file sizes."""
        if not IS_LINUX:
            raise ClusterError("fill_disk() needs Linux. Use kill() on this system.")
        limit_files(self._running(node_id).pid, 0)
        await self._note(node_id, _Fault.FULL_DISK)

    async def _delay(self, node_id: int, peers: Collection[int | str], seconds: float) -> None:
        if not (IS_LINUX and SOCKET_TABLE.exists()):
            raise ClusterError(
                f"cut() and slow() need Linux's {SOCKET_TABLE.as_posix()}. Use pause() on this system."
            )
        delays = self._delays.setdefault(node_id, {})
        peers = peers or [*self.processes, *CLIENTS]
        for way in both_ways([node_id], [peer for peer in peers if peer != node_id]):
            if delays.get(way) != DISCONNECTED:
                delays[way] = seconds
        await self._apply_delays()

    async def _apply_delays(self) -> None:
        """Give each link the longer of the delays that its two nodes have for the link."""
        rules = [rule for delays in self._delays.values() for rule in delays.items()]
        await self._network.replace(dict(sorted(rules, key=lambda rule: rule[1])))

    def _running(self, node_id: int) -> ManagedProcess:
        process = self.processes[node_id]
        if not process.running:
            raise ClusterError(f"{process.name} is not running. Call restart() first.")
        return process

    async def _note(self, node_id: int, fault: _Fault) -> None:
        self._faults[node_id].add(fault)
        self._disturbed = True
        await self.disconnect()

    # -- healing ----------------------------------------------------------------------------------

    async def heal(self, node_ids: Collection[int]) -> None:
        """End the faults of these nodes. If no fault is left, wait until the cluster has recovered."""
        await concurrently([self._heal_node(node_id) for node_id in node_ids])
        faulty = any(
            self._faults[node_id] or not process.running for node_id, process in self.processes.items()
        )
        if self._disturbed and not faulty:
            await self._until_caught_up()
            await self.until_in_sync()
            self._disturbed = False

    async def _heal_node(self, node_id: int) -> None:
        process = self.processes[node_id]
        faults = self._faults[node_id]
        if self._delays.pop(node_id, None):
            await self._apply_delays()
        if _Fault.FULL_DISK in faults:
            await process.kill()  # a node that still runs may be about to stop
        faults.clear()
        if process.running:
            process.resume()
        else:
            self._disturbed = True
            await process.start(TIMEOUT, self._pids)

    async def _until_caught_up(self) -> None:
        """Wait until every node has the present metadata. A resumed broker may be unaware of its fencing."""
        committed = (await self._observer.admin.quorum()).high_watermark

        async def caught_up() -> bool:
            quorum = await self._observer.admin.quorum()
            return all(node.log_end_offset >= committed for node in (*quorum.voters, *quorum.observers))

        await self._observer.until(caught_up)

    async def until_in_sync(self) -> None:
        """Wait until every broker serves, and every replica is in sync."""
        await self._observer.until(lambda: self._observer.all_report_in_sync(self.brokers))

    async def reset(self) -> None:
        """Heal all nodes, then remove what a test has left."""
        await self.heal(self.processes)
        await clean(self._observer, self.brokers, self.security)
        for log in self._logs.values():
            log.mark_reset()

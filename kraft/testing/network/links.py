"""The network between the processes of a run. Each direction of each link can be disconnected or delayed."""

import asyncio
import json
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Self

from msgspec.structs import replace

from kraft.launch.children import ManagedProcess, reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan
from kraft.testing.network.callers import CLIENT
from kraft.testing.network.forwarding import DISCONNECTED

CONTROL_TIMEOUT = 10.0

Way = tuple[int | str, int | str]
"""One direction of a link: (source, target)."""


def behind_proxies(plan: ClusterPlan, client_host: str = HOST) -> ClusterPlan:
    """The same plan, with every node reached through proxy ports. Clients connect to `client_host`."""
    return replace(
        plan,
        client_host=client_host,
        nodes=tuple(
            replace(node, reached_at=(reserve_port(HOST), reserve_port(client_host) if node.serves else 0))
            for node in plan.nodes
        ),
    )


class Network:
    """An async context manager for the process that runs all proxies of a plan.

    A link has two directions. Names are node ids; CLIENT stands for all clients.
    """

    def __init__(self, plan: ClusterPlan, log_path: Path) -> None:
        ports: list[tuple[str, int, str, int]] = []
        for node in plan.nodes:
            if node.reached_at is None:
                raise ValueError(f"{node.name} is not behind a proxy")
            ports.append((HOST, node.reached_at[0], str(node.node_id), node.node_port))
            if node.kafka_port is not None:
                ports.append((plan.client_host, node.reached_at[1], str(node.node_id), node.kafka_port))
        self._process = ManagedProcess(
            "proxy",
            [sys.executable, "-P", "-m", "kraft.testing.network.proxy", "--ports", json.dumps(ports)],
            log_path,
        )
        self._delays: dict[tuple[str, str], float] = {}
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._control_lock = asyncio.Lock()

    async def __aenter__(self) -> Self:
        addresses = await self._process.start()
        self._streams = await asyncio.open_connection(*addresses.node)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._streams is not None:
            self._streams[1].close()
        if self._process.running:
            await self._process.kill()

    @property
    def broken(self) -> int:
        """Number of disconnected or delayed directions."""
        return len(self._delays)

    async def disconnect(self, ways: Iterable[Way]) -> None:
        """Block traffic for each (source, target) pair."""
        await self.slow(ways, DISCONNECTED)

    async def slow(self, ways: Iterable[Way], delay: float) -> None:
        """Deliver everything `delay` seconds late."""
        self._delays |= {(str(source), str(target)): delay for source, target in ways}
        await self._send_rules()

    async def heal(self) -> None:
        """Restore all links and deliver buffered data."""
        await self.replace({})

    async def replace(self, delays: Mapping[Way, float]) -> None:
        """Replace all rules at once. A delay is seconds or DISCONNECTED."""
        self._delays = {(str(source), str(target)): delay for (source, target), delay in delays.items()}
        await self._send_rules()

    async def _send_rules(self) -> None:
        if self._streams is None:
            raise ValueError("the proxy has not been started")
        reader, writer = self._streams
        async with self._control_lock, asyncio.timeout(CONTROL_TIMEOUT):
            rules = [[source, target, delay] for (source, target), delay in self._delays.items()]
            writer.write(json.dumps(rules).encode() + b"\n")
            if not await reader.readline():
                raise ConnectionError("the proxy is gone")


def both_ways(ones: Iterable[int | str], others: Iterable[int | str]) -> list[Way]:
    """All (source, target) pairs between the two sides, in both directions."""
    others = list(others)
    return [way for one in ones for other in others for way in ((one, other), (other, one))]


__all__ = ["CLIENT", "Network", "Way", "behind_proxies", "both_ways"]

"""The disks of a cluster's nodes, each of which can lose its power."""

import asyncio
import contextlib
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from chaos.harness.power.mounting import bind, unmount
from chaos.launch import module_command
from kraft.launch.children import ManagedProcess
from kraft.launch.local_cluster import ClusterPlan

REPLY_TIMEOUT = 30.0


class Disks:
    """An async context manager for one mounted volume with a data directory per node.

    The process must be in its own mount namespace (`enter_private_mounts`).
    """

    def __init__(self, plan: ClusterPlan, volume: Path) -> None:
        self._plan = plan
        self._volume = volume
        arguments = module_command("chaos.harness.power.server", str(volume))
        self._process = ManagedProcess("disk", arguments, volume.with_suffix(".log"))
        self._mounted: list[Path] = []
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def __aenter__(self) -> Self:
        self._volume.mkdir(parents=True)
        addresses = await self._process.start()
        self._mounted.append(self._volume)
        try:
            self._streams = await asyncio.open_connection(*addresses.node)
            await asyncio.to_thread(self._bind)
        except BaseException:
            await self._close()
            raise
        return self

    def _bind(self) -> None:
        # Use a thread: each call blocks on the file system's process.
        for node in self._plan.nodes:
            source = self._volume / node.name
            directory = self._plan.directory / node.name
            source.mkdir()
            directory.mkdir(parents=True)
            bind(source, directory)
            self._mounted.append(directory)

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._close()

    async def _close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
        for directory in reversed(self._mounted):
            with contextlib.suppress(OSError):
                unmount(directory)
        if self._process.running:
            await self._process.kill()

    async def lose_power(self, node_id: int, seed: str) -> int:
        """Apply a power loss to a dead node's disk; return the number of lost changes."""
        name = next(node.name for node in self._plan.nodes if node.node_id == node_id)
        return await self._ask(f"{name} {seed}")

    async def fill(self, node_ids: Sequence[int], room: int) -> list[int]:
        """Leave `room` bytes free. Returns all nodes, since they share one volume."""
        del node_ids
        await self._ask(f"/ {room}")
        return [node.node_id for node in self._plan.nodes]

    async def free(self, node_ids: Sequence[int]) -> None:
        """Undo `fill`."""
        del node_ids
        await self._ask("/ -1")

    async def _ask(self, request: str) -> int:
        if self._streams is None:
            raise ValueError("the disks are not mounted")
        reader, writer = self._streams
        async with asyncio.timeout(REPLY_TIMEOUT):
            writer.write(f"{request}\n".encode())
            line = await reader.readline()
        if not line:
            raise ConnectionError("the process that serves the disks is gone")
        return int(line)

"""Full disks and silent file corruption.

Only one replica is ever damaged, always on a broker: Raft assumes that a controller never loses synced data.
"""

import os
from collections.abc import Awaitable, Callable
from pathlib import Path

from chaos.harness.nemeses.base import Nemesis, needs_three_brokers
from chaos.harness.power import mounting

MAX_LOST_BYTES = 64 * 1024
ROOMS = (0, 4 << 20)
"""Bytes that stay free: none, or less than the reserve."""


class FullDisk(Nemesis):
    """A node's largest active log cannot grow, as under a file size limit. The node stops without loss."""

    name = "full-disk"

    async def inject(self) -> str:
        """Fill the disk."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        size = self.stage.faults.fill_disk(victim)
        return f"node {victim}, {part}, at {size:,} bytes"

    async def heal(self) -> None:
        """Free the disk, and restart the node if it has stopped."""
        for node_id in self.hit:
            await self.stage.faults.empty_disk(node_id)


class NoSpace(Nemesis):
    """Another program fills the disk of one node, or of all nodes. No node may stop.

    A third of the time, a node is killed and must start on its full disk.
    """

    name = "no-space"
    in_default = False

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires mounting a tmpfs."""
        del controllers, brokers
        return mounting.refusal("tmpfs")

    async def inject(self) -> str:
        """Fill the disks."""
        assert self.stage.disks is not None
        everybody = self.rng.random() < 0.5
        restarts = self.rng.random() < 1 / 3
        room = self.rng.choice(ROOMS)
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = await self.stage.disks.fill(self.stage.everybody if everybody else [victim], room)
        if restarts:
            await self.stage.faults.kill(victim)
            await self.stage.faults.restart(victim)
        who = f"node {victim}, {part}" if self.hit == [victim] else "every node"
        return f"{who}, {room:,} bytes left" + (f", node {victim} restarted" if restarts else "")

    async def heal(self) -> None:
        """Free the disks. Raises NodeEndedError if a node has stopped."""
        assert self.stage.disks is not None
        await self.stage.disks.free(self.hit)
        self.stage.check_that_all_run()


class _DamagedFile(Nemesis):
    """Stops a broker, damages one of its segments, and restarts the broker."""

    hold = (0.5, 2.0)

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires other brokers that hold the damaged records."""
        del controllers
        return needs_three_brokers(brokers)

    async def kill_one(self) -> Path | None:
        """Kill a broker and return one of its non-empty segments."""
        return await self._end_one(self.stage.faults.kill)

    async def stop_one(self) -> Path | None:
        """Like `kill_one`, with a clean shutdown, so the broker trusts its files at restart."""
        return await self._end_one(self.stage.faults.stop)

    async def _end_one(self, end: Callable[[int], Awaitable[object]]) -> Path | None:
        victim = self.rng.choice(self.stage.brokers)
        self.hit = [victim]
        await end(victim)
        found = self.stage.segments(victim)
        return self.rng.choice(found) if found else None

    async def heal(self) -> None:
        """Restart the broker."""
        for node_id in self.hit:
            await self.stage.faults.restart(node_id)


def flip_bit(path: Path, position: int, bit: int) -> None:
    """Flip one bit of a file."""
    with open(path, "r+b") as file:
        file.seek(position)
        (byte,) = file.read(1)
        file.seek(position)
        file.write(bytes([byte ^ 1 << bit]))


class BitFlip(_DamagedFile):
    """Flips one bit of a segment."""

    name = "bit-flip"

    async def inject(self) -> str:
        """Flip the bit."""
        path = await (self.kill_one() if self.rng.random() < 0.5 else self.stop_one())
        if path is None:
            return f"node {self.hit[0]}, which has no records yet"
        position = self.rng.randrange(path.stat().st_size)
        flip_bit(path, position, self.rng.randrange(8))
        return f"node {self.hit[0]}, {path.parent.name}/{path.name} at {position:,}"


class Truncation(_DamagedFile):
    """Removes the end of a segment."""

    name = "truncation"

    async def inject(self) -> str:
        """Truncate the segment."""
        path = await self.kill_one()
        if path is None:
            return f"node {self.hit[0]}, which has no records yet"
        size = path.stat().st_size
        left = size - self.rng.randint(1, min(size, MAX_LOST_BYTES))
        os.truncate(path, left)
        return f"node {self.hit[0]}, {path.parent.name}/{path.name} from {size:,} to {left:,}"

"""Power losses, which may lose unsynced data."""

import asyncio

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.power import mounting


class PowerLoss(Nemesis):
    """Kills one node, or all nodes a third of the time, and discards unsynced data."""

    name = "power-cut"
    hold = (0.5, 2.0)
    in_default = False

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires mounting our FUSE file system."""
        del controllers, brokers
        return mounting.refusal()

    async def inject(self) -> str:
        """Kill the nodes and discard unsynced data."""
        everybody = self.rng.random() < 1 / 3
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = self.stage.everybody if everybody else [victim]
        await asyncio.gather(*map(self.stage.faults.kill, self.hit))
        lost = [await self.stage.lose_power(node_id, f"{self.rng.random()}") for node_id in self.hit]
        who = "every node" if everybody else f"node {victim}, {part}"
        return f"{who}, {sum(lost):,} changes gone"

    async def heal(self) -> None:
        """Restart the nodes."""
        await asyncio.gather(*map(self.stage.faults.restart, self.hit))

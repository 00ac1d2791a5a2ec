"""A broker that starts with a replaced disk while all other brokers are down."""

import asyncio
import shutil
from pathlib import Path
from random import Random

from chaos.demo.faults import Fault
from chaos.harness.nemeses.base import Nemesis, needs_three_brokers
from chaos.harness.stage import Stage

APART = (0.0, 2.0)
ALONE = (0.5, 4.0)


def empty(directory: Path) -> None:
    """Remove the contents of a directory, which may be a mount point."""
    for path in directory.iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()


class ReplacedDisk(Nemesis):
    """Kills all brokers, then restarts one with an empty disk before the others.

    Half of the time the wiped broker was the last survivor and led every partition. Every acknowledged record
    is on two of three disks, so the other brokers have it. They lead once the operator accepts the loss.
    """

    name = "replaced-disk"
    hold = (0.2, 1.0)

    def __init__(self, stage: Stage, rng: Random) -> None:
        super().__init__(stage, rng)
        self._first: asyncio.Task[Fault] | None = None

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires two other brokers that hold the lost records."""
        del controllers
        return needs_three_brokers(brokers)

    async def inject(self) -> str:
        """Kill all brokers and wipe one disk."""
        order = self.rng.sample(self.stage.brokers, len(self.stage.brokers))
        is_last = self.rng.random() < 0.5
        victim = order[-1] if is_last else await self.stage.a_leader(self.rng)
        self.hit = [victim, *(node_id for node_id in order if node_id != victim)]
        if is_last:
            for node_id in order:
                await self.stage.faults.kill(node_id)
                await asyncio.sleep(self.rng.uniform(*APART))
        else:
            await asyncio.gather(*map(self.stage.faults.kill, order))
        await asyncio.to_thread(empty, self.stage.home(victim))
        self.stage.lost_disks.add(victim)
        part = "the last one alive" if is_last else "a leader"
        return f"all brokers; node {victim}, {part}, has lost its disk"

    async def heal(self) -> None:
        """Start the wiped broker, and the other brokers a while later."""
        victim, *others = self.hit
        self._first = asyncio.create_task(self.stage.faults.restart(victim))
        await asyncio.sleep(self.rng.uniform(*ALONE))
        await asyncio.gather(self._first, *map(self.stage.faults.restart, others))

"""Two minorities fail in turn, so the returning node must catch up from the node that stayed.

1. A is unreachable and B dies; nothing can be acknowledged.
2. A returns. B restarts but is unreachable.
3. The majority is now A, which missed the last records, and C, which has them.
"""

import asyncio
from abc import abstractmethod
from random import Random

from chaos.demo.faults import Fault
from chaos.harness.nemeses.base import Nemesis
from chaos.harness.stage import Stage
from kraft.testing.network.links import CLIENT, both_ways

APART = (1.5, 3.0)


class _Swap(Nemesis):
    hold = (2.0, 4.0)

    def __init__(self, stage: Stage, rng: Random) -> None:
        super().__init__(stage, rng)
        self._first: list[int] = []
        self._second: list[int] = []

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires three members, since two of them fail."""
        return (
            None if controllers >= 3 or brokers >= 3 else "needs at least three controllers or three brokers"
        )

    async def inject(self) -> str:
        """Make one member unreachable and kill another, then swap them."""
        for members in (self.stage.controllers, self.stage.brokers):
            if len(members) >= 3:
                first, second = self.rng.sample(members, 2)
                self._first.append(first)
                self._second.append(second)
        self.hit = [*self._first, *self._second]
        await self.send_away(self._first)
        await asyncio.gather(*map(self.stage.faults.kill, self._second))
        await asyncio.sleep(self.rng.uniform(*APART))
        await self.bring_back(self._first)
        await self.start_away(self._second)
        return f"{self._first} unreachable, {self._second} killed, then the other way round"

    @abstractmethod
    async def send_away(self, members: list[int]) -> None:
        """Make the members unreachable."""

    @abstractmethod
    async def bring_back(self, members: list[int]) -> None:
        """Make the members reachable again."""

    @abstractmethod
    async def start_away(self, members: list[int]) -> None:
        """Restart the members but keep them unreachable."""


class PartKill(_Swap):
    """Disconnect a minority, kill one of the majority, swap."""

    name = "part-kill"

    async def send_away(self, members: list[int]) -> None:
        """Disconnect the members."""
        others: list[int | str] = [node for node in self.stage.everybody if node not in members]
        await self.stage.network.disconnect(both_ways(members, [*others, CLIENT]))

    async def bring_back(self, members: list[int]) -> None:
        """Restore all links."""
        del members  # no other node is disconnected
        await self.stage.network.heal()

    async def start_away(self, members: list[int]) -> None:
        """Start the members while disconnected. They become ready only after healing."""
        await self.send_away(members)
        self._starting: list[asyncio.Task[Fault]] = [
            asyncio.create_task(self.stage.faults.restart(node_id)) for node_id in members
        ]

    async def heal(self) -> None:
        """Restore all links and wait until the restarted nodes are ready."""
        await self.stage.network.heal()
        await asyncio.gather(*self._starting)


class PauseKill(_Swap):
    """Pause a minority, kill one of the majority, swap."""

    name = "pause-kill"

    async def send_away(self, members: list[int]) -> None:
        """Pause the members."""
        for node_id in members:
            self.stage.faults.pause(node_id)

    async def bring_back(self, members: list[int]) -> None:
        """Resume the members."""
        for node_id in members:
            self.stage.faults.resume(node_id)

    async def start_away(self, members: list[int]) -> None:
        """Start the members and pause them as soon as they are up."""
        await asyncio.gather(*map(self.stage.faults.restart, members))
        await self.send_away(members)

    async def heal(self) -> None:
        """Resume the paused members."""
        await self.bring_back(self._second)

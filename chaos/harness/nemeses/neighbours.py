"""Clients that wait for a quota or a slow link, at one broker. A victim at that broker must not starve."""

import asyncio
from typing import ClassVar

from chaos.harness.clients.neighbours import (
    OVER_QUOTA,
    QUOTA,
    SLOW_UPLOADS,
    Habit,
    NeighboursPlan,
    neighbours,
    set_quota,
)
from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.topics import delete_big_topic
from chaos.harness.nemeses.victims import create_topic_at, judged_victim, logins_of, own_port
from kraft.server.broker.network.memory_budget import MIN_BUDGET

DURATION = 10.0
SMALL_BUDGET = {"queued.max.request.bytes": str(MIN_BUDGET)}
"""The settings of a run with these faults. A crowd that fits into 256 open files can then fill the budget."""


class _Neighbours(Nemesis):
    """The fault begins and ends within `inject`, as `Overload` does."""

    hold = (0.0, 0.0)
    in_default = False
    habit: ClassVar[Habit]
    count: ClassVar[int]

    async def inject(self) -> str:
        """Run the neighbours on one partition, and the victim on another."""
        stage = self.stage
        broker = self.rng.choice(self.stage.brokers)
        self.hit = [broker]
        self._topic = f"neighbours-{self.rng.getrandbits(48):012x}"
        await create_topic_at(stage, broker, self._topic, partitions=2)
        partitions = {own_port(stage, broker): [1]}
        plan = NeighboursPlan(self.habit, self.count, self._topic, partitions, logins_of(stage))
        async with (
            neighbours(plan, stage.nodes.plan.directory / f"{self.name}.log"),
            judged_victim(stage, self.name, broker, self._topic) as waits,
        ):
            await asyncio.sleep(DURATION)
        return f"{self.count} producers at broker {broker} (the victim waited up to {waits.longest:.2f} s)"

    async def heal(self) -> None:
        """Delete the topic."""
        await delete_big_topic(self.stage, self._topic)


class OverQuota(_Neighbours):
    """Producers that share a small quota, and keep requests in flight although they are throttled."""

    name = "over-quota"
    habit = OVER_QUOTA
    count = 220

    async def inject(self) -> str:
        """Set the quota first."""
        await self._set_quota(QUOTA)
        return await super().inject()

    async def heal(self) -> None:
        """Lift the quota too."""
        await self._set_quota(None)
        await super().heal()

    async def _set_quota(self, rate: float | None) -> None:
        async def is_set() -> bool:
            await set_quota(self.stage.observer.client, rate)
            return True

        await self.stage.observer.until(is_set)


class SlowUploads(_Neighbours):
    """Producers behind slow links, whose half-arrived requests need more than the memory budget."""

    name = "slow-uploads"
    habit = SLOW_UPLOADS
    count = 100

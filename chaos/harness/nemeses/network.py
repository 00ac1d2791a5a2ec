"""Disconnect or slow links. An unreachable node must be treated as dead although it keeps running."""

from collections.abc import Iterable
from itertools import combinations

from chaos.harness.nemeses.base import Nemesis, needs_two_nodes
from chaos.harness.stage import minority
from kraft.testing.network.links import CLIENT, both_ways

SLOWEST = 0.4
FASTEST = 0.05


class _OnLinks(Nemesis):
    """Base of nemeses that are healed by restoring all links."""

    hold = (3.5, 6.0)

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires at least two nodes."""
        return needs_two_nodes(controllers, brokers)

    async def heal(self) -> None:
        """Restore all links. Buffered data arrives late."""
        await self.stage.network.heal()

    def others(self, *members: int) -> list[int | str]:
        """All other nodes, plus the clients half of the time."""
        others: list[int | str] = [node for node in self.stage.everybody if node not in members]
        return [*others, CLIENT] if self.rng.random() < 0.5 else others


class Disconnect(_OnLinks):
    """Separates a minority of controllers and brokers from the rest."""

    name = "cut"

    async def inject(self) -> str:
        """Disconnect both ways."""
        side: list[int] = []
        for members in (self.stage.controllers, self.stage.brokers):
            side += self.rng.sample(members, minority(members))
        side = sorted(set(side) or {self.rng.choice(self.stage.everybody)})
        self.hit = side
        others = self.others(*side)
        await self.stage.network.disconnect(both_ways(side, others))
        return f"{_names(side)} from {_names(others)}"


class OneWayDisconnect(_OnLinks):
    """One node can send but not receive, or the reverse."""

    name = "one-way-cut"

    async def inject(self) -> str:
        """Disconnect one way."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        others = self.others(victim)
        if self.rng.random() < 0.5:
            await self.stage.network.disconnect((victim, other) for other in others)
            return f"node {victim}, {part}, cannot send to {_names(others)}"
        await self.stage.network.disconnect((other, victim) for other in others)
        return f"node {victim}, {part}, cannot receive from {_names(others)}"


class PartialDisconnect(_OnLinks):
    """Disconnects only some links, so nodes disagree about which nodes are reachable."""

    name = "partial-cut"

    async def inject(self) -> str:
        """Disconnect about a third of all pairs, and at least one pair."""
        pairs = list(combinations(self.stage.everybody, 2))
        broken = [pair for pair in pairs if self.rng.random() < 0.33] or [self.rng.choice(pairs)]
        self.hit = sorted({node for pair in broken for node in pair})
        await self.stage.network.disconnect(
            way for one, other in broken for way in ((one, other), (other, one))
        )
        return ", ".join(f"{one}|{other}" for one, other in broken)


class _Isolate(_OnLinks):
    async def _isolate(self, victim: int) -> str:
        self.hit = [victim]
        others = self.others(victim)
        await self.stage.network.disconnect(both_ways([victim], others))
        return f"node {victim} from all nodes{' and clients' if CLIENT in others else ''}"


class IsolateLeader(_Isolate):
    """Isolates a partition leader."""

    name = "isolate-leader"

    async def inject(self) -> str:
        """Isolate the leader."""
        return await self._isolate(await self.stage.a_leader(self.rng))


class IsolateController(_Isolate):
    """Isolates the active controller."""

    name = "isolate-controller"

    async def inject(self) -> str:
        """Isolate the controller."""
        return await self._isolate(await self.stage.observer.active_controller())


class IsolateCoordinator(_Isolate):
    """Isolates a group coordinator."""

    name = "isolate-coordinator"

    async def inject(self) -> str:
        """Isolate the coordinator."""
        return await self._isolate(await self.stage.a_coordinator(self.rng))


class SlowLink(_OnLinks):
    """Delays all traffic from and to one node."""

    name = "slow-link"
    hold = (3.0, 8.0)

    async def inject(self) -> str:
        """Delay the node's traffic in both directions."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        delay = self.rng.uniform(FASTEST, SLOWEST)
        await self.stage.network.slow(both_ways([victim], [*self.others(victim), CLIENT]), delay)
        return f"node {victim}, {part}, by {1000 * delay:.0f} ms each way"


def _names(members: Iterable[int | str]) -> str:
    return ",".join(map(str, members))

"""Wall clock skew."""

from chaos.harness.nemeses.base import Nemesis
from chaos.harness.skewed_node import set_offset

MIN_SKEW = 1.0
MAX_SKEW = 1800.0
"""Skew in seconds. Beyond an hour, a broker rejects timestamps from clients with correct clocks."""


class ClockSkew(Nemesis):
    """The wall clock of one node jumps by seconds or minutes, ahead or back; later it is set right again."""

    name = "clock-skew"
    hold = (2.0, 5.0)

    async def inject(self) -> str:
        """Skew the clock."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        seconds = self.rng.choice([-1, 1]) * MIN_SKEW * (MAX_SKEW / MIN_SKEW) ** self.rng.random()
        set_offset(self.stage.clock_file(victim), seconds)
        return f"node {victim}, {part}, by {seconds:+.0f} s"

    async def heal(self) -> None:
        """Reset the clock."""
        for node_id in self.hit:
            set_offset(self.stage.clock_file(node_id), 0.0)

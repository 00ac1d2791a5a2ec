"""Processes that die, stop for a while, or are restarted in turn."""

import asyncio

from chaos.harness.nemeses.base import Nemesis


class Kill(Nemesis):
    """SIGKILL and restart of a leader, the active controller, a coordinator or a random node."""

    name = "kill"
    hold = (0.5, 3.0)

    async def inject(self) -> str:
        """Kill the node."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        await self.stage.faults.kill(victim)
        return f"node {victim}, {part}"

    async def heal(self) -> None:
        """Restart the node."""
        await asyncio.gather(*map(self.stage.faults.restart, self.hit))


class KillAll(Nemesis):
    """SIGKILL to every node at once. Acknowledged records survive in the page cache."""

    name = "kill-all"
    hold = (0.2, 1.0)

    async def inject(self) -> str:
        """Kill all nodes."""
        self.hit = self.stage.everybody
        await asyncio.gather(*map(self.stage.faults.kill, self.hit))
        return "every node"

    async def heal(self) -> None:
        """Restart all nodes."""
        await asyncio.gather(*map(self.stage.faults.restart, self.hit))


class PauseNode(Nemesis):
    """SIGSTOP to one node: its connections stay open but stall. The node later resumes as a zombie."""

    name = "pause"
    hold = (2.0, 5.0)

    async def inject(self) -> str:
        """Pause the node."""
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        self.stage.faults.pause(victim)
        return f"node {victim}, {part}"

    async def heal(self) -> None:
        """Resume the node."""
        for node_id in self.hit:
            self.stage.faults.resume(node_id)


class RollingRestart(Nemesis):
    """SIGTERM to one node after the other. Each node is back before the next node stops."""

    name = "rolling-restart"
    hold = (0.0, 0.0)

    async def inject(self) -> str:
        """Restart all nodes in random order."""
        order = self.rng.sample(self.stage.everybody, len(self.stage.everybody))
        self.hit = order
        for node_id in order:
            await self.stage.faults.stop(node_id)
            await self.stage.faults.restart(node_id)
            await self.stage.until_recovered()
        return "every node in turn"

    async def heal(self) -> None:
        """Do nothing: all nodes are already running."""


__all__ = ["Kill", "KillAll", "PauseNode", "RollingRestart"]

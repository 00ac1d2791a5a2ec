"""Saturates all brokers with a crowd of clients, alone or while a node is killed."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import NamedTuple

import msgspec

from chaos.harness.clients.crew import CrewError
from chaos.harness.clients.crowd import CrowdPlan
from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.topics import create_big_topic, delete_big_topic
from chaos.harness.nemeses.victims import create_topic_at, judged_victim, logins_of
from chaos.launch import module_command
from kafkawire.private.call import Nothing
from kafkawire.private.load import DESCRIBE_LOAD
from kraft.client.cluster import Partition, describe_topics
from kraft.launch.children import ManagedProcess, concurrently

PARTITIONS_PER_BROKER = 110
"""A broker treats a fetch of more than 100 partitions as a long request."""
DURATION = 10.0
"""Seconds of full load: several sessions of a broker."""


class Leadership(NamedTuple):
    """The quorum's term, and all partitions by name."""

    term: int
    partitions: Mapping[str, Partition]


def failovers_between(before: Leadership, after: Leadership) -> Iterator[str]:
    """Describe the new terms and the unplanned changes of leaders."""
    if after.term != before.term:
        yield f"the controllers' term rose from {before.term} to {after.term}"
    moved = [
        name
        for name, old in before.partitions.items()
        if _has_failed_over(old, after.partitions.get(name, old))
    ]
    if moved:
        yield f"the leader changed in {len(moved)} of {len(before.partitions)} partitions, such as {moved[0]}"


def _has_failed_over(old: Partition, new: Partition) -> bool:
    """Epochs reveal a leader that left and returned. Rebalancing after an earlier fault is planned."""
    elections = new.leader_epoch - old.leader_epoch
    is_reassigned = new.replicas != old.replicas
    is_rebalanced = elections == 1 and new.leader == new.replicas[0]
    return elections > 0 and not is_reassigned and not is_rebalanced


class Overload(Nemesis):
    """Producers, wide consumers, commits, metadata requests and reconnects.

    The run fails after any failover, and if a victim at one of the brokers starves.

    The load begins and ends within `inject`, so a short `--every` does not shorten it, and an interrupted run
    leaves no crowd behind.
    """

    name = "overload"
    hold = (0.0, 0.0)
    in_default = False

    async def inject(self) -> str:
        """Create the crowd's topic, and saturate the brokers."""
        stage = self.stage
        self._topic = await create_big_topic(stage, self.rng, PARTITIONS_PER_BROKER * len(stage.brokers))
        await stage.observer.until_in_sync(self._topic)
        await stage.until_recovered()
        return await self._saturate()

    async def heal(self) -> None:
        """Delete the topic."""
        await delete_big_topic(self.stage, self._topic)

    async def _saturate(self) -> str:
        stage = self.stage
        until = self.stage.observer.until
        self.hit = stage.brokers
        broker = self.rng.choice(stage.brokers)
        victims_topic = f"beside-{self._topic}"
        await create_topic_at(stage, broker, victims_topic)
        before = await until(self._leadership)
        # A write gets only a fair share, so it may wait for some rounds of the crowd's turns.
        victim = judged_victim(stage, self.name, broker, victims_topic, write_patience=DURATION)
        async with self._crowds(), victim as waits:
            await asyncio.sleep(DURATION)
        after = await until(self._leadership)
        await delete_big_topic(stage, victims_topic)
        stage.needless_failovers += (
            f"under overload alone, {failover}" for failover in failovers_between(before, after)
        )
        loop = (await until(lambda: stage.call(DESCRIBE_LOAD, Nothing()))).loop
        delay = f"queueing delay {loop.client_delay_ms:,.0f} ms; " if loop else ""
        return f"every broker ({delay}the victim waited up to {waits.longest:.2f} s)"

    async def _leadership(self) -> Leadership:
        """The newest state that any broker knows."""
        observer = self.stage.observer
        reported = [
            (f"{topic.name}-{partition.index}", partition)
            for response in await observer.metadata_of(self.stage.brokers)
            for topic in describe_topics(response)
            for partition in topic.partitions
        ]
        newest = dict(sorted(reported, key=lambda report: report[1].leader_epoch))
        return Leadership((await observer.admin.quorum()).epoch, newest)

    @contextlib.asynccontextmanager
    async def _crowds(self) -> AsyncIterator[None]:
        """Run a crowd for each broker during the block. Raises StartError or CrewError."""
        crowds = [self._crowd(broker) for broker in self.stage.brokers]
        try:
            await concurrently([crowd.start(timeout=None) for crowd in crowds])
            yield
            for crowd in crowds:
                if not crowd.running:
                    raise CrewError(f"{crowd.name} ended early: {crowd.log_tail()}")
        finally:
            await asyncio.gather(*(crowd.kill() for crowd in crowds if crowd.running))

    def _crowd(self, broker: int) -> ManagedProcess:
        nodes = self.stage.nodes
        name = f"crowd-{broker}"
        ports = {node.node_id: node.kafka_port for node in nodes.plan.nodes if node.kafka_port is not None}
        plan = CrowdPlan(broker, ports, self._topic, logins_of(self.stage))
        command = module_command("chaos.harness.clients.crowd", msgspec.json.encode(plan).decode())
        return ManagedProcess(name, command, nodes.plan.directory / f"{name}.log")


class OverloadKill(Overload):
    """SIGKILL and restart of a node, both under the same load."""

    name = "overload-kill"

    async def _saturate(self) -> str:
        victim, part = await self.stage.a_victim(self.rng)
        self.hit = [victim]
        async with self._crowds():
            await asyncio.sleep(DURATION / 2)
            await self.stage.faults.kill(victim)
            await asyncio.sleep(DURATION / 2)
            await self.stage.faults.restart(victim)
        return f"node {victim}, {part}"

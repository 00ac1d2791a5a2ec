"""The targets of nemeses: nodes, their links and their current roles."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import msgspec

from chaos.demo.faults import DemoFaults
from chaos.harness.clients.crew import Crew
from chaos.harness.power.disks import Disks
from chaos.harness.small_disks import SmallDisks
from chaos.harness.stores.bucket import RunBucket
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import CREATE_BACKUP, CreateBackup
from kafkawire.private.call import Nothing, PrivateCall
from kafkawire.private.disks import DESCRIBE_SPACE
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kraft.launch.local_cluster import LocalCluster, NodePlan
from kraft.testing.network.links import Network
from kraft.testing.observer import Observer
from metadata.controller.commands.all_commands import ElectionType

CALL_TIMEOUT_MS = 5000


class NodeEndedError(Exception):
    """A node exited unexpectedly. Nemeses restart every node that they stop."""


@dataclass(slots=True)
class Stage:
    """A running cluster behind proxies, and a client that watches it from outside."""

    nodes: LocalCluster
    network: Network
    observer: Observer
    faults: DemoFaults
    topics: list[tuple[str, int]] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    disks: Disks | SmallDisks | None = None
    bucket: RunBucket | None = None
    crew: Crew | None = None
    needless_failovers: list[str] = field(default_factory=list)
    """Failovers during faults that must cause none. The run goes on, and fails in the end."""
    starved: list[str] = field(default_factory=list)
    """The victims' requests that a fault has held up. These fail the run in the same way."""
    lost_disks: set[int] = field(default_factory=set)
    """The nodes that have lost a disk since the cluster was last whole. The operator accepts these losses."""

    @property
    def brokers(self) -> list[int]:
        return self.nodes.plan.brokers

    @property
    def controllers(self) -> list[int]:
        return [node.node_id for node in self.nodes.plan.nodes if node.votes]

    @property
    def everybody(self) -> list[int]:
        return [node.node_id for node in self.nodes.plan.nodes]

    def node(self, node_id: int) -> NodePlan:
        """A node's plan."""
        return next(node for node in self.nodes.plan.nodes if node.node_id == node_id)

    def home(self, node_id: int) -> Path:
        """The directory with a node's data."""
        return self.nodes.plan.directory / self.node(node_id).name

    def clock_file(self, node_id: int) -> Path:
        """The file that holds a node's wall clock offset."""
        return clock_file(self.nodes.plan.directory, self.node(node_id))

    def segments(self, node_id: int) -> list[Path]:
        """A node's non-empty segments of the workload topics."""
        return sorted(
            path
            for directory in self.nodes.plan.log_dirs(self.node(node_id))
            for topic, partitions in self.topics
            for index in range(partitions)
            for path in (directory / f"{topic}-{index}").glob("*.log")
            if path.stat().st_size
        )

    async def lose_power(self, node_id: int, seed: str) -> int:
        """Apply a power loss to a dead node's disk; return the number of lost changes."""
        if not isinstance(self.disks, Disks):
            raise TypeError("these disks do not support power losses")
        return await self.disks.lose_power(node_id, seed)

    async def a_leader(self, rng: Random) -> int:
        """The leader of a random partition of a random topic."""
        topic, partitions = rng.choice(self.topics)
        return await self.observer.leader(topic, rng.randrange(partitions))

    async def a_coordinator(self, rng: Random) -> int:
        """The coordinator of a random group; any leader if there are no groups."""
        if not self.groups:
            return await self.a_leader(rng)
        return await self.observer.coordinator(rng.choice(self.groups))

    async def a_victim(self, rng: Random) -> tuple[int, str]:
        """A random node and its role, biased towards nodes whose failure matters."""
        part = rng.choice(["leader", "leader", "controller", "coordinator", "any"])
        match part:
            case "leader":
                return await self.a_leader(rng), "a leader"
            case "controller":
                return await self.observer.active_controller(), "the active controller"
            case "coordinator":
                return await self.a_coordinator(rng), "a coordinator"
            case _:
                return rng.choice(self.everybody), "a node"

    async def back_up(self) -> None:
        """Wait for a restore point with all that is acknowledged. Raises TimeoutError."""
        ticket = ""

        async def is_created() -> bool:
            nonlocal ticket
            created = await self.call(CREATE_BACKUP, CreateBackup(ticket))
            ticket = created.ticket
            return created.restore_point is not None

        await self.observer.until(is_created)

    async def call[Argument, Reply](
        self, call: PrivateCall[Argument, Reply], argument: Argument, broker: int | None = None
    ) -> Reply:
        """Make a private call, by default at any broker. Raises KafkaError, or one of CONNECTION_FAILURES."""
        request = PrivateCallRequest(call.name, msgspec.json.encode(argument), CALL_TIMEOUT_MS)
        if broker is None:
            response = await self.observer.client.call_any(ApiKey.PRIVATE_CALL, request)
        else:
            response = await self.observer.client.call(broker, ApiKey.PRIVATE_CALL, request)
        if response.error_code:
            raise KafkaError(ErrorCode(response.error_code), response.error_message or "")
        return call.decode_reply(bytes(response.reply))

    async def heal(self) -> None:
        """Restore all links and get all nodes running."""
        await self.network.heal()
        processes = self.nodes.processes
        for process in processes.values():
            if process.running:
                process.resume()
        down = [node_id for node_id, process in processes.items() if not process.running]
        await asyncio.gather(*(self.faults.restart(node_id) for node_id in down))

    async def until_recovered(self) -> None:
        """Wait until there is an active controller and every replica is in sync.

        Raises TimeoutError. Also raises NodeEndedError, since a crashed controller would otherwise go
        unnoticed.
        """
        self.check_that_all_run()
        await self.observer.active_controller()
        await self.observer.until(self._all_report_in_sync)
        self.lost_disks.clear()

    def check_that_all_run(self) -> None:
        """Raises NodeEndedError if a node has exited."""
        ended = [process.name for process in self.nodes.processes.values() if not process.running]
        if ended:
            raise NodeEndedError(f"ended by itself: {', '.join(ended)}")

    async def _all_report_in_sync(self) -> bool:
        self.check_that_all_run()
        await self._accept_lost_disks()
        return await self.observer.all_report_in_sync(self.brokers, min_topics=1)

    async def _accept_lost_disks(self) -> None:
        """Elect leaders for the partitions that wait for a lost disk, once all replicas can compete."""
        for broker in self.lost_disks.intersection(self.brokers):
            (metadata,) = await self.observer.metadata_of([broker], ())
            waiting = (await self.call(DESCRIBE_SPACE, Nothing(), broker)).waiting
            if waiting and len(metadata.brokers) == len(self.brokers):
                named = [ElectLeadersRequest.TopicPartitions(one.topic, [one.partition]) for one in waiting]
                request = ElectLeadersRequest(ElectionType.UNCLEAN, named, CALL_TIMEOUT_MS)
                await self.observer.client.call_any(ApiKey.ELECT_LEADERS, request)


def clock_file(directory: Path, node: NodePlan) -> Path:
    """The file that holds a node's wall clock offset, for a cluster in `directory`."""
    return directory / f"{node.name}.clock"


def minority(members: Sequence[int]) -> int:
    """The most members that can fail while a majority remains, for example one of three."""
    return (len(members) - 1) // 2


__all__ = ["NodeEndedError", "Stage", "minority"]

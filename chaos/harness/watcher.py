"""Tracks leaders, ISRs and elections from outside the cluster during faults."""

import asyncio
import contextlib
import time
from dataclasses import dataclass, field

from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient, Partition
from kraft.client.connections import CONNECTION_FAILURES

INTERVAL = 0.25
TIMEOUT = 1.0
CONTROLLER = "controller"


@dataclass(frozen=True, slots=True)
class ObservedElection:
    """A leader change. `what` is `topic-partition` or CONTROLLER; `at` is the time of detection."""

    at: float
    what: str
    before: int
    after: int
    epoch: int


@dataclass(slots=True)
class RunWatcher:
    """The observed leaders and elections. Run `watch` in a task to keep them current."""

    cluster: ClusterClient
    partitions: dict[tuple[str, int], Partition] = field(default_factory=dict)
    controller: int = -1
    elections: list[ObservedElection] = field(default_factory=list)
    _known: dict[str, tuple[int, int]] = field(default_factory=dict)

    async def watch(self) -> None:
        """Poll a few times a second, tolerating failed requests."""
        admin = Admin(self.cluster, timeout=TIMEOUT)
        while True:
            with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                async with asyncio.timeout(TIMEOUT):
                    await self._poll(admin)
            await asyncio.sleep(INTERVAL)

    async def _poll(self, admin: Admin) -> None:
        for topic in await admin.topics():
            for partition in topic.partitions:
                self.partitions[topic.name, partition.index] = partition
                name = f"{topic.name}-{partition.index}"
                self._note_leader(name, partition.leader, partition.leader_epoch)
        quorum = await admin.quorum()
        self._note_leader(CONTROLLER, quorum.leader_id, quorum.epoch)
        if quorum.leader_id >= 0:
            self.controller = quorum.leader_id

    def _note_leader(self, what: str, leader: int, epoch: int) -> None:
        """Record a leader. An older epoch from a lagging broker does not count as an election."""
        if leader < 0:
            return
        before, known_epoch = self._known.get(what, (leader, -1))
        if epoch <= known_epoch:
            return
        self._known[what] = (leader, epoch)
        if before != leader:
            self.elections.append(ObservedElection(time.monotonic(), what, before, leader, epoch))

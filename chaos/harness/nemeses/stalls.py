"""A log directory that takes no writes for a while. A victim in the other directory must not starve."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from chaos.harness import frozen_disks
from chaos.harness.nemeses.base import Nemesis
from chaos.harness.nemeses.topics import delete_big_topic
from chaos.harness.nemeses.victims import PATIENCE, create_topic_at, judged_victim, victim_at
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kraft.launch.local_cluster import ClusterPlan

FROZEN = PATIENCE + 2.0
"""Seconds. A victim that waits for the disk has starved."""
HEALTHY = 0
STALLED = 1
"""The topic's partitions, and the numbers of their log directories."""


@contextlib.contextmanager
def second_disks(plan: ClusterPlan) -> Iterator[None]:
    """Give each broker's second directory a file system of its own for the block. Raises OSError."""
    with contextlib.ExitStack() as stack:
        for node in plan.nodes:
            for directory in plan.log_dirs(node)[STALLED:]:
                stack.enter_context(frozen_disks.mounted(directory, plan.directory / f"{node.name}.img"))
        yield


class StalledDirectory(Nemesis):
    """Freezes a broker's second directory while clients write there. The fault ends within `inject`."""

    name = "stalled-directory"
    hold = (0.0, 0.0)
    in_default = False

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires file systems that can be frozen."""
        del controllers, brokers
        return frozen_disks.refusal()

    async def inject(self) -> str:
        """Put a partition into each directory, and watch a client of each."""
        stage = self.stage
        broker = self.rng.choice(self.stage.brokers)
        self.hit = [broker]
        self._topic = f"stalled-{self.rng.getrandbits(48):012x}"
        await create_topic_at(stage, broker, self._topic, partitions=2)
        directories = stage.nodes.plan.log_dirs(stage.node(broker))
        for partition, directory in enumerate(directories):
            await self._place(broker, partition, directory.absolute())
        async with (
            victim_at(stage, broker, self._topic, STALLED).watch() as stalled,
            judged_victim(stage, self.name, broker, self._topic, HEALTHY) as waits,
        ):
            await frozen_disks.freeze(directories[STALLED], FROZEN)
        return (
            f"broker {broker}, {directories[STALLED].name} (its writer waited {stalled.longest:.1f} s, "
            f"and the victim up to {waits.longest:.2f} s)"
        )

    async def _place(self, broker: int, partition: int, directory: Path) -> None:
        make = AlterReplicaLogDirsRequest.AlterReplicaLogDir
        topics = [make.AlterReplicaLogDirTopic(self._topic, [partition])]
        request = AlterReplicaLogDirsRequest([make(str(directory), topics)])

        async def is_there() -> bool:
            await self.stage.observer.client.call(broker, ApiKey.ALTER_REPLICA_LOG_DIRS, request)
            return (directory / f"{self._topic}-{partition}").exists()

        await self.stage.observer.until(is_there)

    async def heal(self) -> None:
        """Delete the topic."""
        await delete_big_topic(self.stage, self._topic)

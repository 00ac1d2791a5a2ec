"""A log directory that fails while its broker runs. Brokers get a second directory for this nemesis."""

import asyncio
import contextlib
import shutil
from pathlib import Path
from random import Random

from chaos.harness.nemeses.base import Nemesis, needs_three_brokers
from chaos.harness.stage import Stage
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsRequest

NOTICE = 6.0
"""Seconds in which a busy broker notices the failure: at its next checkpoint, or at the next segment."""


class FailedDirectory(Nemesis):
    """Moves some replicas of a leader into its second directory, and then takes that directory away.

    A file takes the directory's place, so every operation on a path fails. The disk later returns, or is
    replaced by an empty one.
    """

    name = "failed-directory"
    in_default = False

    def __init__(self, stage: Stage, rng: Random) -> None:
        super().__init__(stage, rng)
        self._is_replaced = rng.random() < 0.3

    @classmethod
    def refusal(cls, controllers: int, brokers: int) -> str | None:
        """Requires other brokers that hold the records of a replaced disk."""
        del controllers
        return needs_three_brokers(brokers)

    async def inject(self) -> str:
        """Fail the directory, perhaps in the middle of the moves."""
        victim = await self.stage.a_leader(self.rng)
        self.hit = [victim]
        _, directory = self.stage.nodes.plan.log_dirs(self.stage.node(victim))
        await self._move_replicas(victim, str(directory.absolute()))
        await asyncio.sleep(self.rng.uniform(0.0, 0.5))
        take_away(directory)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(NOTICE):
                await self.stage.observer.until(lambda: self._is_offline(victim))
        return f"node {victim}, {directory.name}, which {'is replaced' if self._is_replaced else 'returns'}"

    async def _move_replicas(self, victim: int, path: str) -> None:
        make = AlterReplicaLogDirsRequest.AlterReplicaLogDir
        topics = [
            make.AlterReplicaLogDirTopic(name, self.rng.sample(range(count), (count + 1) // 2))
            for name, count in self.stage.topics
        ]
        request = AlterReplicaLogDirsRequest([make(path, topics)])
        observer = self.stage.observer
        await observer.until(lambda: observer.client.call(victim, ApiKey.ALTER_REPLICA_LOG_DIRS, request))

    async def _is_offline(self, victim: int) -> bool:
        request = DescribeLogDirsRequest(topics=[])
        response = await self.stage.observer.client.call(victim, ApiKey.DESCRIBE_LOG_DIRS, request)
        return any(result.error_code for result in response.results)

    async def heal(self) -> None:
        """Restart the broker with its disk, or with an empty disk."""
        for node_id in self.hit:
            _, directory = self.stage.nodes.plan.log_dirs(self.stage.node(node_id))
            await self.stage.faults.kill(node_id)
            await asyncio.to_thread(put_back, directory, is_empty=self._is_replaced)
            if self._is_replaced:
                self.stage.lost_disks.add(node_id)
            await self.stage.faults.restart(node_id)


def _aside(directory: Path) -> Path:
    return directory.with_name(f"{directory.name}.away")


def put_back(directory: Path, *, is_empty: bool = False) -> None:
    """Undo `take_away`, or leave the place free for an empty directory."""
    if not _aside(directory).exists():
        return
    directory.unlink(missing_ok=True)
    if is_empty:
        shutil.rmtree(_aside(directory))
    else:
        _aside(directory).rename(directory)


def take_away(directory: Path) -> None:
    """Put a file in a directory's place. The broker may create the directory again in between."""
    directory.rename(_aside(directory))
    while True:
        with contextlib.suppress(FileExistsError):
            directory.touch(exist_ok=False)
            return
        shutil.rmtree(directory, ignore_errors=True)

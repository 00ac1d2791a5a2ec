"""A coordinator takes over while this broker is still opening the logs of topics that have offsets."""

import asyncio
import random
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from uuid import UUID

import pytest

from coordinator.decision import LogRecord, ShardDecision
from coordinator.group.commands import CommitOffsets, FetchOffsets, NewOffset
from coordinator.group.formats import NO_TOPIC_ID, CommittedOffset, encode_offset, encode_offset_key
from coordinator.group.shard import GroupShard
from kafkawire.errors import KafkaError
from kraft.process.clock import SystemClock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.groups.wiring import group_coordinator
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.replication.replica_changes import ReplicaChanges
from logstore.disk.memory import MemoryFile, MemoryStorage
from metadata.delta import MetadataDelta
from metadata.image import CONSUMER_OFFSETS, MetadataImage, PartitionImage, TopicImage, TopicsImage
from replication.outbox import PendingWork
from replication.replicas import Replicas
from tests.waiting import until

ROOT = "data"
TIMEOUT = 20.0


class SlowStorage(MemoryStorage):
    """Blocks opening the logs of topic `new` until released."""

    def __init__(self) -> None:
        super().__init__(random.Random(1))
        self.may_open = threading.Event()

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        if path.startswith(f"{ROOT}/new"):
            assert self.may_open.wait(TIMEOUT)
        return super().open(path, create=create)


def topic(name: str, number: int, epoch: int = 0) -> TopicImage:
    return TopicImage(name, UUID(int=number), (PartitionImage((1,), (1,), 1, epoch, epoch),))


class Broker:
    """The group-coordinating parts of broker 1."""

    def __init__(self) -> None:
        self.storage = SlowStorage()
        self.storage.make_directory(ROOT)
        clock = SystemClock()
        directories = LogDirectories(self.storage, [ROOT], clock)
        outbox = PendingWork(lambda: None, directories.checkpoints.log_truncated)
        configuration = BrokerConfiguration(
            1, {"log.flush.single.copy.enable": "false"}
        )  # nothing syncs here
        self.failures: list[BaseException] = []
        self.metadata = MetadataCache()
        replicas = Replicas(
            1, directories, configuration, outbox, lambda _: None, lambda _: None, lambda: None
        )
        self.groups = group_coordinator(
            configuration, clock, replicas, self.metadata, self.failures.append, UUID(int=9)
        )
        self.changes = ReplicaChanges(replicas, clock, self._publish, self.groups.runtime.reconcile)
        self._offset = 0

    def _publish(self, image: MetadataImage) -> None:
        delta = MetadataDelta(self.metadata.image, image)
        self.metadata.publish(image)
        self.groups.metadata_changed(delta)

    def take(self, *topics: TopicImage) -> None:
        self._offset += 1
        found = TopicsImage.of(topics)
        self.changes.metadata_received(MetadataImage(offset=self._offset, topics=found))

    async def ask[R](self, question: Callable[[GroupShard], R]) -> R:
        return await self.groups.runtime.observe(0, lambda shard, *_: question(shard))

    async def write(self, record: LogRecord) -> None:
        """Write the previous coordinator's records."""
        await self.groups.runtime.submit(0, lambda *_: ShardDecision((record,), None))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        tasks = {asyncio.create_task(self.changes.run()), asyncio.create_task(self.groups.runtime.run())}
        try:
            async with asyncio.timeout(TIMEOUT):
                yield
        finally:
            self.storage.may_open.set()
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


def committed(shard: GroupShard) -> int:
    ((_, (found,)),) = shard.offsets.fetch(FetchOffsets("g", (("new", (0,)),)))
    return found.offset


async def until_tidied(broker: Broker) -> None:
    """Wait until the coordinator has loaded, and looked for offsets of deleted topics."""
    await until(lambda: broker.ask(lambda shard: shard.next_deadline() > 0), despite=(KafkaError,))


@pytest.mark.parametrize("topic_id", [UUID(int=3).bytes, NO_TOPIC_ID], ids=["id", "no id"])
async def test_offsets_outlive_the_opening_of_their_topics_logs(topic_id: bytes) -> None:
    broker = Broker()
    async with broker.running():
        broker.take(topic(CONSUMER_OFFSETS, 2))
        assert await broker.metadata.wait_until(lambda image: CONSUMER_OFFSETS in image.topics, TIMEOUT)
        value = encode_offset(CommittedOffset(7, 0, "", 1, topic_id=topic_id))
        await broker.write(LogRecord(encode_offset_key("g", "new", 0), value))
        broker.take(topic(CONSUMER_OFFSETS, 2, epoch=1), topic("new", 3))
        await until_tidied(broker)
        assert "new" not in broker.metadata.image.topics
        assert await broker.ask(committed) == 7
    assert not broker.failures


async def test_a_commit_says_the_id_of_a_topic_whose_logs_are_being_opened() -> None:
    broker = Broker()
    async with broker.running():
        broker.take(topic(CONSUMER_OFFSETS, 2))
        assert await broker.metadata.wait_until(lambda image: CONSUMER_OFFSETS in image.topics, TIMEOUT)
        broker.take(topic(CONSUMER_OFFSETS, 2), topic("new", 3))
        command = CommitOffsets("g", (NewOffset("new", 0, 7),))
        await broker.groups.submit("g", lambda shard, *now: shard.commit(command, *now))
        ((_, found),) = await broker.ask(lambda shard: list(shard.offsets.of("g")))
        assert (found.offset, found.topic_id) == (7, UUID(int=3).bytes)

"""A broker stays responsive while thousands of partitions open, change leader or are deleted."""

import asyncio
import contextlib
import random
import threading
from collections import Counter
from collections.abc import AsyncIterator
from uuid import UUID

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.replication.replica_changes import ReplicaChanges
from logstore.disk.memory import MemoryFile, MemoryStorage
from metadata.image import MetadataImage, PartitionImage, TopicImage, TopicsImage
from replication.isr import CommittedIsr, PendingShrink
from replication.leader import LeaderRole
from replication.outbox import PendingWork
from replication.replicas import OPENED_TOGETHER, Replicas

ROOT = "data"
MANY = 500
TIMEOUT = 20.0


class SteppingClock(SystemClock):
    """A clock that advances 1 ms per read."""

    def __init__(self) -> None:
        self._now = 0.0

    def monotonic(self) -> float:  # type: ignore[override]
        self._now += 0.001
        return self._now


class SlowStorage(MemoryStorage):
    """Blocks opening files under `slow` until released."""

    def __init__(self) -> None:
        super().__init__(random.Random(1))
        self.slow = "nothing"
        self.may_open = threading.Event()
        self.opened_by: Counter[int] = Counter()

    def open(self, path: str, *, create: bool = False) -> MemoryFile:
        self.opened_by[threading.get_ident()] += 1
        if path.startswith(self.slow):
            assert self.may_open.wait(TIMEOUT)
        return super().open(path, create=create)


def topic(name: str, number: int, partitions: int, leader: int = 1, epoch: int = 0) -> TopicImage:
    each = PartitionImage((1, 2), (1, 2), leader, epoch, epoch)
    return TopicImage(name, UUID(int=number), (each,) * partitions)


class Broker:
    """The replicas of broker 1, and the metadata visible to clients."""

    def __init__(self, storage: SlowStorage | None = None) -> None:
        self.storage = storage or SlowStorage()
        self.storage.make_directory(ROOT)
        clock = SteppingClock()
        self.clock = clock
        directories = LogDirectories(self.storage, [ROOT], clock)
        outbox = PendingWork(lambda: None, directories.checkpoints.log_truncated)
        self.replicas = Replicas(
            1, directories, BrokerConfiguration(1, {}), outbox, lambda _: None, lambda _: None, lambda: None
        )
        self.published: list[MetadataImage] = []
        self.changes = ReplicaChanges(self.replicas, clock, self._publish, lambda: None)
        self._new = asyncio.Event()
        self._offset = 0

    def _publish(self, image: MetadataImage) -> None:
        self.published.append(image)
        self._new.set()

    def take(self, *topics: TopicImage) -> None:
        self._offset += 1
        found = TopicsImage.of(topics)
        self.changes.metadata_received(MetadataImage(offset=self._offset, topics=found))

    async def until_all_is_published(self) -> None:
        while not self.published or self.published[-1].offset < self._offset:
            self._new.clear()
            await self._new.wait()


@contextlib.asynccontextmanager
async def running(broker: Broker) -> AsyncIterator[None]:
    task = asyncio.create_task(broker.changes.run())
    try:
        async with asyncio.timeout(TIMEOUT):
            yield
    finally:
        broker.storage.may_open.set()
        task.cancel()
        await asyncio.wait({task})


async def test_others_have_their_turn_while_roles_change() -> None:
    broker = Broker()
    async with running(broker):
        broker.take(topic("many", 1, MANY))
        await broker.until_all_is_published()
        broker.take(topic("many", 1, MANY, leader=2, epoch=1))
        turns = 0
        while any(partition.leader_epoch == 0 for partition in broker.replicas):
            turns += 1
            await asyncio.sleep(0)
    # A turn has five milliseconds, and each change takes one.
    assert turns > MANY / 10


async def test_a_topic_whose_logs_are_opened_holds_up_no_other() -> None:
    broker = Broker()
    async with running(broker):
        broker.take(topic("t", 1, 1, leader=2))
        await broker.until_all_is_published()
        broker.storage.slow = f"{ROOT}/many"
        broker.take(topic("t", 1, 1, leader=2), topic("many", 2, MANY))
        broker.take(topic("t", 1, 1, leader=1, epoch=1), topic("many", 2, MANY))
        assert isinstance(broker.replicas.find("t", 0).role, LeaderRole)
        assert [(each.name, each.partitions[0].leader) for each in broker.published[-1].topics] == [("t", 1)]
        broker.storage.may_open.set()
        await broker.until_all_is_published()
    assert len(broker.published[-1].topics) == 2
    assert len(broker.replicas) == MANY + 1


async def test_new_logs_do_not_fight_for_the_interpreter_while_the_disk_answers() -> None:
    broker = Broker()
    async with running(broker):
        broker.take(topic("many", 1, MANY))
        await broker.until_all_is_published()
    here = broker.storage.opened_by[threading.get_ident()]
    assert here > broker.storage.opened_by.total() / 2


async def test_a_broker_that_starts_shows_nothing_before_its_logs_are_open() -> None:
    broker = Broker()
    async with running(broker):
        broker.take(topic("many", 1, MANY))
        broker.take(topic("many", 1, MANY), topic("t", 2, 1))
        assert broker.published == []
        await broker.until_all_is_published()
        assert len(broker.replicas) == MANY + 1


async def test_a_broker_may_stop_while_it_opens_logs() -> None:
    broker = Broker()
    async with running(broker):
        broker.storage.slow = ROOT
        broker.take(topic("many", 1, MANY))
        await asyncio.sleep(0)
    assert len(broker.replicas) < MANY
    broker.storage.slow = "nothing"
    after = Broker(broker.storage)
    async with running(after):
        after.take(topic("many", 1, MANY))
        await after.until_all_is_published()
    assert len(after.replicas) == MANY


async def test_heartbeats_have_their_turn_while_logs_are_opened() -> None:
    broker = Broker()
    async with running(broker):
        broker.take(topic("many", 1, MANY))
        while (opened := len(broker.replicas)) < MANY:
            await asyncio.sleep(0)
            assert len(broker.replicas) - opened <= OPENED_TOGETHER


async def test_a_stalled_leader_reads_the_fetches_before_it_shrinks_the_isr() -> None:
    broker = Broker()

    async def tick_after(seconds: float) -> None:
        broker.clock._now += seconds
        broker.changes.tick(broker.clock.monotonic())
        for _ in range(3):
            await asyncio.sleep(0)

    async with running(broker):
        broker.take(topic("t", 1, 1))
        await broker.until_all_is_published()
        (leader,) = broker.replicas.led()
        now_ms = broker.clock.wall_ms()
        leader.append(build_batch([(now_ms, None, b"")]), 1, broker.clock.monotonic(), now_ms)
        await tick_after(600)
        assert isinstance(leader.role.isr, CommittedIsr)
        await tick_after(2)
        assert isinstance(leader.role.isr, PendingShrink)

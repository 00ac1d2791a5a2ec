"""A broker follows the committed catalog, and writes only where the cluster's marker is."""

import asyncio
from uuid import UUID

import pytest
from crc32c import crc32c

from chaos.simulation.object_store import MemoryStore
from kraft.process.clock import SystemClock
from kraft.server.broker.bucket.access import MAX_PROBLEMS, BucketAccess
from kraft.server.broker.bucket.store import catalogs, pages, stores
from logstore.remote.extents import BucketError, Extent
from logstore.remote.remote_log import RemoteLog
from metadata.records import BucketRecord, PartitionRecord, RestoredTopicRecord, TopicRecord
from metadata.replay import rebuild
from replication.backups.catalog import Catalog, CatalogTopic, encode_catalog
from replication.backups.names import CatalogName
from tests.broker.lone_broker import lone_broker
from tests.waiting import until

OWN = "s3://logs/own"
OTHER = "s3://logs/other"
TOPIC = UUID(int=5)
ORDERS = (TopicRecord("orders", TOPIC), PartitionRecord(0, TOPIC, (1,), (1,), 1, 0, 0))


class Scene:
    def __init__(self):
        self.stores = {url: MemoryStore(url) for url in (OWN, OTHER)}
        broker = lone_broker(SystemClock())
        self.access = BucketAccess(broker._base, self._open, on_catalog=lambda: None)
        broker.insert_parts(behind=broker.parts[-1], parts=[self.access])  # so that it learns of new replicas

    async def _open(self, url, _):
        return self.stores[url]

    def commit(self, *records):
        image = rebuild(self.access.image, records, self.access.image.offset + 1)
        self.access.metadata_received(image)
        self.access.base.replicas.apply(image, 0.0)

    def write(self, url, end, topic=TOPIC, **fields):
        topics = {topic.bytes: CatalogTopic("orders", (RemoteLog(0, end, **fields),))}
        self.written = Catalog(name := CatalogName(end, 0, "a", True), "cluster", topics, b"")
        self.stores[url].objects[str(name)] = encode_catalog(self.written)
        return str(name)

    def end(self):
        (replica,) = self.access.base.replicas
        return replica.log.remote and replica.log.remote.end_offset


@pytest.fixture
async def scene(monkeypatch):
    monkeypatch.setattr(catalogs, "FIRST_PAUSE", 0.001)
    scene = Scene()
    async with asyncio.TaskGroup() as group:
        running = group.create_task(scene.access.run())
        yield scene
        running.cancel()


async def test_a_log_has_its_remote_log_from_its_start_until_the_url_changes(scene):
    scene.commit(BucketRecord(OWN, scene.write(OWN, 7)))
    await asyncio.gather(scene.access.current_catalog(), scene.access.current_catalog())
    scene.commit(*ORDERS)
    assert scene.end() == 7
    name = scene.write(OWN, 8)
    scene.access.offer(scene.written)
    assert scene.access.catalog.name.number == 7
    scene.commit(BucketRecord(OWN, name))
    await until(scene.end, lambda end: end == 8)
    assert scene.access.counters.requests == {"get": 1}
    scene.commit(BucketRecord(OTHER))
    assert scene.end() is None
    await until(scene.end, lambda end: end == 0)


async def test_a_catalog_that_cannot_be_read_is_reported_and_tried_again(scene):
    name = scene.write(OWN, 7)
    scene.stores[OWN].objects.clear()
    scene.commit(*ORDERS, BucketRecord(OWN, name))
    assert "is missing" in (await until(lambda: scene.access.problems))["catalog"]
    assert scene.end() is None
    scene.write(OWN, 7)
    await until(lambda: scene.end() == 7 and not scene.access.problems)


async def test_a_restored_tiered_topic_uses_its_origin(scene):
    name = scene.write(OTHER, 7, source := UUID(int=6))
    restored = RestoredTopicRecord(TOPIC, (OTHER,), name, source, needs_logs=False, needs_objects=True)
    scene.commit(*ORDERS, restored, BucketRecord(OWN, scene.write(OWN, 0)))
    assert await until(scene.end, lambda end: end is not None) == 7
    await scene.stores[OTHER].put("data/a", b"x")
    assert await scene.access.read(Extent("data/a", 0, 1, crc32c(b"x")), TOPIC) == b"x"
    scene.commit(BucketRecord(OWN, scene.write(OWN, 9)))
    await until(scene.end, lambda end: end == 9)
    scene.commit(BucketRecord(OWN, scene.write(OWN, 0, source=(3, 0))))  # an empty replica was elected
    assert await until(scene.end, lambda end: end != 9) == 0


async def test_writes_need_the_marker_and_an_emptied_prefix_is_noticed(scene, monkeypatch):
    await scene.access.claim(OTHER)
    scene.commit(BucketRecord(OWN))
    with pytest.raises(BucketError, match="lacks this cluster's marker"):
        await scene.access.store()
    await scene.access.claim(OWN)
    scene.stores[OWN].objects.clear()
    assert (await scene.access.store()).url == OWN
    monkeypatch.setattr(stores, "MARKER_TRUSTED_FOR", -1)
    with pytest.raises(BucketError, match="the prefix was emptied"):
        await scene.access.store()


async def test_pages_and_problems_are_kept_up_to_a_limit(scene, monkeypatch):
    def reading(*positions):
        for position in positions:
            assert (yield Extent("data/a", position, 4000, crc32c(bytes(4000)))) == bytes(4000)

    monkeypatch.setattr(pages, "MAX_BYTES", 10_000)
    scene.commit(BucketRecord(OWN))
    await scene.stores[OWN].put("data/a", bytes(5000))
    await scene.access.finish(reading(0, 1, 0, 2, 0, 1), TOPIC)
    assert scene.access.counters.requests == {"get": 4}
    for _ in range(MAX_PROBLEMS + 1):
        scene.access.note_problem(scene.access.token(), "failed")
    assert len(scene.access.problems) == MAX_PROBLEMS

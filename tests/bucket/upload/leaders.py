"""A broker's uploader in virtual time, with real logs and a store in memory. The test is the coordinator."""

import asyncio
import random
from uuid import UUID

from msgspec.structs import replace

from chaos.cluster.machines.loops import ProcessLoop, Simulator
from chaos.simulation.object_store import MemoryStore
from kafkawire.records import ControlType, build_batch, build_control_batch, headers
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.upload.uploader import Uploader
from kraft.server.broker.configuration import BrokerConfiguration
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.remote.extents import BucketError, read_with
from logstore.remote.remote_log import RemoteLog
from logstore.remote.spans import segments_from
from logstore.steps import run
from metadata.image import EMPTY_IMAGE, PartitionImage
from metadata.levels import CLUSTER_VERSION, NEWEST_LEVEL
from metadata.records import BucketRecord
from replication.backups.catalog import Catalog, CatalogTopic, decode_catalog, encode_catalog
from replication.backups.cleaning import cleanable_end, purgeable_end
from replication.backups.names import CatalogName
from replication.backups.partition_snapshots import PartitionSnapshot
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from replication.topic_holds import place_topic_holds
from tests.broker.disks.test_log_cleaner import Hosted
from tests.broker.lone_broker import lone_broker

NOW_MS = 1_700_000_000_000
IMAGE = replace(EMPTY_IMAGE, features={CLUSTER_VERSION: NEWEST_LEVEL})
PUT_SECONDS = 0.1
COMPACTED = LogConfig(cleanup_policy="compact", segment_bytes=400, delete_retention_ms=0)


class SlowStore(MemoryStore):
    """Calls `on_put` with the number of each put, and fails the put if the result is true."""

    def __init__(self):
        super().__init__()
        self.on_put = lambda _: False
        self.puts = 0
        self.in_flight = 0
        self.most_in_flight = 0

    async def put(self, name, data):
        self.puts += 1
        fails = self.on_put(self.puts)
        self.in_flight += len(data)
        self.most_in_flight = max(self.most_in_flight, self.in_flight)
        has_arrived = asyncio.Event()
        asyncio.get_running_loop().call_later(PUT_SECONDS, has_arrived.set)  # in virtual time
        await has_arrived.wait()
        self.in_flight -= len(data)
        if fails:
            raise BucketError("the store is away")
        await super().put(name, data)

    def read(self, extent):
        data = self.objects[extent.object_name][extent.position : extent.position + extent.size]
        extent.verify(data)
        return data

    def segments(self, remote):
        return read_with(self.read, segments_from(remote.spans, 0, 10**9))

    def batches(self, remote):
        return b"".join(self.read(span.content) for span in self.segments(remote))


class Leader:
    def __init__(self, settings=()):
        self.simulator = Simulator()
        self.store = SlowStore()
        self.hosted = Hosted()
        self.loop = ProcessLoop(self.simulator, "broker", self._in_thread)
        self.on_thread = lambda: None
        self.storage = MemoryStorage(random.Random(1))
        self.replicas = []
        self.number = 1
        configuration = BrokerConfiguration(1, dict(settings))
        base = replace(lone_broker(self)._base, replicas=self.hosted, configuration=configuration)
        self.access = BucketAccess(base, self._open, on_catalog=lambda: None)
        self.access.metadata_received(replace(IMAGE, bucket=BucketRecord(self.store.url)))
        self.run(self.access.claim(self.store.url))
        self.store.requests.clear()
        self.store.puts = 0
        self.uploader = Uploader(self.access)

    async def _open(self, *_):
        return self.store

    def _in_thread(self, work, finished):
        self.loop.call_soon(self.on_thread)
        self.loop.call_soon(lambda: finished(work(), None))

    def monotonic(self):
        return self.simulator.now

    def wall_ms(self):
        return NOW_MS

    def run(self, coroutine):
        task = self.loop.create_task(coroutine)
        assert self.simulator.run(self.simulator.now + 10_000, task.done)
        return task.result()

    def host(self, config=None, key=None):
        """A leading replica. With the `key` of another replica, the new replica takes over."""
        key = key or (UUID(int=len(self.replicas) + 1).bytes, 0)
        log = Log.open(self.storage, f"/data/{len(self.replicas)}", config or LogConfig(), now_ms=NOW_MS)
        settings = ReplicationSettings(has_bucket=True)
        outbox = PendingWork(lambda: None, lambda _: None)
        replica = LocalReplica("t", key, log, 1, settings, outbox)
        self.hosted.partitions[key] = replica
        place_topic_holds(replica, settings)
        self.replicas.append(replica)
        elect(replica)
        return replica

    def snapshot(self):
        return {
            replica.key: PartitionSnapshot(
                replica.leader_epoch, replica.log.start_offset, replica.high_watermark
            )
            for replica in self.hosted
        }

    def upload(self, snapshots=None, budget=100.0):
        return self.run(self.uploader.upload(self.number, snapshots or self.snapshot(), budget))

    def round(self, snapshots=None, budget=100.0):
        """Upload and commit; returns whether the catalog is whole."""
        results = self.upload(snapshots, budget)
        is_whole = all(uploaded.is_complete for uploaded in results.values())
        name = CatalogName(self.number, NOW_MS, "a", is_whole)
        topics = {key[0]: CatalogTopic("t", (uploaded.remote_log,)) for key, uploaded in results.items()}
        self.access.offer(decode_catalog(str(name), encode_catalog(Catalog(name, "c", topics, b""))))
        self.number += 1
        bucket = BucketRecord(self.store.url, str(name), self.number)
        self.access.metadata_received(replace(IMAGE, bucket=bucket))
        for replica in self.replicas:
            replica.log.remote = self.access.remote_log(replica.key) or RemoteLog()
            assert "upload" not in replica.holds.names
        return is_whole

    def has_copy(self, replica):
        return self.store.batches(replica.log.remote) == local_batches(replica.log)


def elect(replica, leader=1):
    epoch = replica.leader_epoch + 1
    replica.update(PartitionImage((leader,), (leader,), leader, epoch, epoch), lambda _: 1, 0.0)


def truncate(replica, offset):
    """Lead again after an unclean election."""
    elect(replica, leader=2)
    replica.log.truncate_to(offset)
    replica.high_watermark = replica.log.end_offset
    elect(replica)


def write(replica, key=b"k", value=b"v", producer=-1, count=1):
    """Append a batch, which a producer writes in a transaction."""
    fields = {"producer_epoch": 0, "base_sequence": 0, "transactional": True} if producer >= 0 else {}
    batch = build_batch([(NOW_MS, key, value)] * count, producer_id=producer, **fields)
    replica.append(batch, 1, 0.0, NOW_MS, Origin.COORDINATOR)


def fill(replica, batches, size=10):
    for _ in range(batches):
        write(replica, value=bytes(size))


def end_transaction(replica, producer, kind=ControlType.ABORT):
    fields = {"timestamp": NOW_MS, "producer_id": producer, "producer_epoch": 0, "coordinator_epoch": 0}
    replica.append(build_control_batch(kind, **fields), 1, 0.0, NOW_MS, Origin.COORDINATOR)


def clean(replica):
    log = replica.log
    log.files_to_sync()
    log.synced_to(log.end_offset)
    run(
        log.compaction.clean(cleanable_end(replica), NOW_MS, memory=10**5, purge_below=purgeable_end(replica))
    )


def retain(replica, now_ms=NOW_MS):
    replica.log.apply_retention(now_ms, replica.deletable_end(), urgently=True)
    for file in replica.log.take_expired_files(now_ms, urgently=True):
        file.remove()


def local_batches(log, offset=0):
    data = b""
    offset = max(offset, log.local_start_offset)
    while offset < log.end_offset:
        found = log.read(offset, 10**9, up_to=log.end_offset)
        data = data + found.bytes()
        offset = found.next_offset
    return data


def offsets(data):
    return [header.base_offset for _, header in headers(data)]

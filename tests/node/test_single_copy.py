"""With nothing set, a single node has synced whatever it acknowledges."""

import contextlib

import pytest
from aiokafka import AIOKafkaProducer

import kraft
from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.local_cluster import plan_cluster
from logstore.disk.storage import LocalFile
from tests.own_nodes import OwnNodes


@pytest.fixture
def synced_sizes(monkeypatch):
    """The bytes of each file that a finished sync has covered."""
    sizes = {}
    sync = LocalFile.sync

    def noting_sync(file):
        size = file.size()
        sync(file)
        sizes[file.path] = size

    monkeypatch.setattr(LocalFile, "sync", noting_sync)
    return sizes


@contextlib.asynccontextmanager
async def single_node(directory, settings):
    async with contextlib.AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, directory), stack, directory, settings, waits_for_syncs=True)
        await nodes.start(nodes.plan.nodes)
        async with kraft.connect(nodes.plan.bootstrap) as client:
            yield client, nodes.plan.bootstrap


def written_sizes(directory, topic):
    sizes = {str(segment): segment.stat().st_size for segment in directory.glob(f"*/{topic}-*/*.log")}
    written = {path: size for path, size in sizes.items() if size}
    assert written
    return written


async def test_records_and_offsets_are_on_the_disk(tmp_path, synced_sizes):
    async with single_node(tmp_path, {}) as (client, _):
        orders = client.topic("orders")
        await orders.create(partitions=3)
        await orders.send(b"tea")
        assert written_sizes(tmp_path, "orders").items() <= synced_sizes.items()
        async with orders.read(group="billing") as records:
            await anext(aiter(records))
            await records.commit()
            assert written_sizes(tmp_path, "__consumer_offsets").items() <= synced_sizes.items()


async def test_a_record_with_acks_1_is_on_the_disk(tmp_path, synced_sizes):
    async with single_node(tmp_path, {}) as (client, bootstrap):
        await client.topic("orders").create()
        async with AIOKafkaProducer(bootstrap_servers=bootstrap, acks=1) as producer:
            for _ in range(20):
                await producer.send_and_wait("orders", b"tea")
                assert written_sizes(tmp_path, "orders").items() <= synced_sizes.items()


async def test_one_setting_gives_kafkas_behaviour(tmp_path, synced_sizes):
    async with single_node(tmp_path, NO_WAITS_FOR_SYNCS) as (client, _):
        orders = client.topic("orders")
        await orders.create()
        await orders.send(b"tea")
        assert written_sizes(tmp_path, "orders").keys().isdisjoint(synced_sizes)

"""A clean stop answers the batches that it stores. A producer without idempotence would send them again."""

import asyncio

import pytest

from chaos.bucket.cluster import scripted_cluster
from kraft.server.broker.disks.change_runner import LARGE_APPEND_BYTES
from tests.bucket.restore.scripts import create
from tests.bucket.rounds.scripts import forked
from tests.bucket.upkeep.test_forgetting import send, write

pytestmark = pytest.mark.cluster


@forked
def test_a_large_batch_that_is_being_written_gets_its_response():
    cluster = scripted_cluster({"backup.interval.ms": "60000"}, brokers=1)
    create(cluster, "t")
    write(cluster, "t", (None, b"first"))
    machine = cluster.machines[1]
    process = machine.process
    machine.disk.conditions.stall = 1.0

    def close_clients():
        assert process.broker._base.replicas.find("t", 0).log.changes.blocks_appends
        process.spawn(process.broker._clients.close())

    async def produce(client):
        asyncio.get_running_loop().call_later(0.5, process.loop.call_soon, close_clients)
        await send(cluster, client, "t", (None, bytes(LARGE_APPEND_BYTES)))

    cluster.do(produce)

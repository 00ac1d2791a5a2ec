"""Under steady load, the bucket follows the data that its restore points need."""

import asyncio
import random

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.objects import ObjectReader
from chaos.simulation.planting import replaced
from logstore.remote.upload import merging, packing
from tests.bucket.restore.scripts import create
from tests.bucket.rounds.scripts import forked, points
from tests.bucket.upkeep.test_forgetting import send

pytestmark = pytest.mark.cluster

INTERVAL = 0.2
ROUNDS_PER_RETENTION = 40
SCALE = 16
"""All sizes are so many times smaller than real ones. The busy topic stands for 200 kB in a round."""


def ratio(cluster):
    """The bytes of all objects, over those of the distinct batches in all restore points."""
    reader = ObjectReader(cluster.store.objects)
    catalogs = points(cluster)
    logs = {log for catalog in catalogs for log in catalog.remote_logs()}
    needed = {batch for log in logs for batch in reader.batches(log)}
    return sum(map(len, cluster.store.objects.values())) / sum(map(len, needed))


@pytest.mark.parametrize(
    "retention_times",
    [4, pytest.param(20, marks=pytest.mark.simulation), pytest.param(100, marks=pytest.mark.long)],
)
@forked
def test_the_bucket_is_at_most_twice_the_data_that_its_points_need(retention_times):
    retention_ms = str(round(INTERVAL * ROUNDS_PER_RETENTION * 1000))
    settings = {"backup.interval.ms": str(round(INTERVAL * 1000)), "backup.retention.ms": retention_ms}
    large_bytes = packing.LARGE_BYTES // SCALE
    chance = random.Random(1)
    with replaced([(packing, "LARGE_BYTES", large_bytes), (merging, "LARGE_BYTES", large_bytes)]):
        cluster = scripted_cluster(settings, brokers=1)
        for number in range(100):
            create(cluster, f"quiet-{number}", configs={"retention.ms": "-1", "segment.ms": "1000"})
        create(cluster, "busy", configs={"retention.ms": retention_ms, "segment.ms": "1000"})

        async def load(client):
            for number in range(retention_times * ROUNDS_PER_RETENTION):
                await send(cluster, client, "busy", (None, chance.randbytes(200_000 // SCALE)))
                if number % 4 == 0:
                    await send(cluster, client, f"quiet-{number // 4 % 100}", (None, chance.randbytes(100)))
                next_round = asyncio.Event()
                asyncio.get_running_loop().call_later(INTERVAL, next_round.set)  # in virtual time
                await next_round.wait()

        cluster.do(load, timeout=2 * retention_times * ROUNDS_PER_RETENTION * INTERVAL)
        print(f"ratio: {ratio(cluster):.4f} with {len(points(cluster))} points")
        assert ratio(cluster) <= 2

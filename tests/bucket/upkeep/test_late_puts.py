"""A put that has failed may still store its catalog, which a restore may then choose."""

import pytest

from chaos.bucket import stores
from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.objects import ObjectReader, catalog_in
from logstore.remote.extents import BucketError
from tests.bucket.rounds.scripts import append, back_up, create, forked, points, restart

pytestmark = pytest.mark.cluster


def delay_next_catalog():
    """Let the next put of a catalog fail. The result then gets the name and the bytes of that put."""
    put = stores._NodeStore.put
    delayed = {}

    async def put_late(store, name, data):
        if name.startswith("catalogs/") and not delayed:
            delayed[name] = bytes(data)
            raise BucketError("the store does not respond")
        await put(store, name, data)

    stores._NodeStore.put = put_late
    return delayed


@pytest.mark.parametrize("coordinator_dies", [False, True])
@forked
def test_a_catalog_that_arrives_late_finds_its_objects(coordinator_dies):
    cluster = scripted_cluster({"backup.interval.ms": "100", "backup.retention.ms": "0"}, brokers=1)
    create(cluster, (1,))
    back_up(cluster)
    delayed = delay_next_catalog()
    world = cluster.world
    append(cluster, 0)
    world.until("no catalog is put", lambda: delayed)
    arrival = world.simulator.now + max(stores.LATE)
    if coordinator_dies:
        restart(cluster, 1)
    append(cluster, 0)
    back_up(cluster)
    append(cluster, 0)
    world.run_for(arrival - world.simulator.now)

    objects = cluster.store.objects | delayed
    (name,) = delayed
    assert (
        sum(len(ObjectReader(objects).batches(log)) for log in catalog_in(objects, name).remote_logs()) == 1
    )
    cluster.store.objects |= delayed
    world.until("expiry does not go on", lambda: len(points(cluster)) == 1)

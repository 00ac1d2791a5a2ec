"""A backlog passes a store that cannot hold all of it."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from tests.bucket.restore.scripts import append, back_up, create
from tests.bucket.rounds.scripts import ends, forked

pytestmark = pytest.mark.cluster

SMALL = 400_000
LARGE = 700_000


@forked
def test_a_backlog_that_begins_with_a_small_segment_advances():
    cluster = scripted_cluster(brokers=1)
    create(cluster, "t", configs={"segment.bytes": str(1 << 20)})
    back_up(cluster)
    stores = cluster.world.stores
    stores.capacity = 0
    for size in (SMALL, *[LARGE] * 8):
        append(cluster, "t", bytes(size))
    cluster.world.run_for(3)
    stores.capacity = sum(map(len, cluster.store.objects.values())) + 5 * LARGE + SMALL // 2
    cluster.world.until("the upload gets nowhere", lambda: ends(cluster.catalog) >= [2], 90)

"""Simulated clusters with a bucket."""

from __future__ import annotations

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import LATE, StoreFault, Trouble
from logstore.remote.extents import BucketError
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster


def stored_by_failed_puts() -> tuple[set[str], set[str]]:
    cluster = scripted_cluster(brokers=1)
    stores = cluster.world.stores

    async def put(_client: object) -> set[str]:
        store = await stores.open(7, "s3://other", {})
        for trouble in (Trouble.AWAY, Trouble.THROTTLES, Trouble.LOSES_REPLIES, Trouble.LATE):
            stores.faults[:] = [StoreFault(trouble, node_id=7)]
            with pytest.raises(BucketError):
                await store.put(trouble.name, b"")
        return set(stores[store.url].objects)

    at_once = cluster.do(put)
    cluster.world.run_for(max(LATE))
    return at_once, set(stores["s3://other"].objects)


def test_a_failed_put_may_have_stored_or_may_store_later() -> None:
    assert in_a_child(stored_by_failed_puts) == ({"LOSES_REPLIES"}, {"LOSES_REPLIES", "LATE"})

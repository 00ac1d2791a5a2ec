"""Simulated clusters with a bucket."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.history import SECOND_DISASTER
from chaos.bucket.mutants import small_story
from chaos.bucket.stores import LATE, StoreFault, Trouble
from chaos.simulation.layers import run_seeds
from kraft.client.admin import Admin
from kraft.client.producer import IdempotentProducer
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


@pytest.mark.simulation
def test_one_seed_is_one_history_through_two_restores() -> None:
    scenario = small_story(SECOND_DISASTER, Trouble.FAILS_DELETES.value)
    (first,), (second,) = (run_seeds("bucket", 0, 1, 1, scenario) for _ in range(2))
    assert first == second
    assert first.problem is None
    wanted = {
        "reads from the bucket",
        "remote logs with index pages",
        "objects expired",
        "cold reads counted",
    }
    assert wanted <= dict(first.exercised).keys()


def starts_after_retention() -> list[int]:
    cluster = scripted_cluster(brokers=2)

    async def write(client) -> None:
        configs = {"retention.ms": "3000"}
        await Admin(client).create_topic("orders", partitions=1, replication_factor=2, configs=configs)
        async with IdempotentProducer(client, clock_ms=lambda: cluster.world.now_ms) as producer:
            await producer.send("orders", b"old")

    cluster.do(write)
    leader, follower = cluster.replicas(("orders", 0))
    cluster.machines[follower.local_id].clock.skew_ms = -5000
    cluster.world.run_for(20.0)
    return [each.log.first_segment_offset for each in (leader, follower)]


def test_an_idle_follower_deletes_what_has_left_the_catalog_before_its_own_retention_was_due() -> None:
    assert in_a_child(starts_after_retention) == [1, 1]

"""The old bucket serves, and a move can be cancelled, until the new bucket is complete and read back."""

from random import Random

import pytest

from chaos.bucket.stores import StoreFault, Trouble, _NodeStore
from chaos.simulation.planting import replaced
from kraft.server.broker.bucket.upkeep import moving
from logstore.remote.extents import StoreFullError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.bucket import urls
from metadata.levels import Level
from tests.bucket.checks.test_known_damage import object_at, uploaded, verify
from tests.bucket.checks.test_unreadable_objects import refusing
from tests.bucket.restore.scripts import restored
from tests.bucket.rounds.scripts import (
    append_in_turn,
    back_up,
    create,
    forked,
    order,
    problems,
    restart,
    setting,
    status,
)
from tests.bucket.tiers.scenes import TOPIC

pytestmark = pytest.mark.cluster

NEW = "s3://logs/new"


def offloaded(brokers=1, settings=None):
    scene = uploaded(brokers, settings or {}, local_retention_ms=1)
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    return scene


def unreadable(prefix, node_id=None):
    return refusing(
        lambda store, name: store.url == NEW and name.startswith(prefix) and node_id in (None, store._node_id)
    )


def until_bucket_is(scene, url):
    scene.world.until("the bucket stays", lambda: scene.cluster.image.bucket.url == url, 90)


def assert_serves_without(scene, url, end):
    scene.world.stores[url].objects.clear()
    restart(scene.cluster, *scene.cluster.brokers)
    scene.until_in_sync()
    back_up(scene.cluster)
    assert (scene.read(0), verify(scene, 1), problems(scene.cluster)) == ([*range(end)], [], "")


@pytest.mark.parametrize(("prefix", "node_id"), [("", None), ("data/", None), ("catalogs/", 2)])
@forked
def test_a_move_to_a_bucket_that_cannot_be_read_changes_nothing_and_can_be_cancelled(prefix, node_id):
    scene = offloaded(node_id or 1)
    cluster = scene.cluster
    with unreadable(prefix, node_id):
        order(cluster, setting(STORE_URL, NEW))
        scene.world.run_for(3)
        assert cluster.image.bucket.url == cluster.url
        scene.produce([6])
        scene.until_all_logs_have(start=0, local_start=7, end=7)
        assert scene.read(0) == [*range(7)]
        assert "403" in problems(cluster)
        during = status(cluster)
        assert (during.moving_to, during.topics[0].needs_origin) == (NEW, cluster.url)
        order(cluster, setting(STORE_URL, cluster.url if prefix else None))
        scene.world.run_for(0.5)
        assert (status(cluster).moving_to, problems(cluster)) == (None, "")
    assert_serves_without(scene, NEW, 7)


@pytest.mark.parametrize("restarts", [False, True])
@forked
def test_an_interrupted_move_goes_on_and_replaces_the_copies_that_were_harmed_meanwhile(restarts):
    scene = offloaded(2)
    cluster = scene.cluster
    new = scene.world.stores[NEW]
    lost, changed, intact = (object_at(scene, offset) for offset in range(3))
    with unreadable("catalogs/"):
        order(cluster, setting(STORE_URL, NEW))
        scene.world.run_for(3)
        assert cluster.image.bucket.url == cluster.url
        if restarts:
            restart(cluster, *scene.machines)
            scene.stop(1)  # the coordinator
        del new.objects[lost]
        new.objects[changed] = new.objects[changed][:-1] + (b"\x01" if restarts else b"")
        scene.world.run_for(1)
    until_bucket_is(scene, NEW)
    assert new.requests.count(("put", intact)) == 1
    if restarts:
        scene.machines[1].start()
    assert_serves_without(scene, cluster.url, 6)


@forked
def test_a_busy_cluster_needs_only_the_new_bucket_from_the_switch_on_and_can_move_back():
    scene = offloaded(settings={"backup.interval.ms": "100", "backup.retention.ms": "2000"})
    cluster = scene.cluster
    create(cluster, (1,))
    for url in (NEW, cluster.url):
        order(cluster, setting(STORE_URL, url))
        with refusing(lambda store, _, url=url: store.url != url == cluster.image.bucket.url):
            append_in_turn(cluster, [0], 2)
            assert (cluster.image.bucket.url, verify(scene, 1)) == (url, [])
    scene.world.run_for(6)  # the old bucket's earlier restore points expire
    assert_serves_without(scene, NEW, 6)


@forked
def test_a_cluster_leaves_a_bucket_that_takes_no_more_objects():
    scene = offloaded()
    put = _NodeStore.put

    async def put_only_into_new(store, name, data):
        if store.url != NEW:
            raise StoreFullError(f"{store.url} is full")
        await put(store, name, data)

    with replaced([(_NodeStore, "put", put_only_into_new)]):
        scene.produce([6])
        scene.world.run_for(2)
        order(scene.cluster, setting(STORE_URL, NEW))
        until_bucket_is(scene, NEW)
        assert_serves_without(scene, scene.cluster.url, 7)


@forked
def test_without_tiered_topics_only_a_readable_bucket_is_taken_and_the_way_back_stays_open():
    scene = uploaded(1, {}, remote_storage_enable="false")
    cluster = scene.cluster
    with unreadable(""):
        order(cluster, setting(STORE_URL, NEW))
        scene.world.run_for(2)
        assert cluster.image.bucket.url == cluster.url
    until_bucket_is(scene, NEW)
    with unreadable(""):
        scene.world.run_for(2)
        order(cluster, setting(STORE_URL, cluster.url))
        until_bucket_is(scene, cluster.url)
    assert_serves_without(scene, NEW, 6)


@forked
def test_the_last_whole_point_moves_along_with_a_partial_catalog_and_restores_a_cluster():
    scene = offloaded(2)
    cluster = scene.cluster
    create(cluster, (2,))
    back_up(cluster)
    scene.stop(2)
    scene.until_in_sync(1)
    scene.configure(retention_ms=-1)
    scene.world.until("no partial catalog comes", lambda: not cluster.catalog.name.is_whole)
    order(cluster, setting(STORE_URL, NEW))
    until_bucket_is(scene, NEW)
    cluster.store.objects.clear()
    assert verify(scene, 1) == []
    second = restored(cluster, settings={"restore.url": NEW})
    scene.world.until("the restore does not end", lambda: not second.image.topics.get(TOPIC).restored)


@pytest.mark.parametrize(("limit", "words"), [("QUICK_COPY", "grows faster"), ("SWITCH_TIMEOUT", "within")])
@forked
def test_a_slow_move_is_reported_and_does_not_stop_the_backup(limit, words):
    scene = offloaded()
    with replaced([(moving, limit, 0.001)]):
        order(scene.cluster, setting(STORE_URL, NEW))
        scene.produce([6])
        back_up(scene.cluster)
        assert any(words in problems(scene.cluster) for _ in range(50))
    until_bucket_is(scene, NEW)
    assert_serves_without(scene, scene.cluster.url, 7)


@forked
def test_before_the_upgrade_is_finalized_the_old_bucket_serves_until_the_copies_are_read_back():
    scene = offloaded()
    cluster = scene.cluster
    with replaced([(urls, "allows", lambda _, level: level < Level.RECORDED_DELETIONS)]):
        with unreadable("data/"):
            order(cluster, setting(STORE_URL, NEW))
            scene.world.run_for(5)
            assert f"tiered still needs {cluster.url}" in problems(cluster)
            assert scene.read(0) == [*range(6)]
        scene.world.until(
            "the old bucket is needed", lambda: not cluster.image.topics.get(TOPIC).restored, 60
        )
    assert_serves_without(scene, cluster.url, 6)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(12))
@forked
def test_moves_and_cancellations_amid_crashes_and_store_faults_lose_no_record(seed):
    rng = Random(seed)
    scene = offloaded(2, {"backup.interval.ms": "300", "backup.retention.ms": "3000"})
    cluster = scene.cluster
    end = 18
    all_urls = cluster.url, NEW, "s3://logs/third"
    for sequence in range(6, end):
        scene.produce([sequence])
        scene.world.stores.faults[:] = [StoreFault(rng.choice([*Trouble]), share=0.05)]
        order(cluster, setting(STORE_URL, rng.choice(all_urls)))
        scene.world.run_for(rng.uniform(0, 1.5))
        if rng.random() < 0.4:
            restart(cluster, rng.choice([*scene.machines]))
            scene.until_in_sync()
    scene.set_store(None)
    until_bucket_is(scene, url := cluster.image.configs.cluster_defaults[STORE_URL])
    scene.world.run_for(15)
    first, second = (other for other in all_urls if other != url)
    scene.world.stores[first].objects.clear()
    assert_serves_without(scene, second, end)

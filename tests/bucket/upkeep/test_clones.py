"""A clone on another network never deletes the objects of a cluster that lives, however idle that is."""

from uuid import UUID

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.owners import owner_name
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION, STORE_URL
from tests.bucket.rounds.scripts import append, back_up, create, forked, points, problems, restart
from tests.bucket.tiers.scenes import Scene

pytestmark = pytest.mark.cluster

SHORT = {BACKUP_INTERVAL: "200", BACKUP_RETENTION: "2000"}


def keep_busy(cluster, seconds):
    for _ in range(seconds):
        append(cluster, 0)
        cluster.world.run_for(1)


@forked
def test_a_clone_deletes_nothing_while_the_idle_original_lives():
    BucketAccess._owner = owner_name("cloned", UUID(int=1))
    scene = Scene(1, SHORT)
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    scene.world.run_for(8)
    before = {name for name in scene.cluster.store.objects if not name.startswith("alive/")}
    clone = scripted_cluster(SHORT | {STORE_URL: scene.cluster.url}, brokers=1, world=scene.world)
    create(clone, (11,))
    keep_busy(clone, 12)
    restart(clone, 11)
    keep_busy(clone, 8)
    assert before <= scene.cluster.store.objects.keys()
    assert scene.read(0) == [*range(4)]
    assert all("two copies of this cluster" in problems(cluster) for cluster in (scene.cluster, clone))


@forked
def test_deletion_goes_on_after_a_restart_but_not_across_an_outage_of_the_store():
    cluster = scripted_cluster(SHORT, brokers=1)
    create(cluster, (1,))
    keep_busy(cluster, 2)
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    restart(cluster, 1)
    cluster.world.run_for(8)
    before = points(cluster)
    cluster.world.stores.faults.clear()
    cluster.world.run_for(2)
    assert len(before) > 1
    assert points(cluster)[: len(before)] == before
    back_up(cluster)
    cluster.world.until("nothing expires", lambda: len(points(cluster)) == 1)
    cluster.world.run_for(3)
    assert sum(name.startswith("alive/") for name in cluster.store.objects) <= 3
    assert problems(cluster) == ""


@pytest.mark.parametrize("is_restarted", [False, True])
@forked
def test_a_full_bucket_that_takes_no_sign_of_life_still_has_a_remedy(is_restarted):
    cluster = scripted_cluster(SHORT | {BACKUP_RETENTION: "8000"}, brokers=1)
    create(cluster, (1,))
    keep_busy(cluster, 3)
    objects = cluster.store.objects
    count = len(points(cluster))
    cluster.world.stores.capacity = 0
    if is_restarted:
        restart(cluster, 1)
    cluster.world.run_for(20)
    if is_restarted:
        assert len(points(cluster)) == count
        assert "If no clone is running, delete the objects in alive/" in problems(cluster)
        for name in [name for name in objects if name.startswith("alive/")]:
            del objects[name]
        cluster.world.run_for(3)
    assert (len(points(cluster)), "clone" in problems(cluster)) == (1, False)

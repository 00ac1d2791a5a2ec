"""The backup when objects vanish, a cluster is cloned, or the uploads are slow."""

from uuid import UUID

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.bucket.stores import StoreFault, Trouble
from chaos.mirrors.operators import call
from kafkawire.private.backups import RESTORE_TOPIC, RestoreTopic
from kraft.process.events import Events
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.broker.bucket.rounds import member
from kraft.server.broker.bucket.rounds import round as rounds
from kraft.server.broker.bucket.upkeep import deletion_guard, expiry
from kraft.server.object_store.owners import owner_name
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION, COPY_RATE, STORE_URL
from replication.leader import LeaderRole
from tests.bucket.rounds.scripts import (
    append,
    ask,
    back_up,
    create,
    ends,
    forked,
    order,
    points,
    problems,
    restart,
    setting,
)
from tests.bucket.tiers.scenes import Scene

pytestmark = pytest.mark.cluster

ON_REQUEST = {BACKUP_INTERVAL: "3600000"}


def with_lost_catalog(brokers, *, offloads_all):
    """Offsets 0 to 3 have left the disks. Only the lost catalog had offsets 4 to 7."""
    scene = Scene(brokers, ON_REQUEST)
    scene.produce(range(4))
    back_up(scene.cluster)
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    scene.configure(local_retention_ms=1 if offloads_all else -2)
    scene.produce(range(4, 8))
    back_up(scene.cluster)
    scene.until_all_logs_have(start=0, local_start=8 if offloads_all else 4, end=8)
    name = scene.cluster.image.bucket.catalog
    lost = {name: scene.cluster.store.objects.pop(name)}
    restart(scene.cluster, 1)
    scene.world.until("no replica leads", lambda: isinstance(scene.replicas[0].role, LeaderRole))
    return scene, lost


@pytest.mark.parametrize(("brokers", "offloads_all"), [(2, True), (1, False)])
@forked
def test_another_broker_or_an_earlier_catalog_replaces_the_catalog_of_a_tiered_topic(brokers, offloads_all):
    scene, lost = with_lost_catalog(brokers, offloads_all=offloads_all)
    back_up(scene.cluster)
    assert scene.cluster.image.bucket.restore_point not in lost
    assert (scene.read(0), scene.remote.end_offset) == ([*range(8)], 8)
    assert problems(scene.cluster) == ""


@pytest.mark.parametrize("is_put_back", [True, False])
@forked
def test_only_the_operator_gives_up_the_records_of_a_lost_catalog(is_put_back):
    scene, lost = with_lost_catalog(1, offloads_all=True)
    earlier = RestoreTopic("tiered", "saved", number=points(scene.cluster)[-1].name.number)
    assert ask(scene.cluster).restore_point is None
    assert "delete the records of tiered-0 before offset 8" in problems(scene.cluster)
    if is_put_back:
        scene.cluster.store.objects |= lost
    else:
        scene.delete_records(8)
    scene.produce([8])
    back_up(scene.cluster)
    start = scene.remote.start_offset
    assert (start, scene.read(start)) == ((0, [*range(9)]) if is_put_back else (8, [8]))
    scene.cluster.do(lambda client: call(RESTORE_TOPIC, earlier, client))
    back_up(scene.cluster)
    assert ends(scene.cluster.catalog, "saved") == [5]  # with the marker that resets the producers


@pytest.mark.parametrize("is_idle", [True, False])
@forked
def test_an_emptied_prefix_gives_no_restore_point_until_the_url_changes(is_idle):
    scene = Scene(1, ON_REQUEST)
    cluster = scene.cluster
    scene.produce(range(4))
    back_up(cluster)
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    cluster.store.objects.clear()
    scene.produce([] if is_idle else [4])
    assert ask(cluster).restore_point is None
    assert "the prefix was emptied" in problems(cluster)
    move = setting(STORE_URL, "s3://logs/new")
    assert "remote.log.delete.on.disable=true" in str(order(cluster, move))
    scene.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    order(cluster, move)
    back_up(cluster)
    assert (cluster.image.bucket.url, cluster.store.objects, problems(cluster)) == ("s3://logs/new", {}, "")


@forked
def test_a_problem_ends_with_the_bucket():
    cluster = scripted_cluster(brokers=1)
    create(cluster, (1,))
    back_up(cluster)
    cluster.world.stores.faults.append(StoreFault(Trouble.AWAY))
    append(cluster, 0)
    cluster.world.until("the store is not missed", lambda: "cannot be reached" in problems(cluster))
    order(cluster, setting(STORE_URL, ""))
    cluster.world.run_for(10)
    assert problems(cluster) == ""


@forked
def test_a_clone_on_the_same_prefix_is_named_and_deletes_nothing():
    BucketAccess._owner = owner_name("cloned", UUID(int=1))
    settings = {BACKUP_INTERVAL: "100", BACKUP_RETENTION: "3000"}
    scene = Scene(1, settings)
    cluster = scene.cluster
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    clone = scripted_cluster(settings | {STORE_URL: cluster.url}, brokers=1, world=cluster.world)
    create(clone, (11,))
    for sequence in range(4, 14):
        scene.produce([sequence])
        for _ in range(2):
            append(clone, 0)
            cluster.world.run_for(0.4)
    assert scene.remote.spans[0].content.object_name in cluster.store.objects
    assert all("two copies of this cluster" in problems(twin) for twin in (cluster, clone))

    for machine in clone.machines.values():
        machine.crash(power_lost=True)
    restart(cluster, 1)
    back_up(cluster)
    assert points(cluster)[-1] == cluster.catalog
    cluster.world.until("the clone's points stay", lambda: len(points(cluster)) == 1)
    cluster.world.run_for(1)
    assert (scene.read(0), problems(cluster)) == ([*range(14)], "")


@forked
def test_an_original_that_wakes_behind_a_clones_expiry_keeps_its_new_records():
    deletion_guard.allows = lambda *_: False  # as before level 12, when nobody writes signs of life
    BucketAccess._owner = owner_name("cloned", UUID(int=1))
    expiry.LOOK_EVERY = 2.0
    scene = Scene(1)
    cluster = scene.cluster
    back_up(cluster)
    settings = {BACKUP_INTERVAL: "100", BACKUP_RETENTION: "3000", STORE_URL: cluster.url}
    clone = scripted_cluster(settings, brokers=1, world=cluster.world)
    create(clone, (11,))

    def keep_the_clone_busy():
        for _ in range(4):
            append(clone, 0)
            cluster.world.run_for(0.25)

    for _ in range(10):
        keep_the_clone_busy()
    for sequence in range(6):
        scene.produce([sequence])
        keep_the_clone_busy()
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    assert cluster.image.bucket.next_number < clone.image.bucket.expired_below
    assert all(
        span.content.object_name in cluster.store.objects for span in scene.replicas[0].log.remote.spans
    )
    assert all("two copies of this cluster" in problems(twin) for twin in (cluster, clone))

    for machine in clone.machines.values():
        machine.crash(power_lost=True)
    restart(cluster, 1)
    back_up(cluster)
    assert points(cluster)[-1] == cluster.catalog
    assert scene.read(0) == [*range(6)]


@forked
def test_a_clone_is_named_long_before_any_expiry():
    BucketAccess._owner = owner_name("cloned", UUID(int=1))
    expiry.LOOK_EVERY = 2.0
    cluster = scripted_cluster(brokers=1)
    clone = scripted_cluster({STORE_URL: cluster.url}, brokers=1, world=cluster.world)
    for twin in (cluster, clone):
        create(twin, twin.brokers)
    for twin in (cluster, clone) * 4:
        append(twin, 0)
        cluster.world.run_for(1)
    assert "two copies of this cluster" in problems(cluster)


@forked
def test_a_quiet_cluster_names_restore_points_from_the_future():
    cluster = scripted_cluster(brokers=1)
    create(cluster, (1,))
    for skew_ms in (365 * 86_400_000, 0):
        for machine in cluster.machines.values():
            machine.clock.skew_ms = skew_ms
        restart(cluster, *cluster.machines)
        cluster.world.run_for(5)
        append(cluster, 0)
        back_up(cluster)
    cluster.world.run_for(3)
    assert "begin a new backup at another URL" in problems(cluster)
    order(cluster, setting(STORE_URL, "s3://logs/new"))
    cluster.world.run_for(3)
    assert back_up(cluster).time_ms <= cluster.machines[1].clock.wall_ms()
    assert problems(cluster) == ""


@forked
def test_a_long_upload_under_load_ends_with_a_restore_point():
    member.UPLOAD_BUDGET = 1.0
    rounds.UPLOAD_BUDGET = 1.0
    scene = Scene(1, {COPY_RATE: "3000"})
    scene.produce(range(30))
    ticket = ""
    replies = []
    for sequence in range(30, 90, 3):
        scene.produce(range(sequence, sequence + 3))
        replies.append(created := ask(scene.cluster, ticket))
        if created.restore_point:
            break
        ticket = created.ticket
    assert len(replies) > 3
    assert ends(points(scene.cluster)[-1], "tiered")[0] >= 33
    assert all(problem.is_backlog for reply in replies for problem in reply.problems)


@forked
def test_starts_and_restarts_warn_of_nothing():
    warnings = []
    Events.warning = lambda _, event, **fields: warnings.append((event, fields))
    cluster = scripted_cluster({BACKUP_INTERVAL: "100"})
    create(cluster, (1, 2, 3), (2, 3, 1))
    append(cluster, 0)
    for machine in cluster.machines.values():
        machine.crash(power_lost=False)
    for node_id in (*cluster.site.controllers, *cluster.brokers):
        cluster.machines[node_id].start()
        cluster.world.run_for(1)
    cluster.world.until("the cluster does not come up", cluster.serves)
    cluster.machines[3].crash(power_lost=True)
    cluster.world.run_for(2)
    back_up(cluster)
    assert [warning for warning in warnings if warning[0].startswith(("bucket", "backup"))] == []

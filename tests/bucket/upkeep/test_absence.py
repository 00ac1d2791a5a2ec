"""Only a recorded decision removes records: no lost object, short listing or catalog of a clone does."""

import asyncio

import pytest

from chaos.bucket import stores
from chaos.bucket.cluster import scripted_cluster
from chaos.cluster.checks.committed_metadata import CommittedMetadata
from kafkawire.private.backups import CHECK_BACKUPS
from kafkawire.private.call import Nothing
from kafkawire.private.restore_points import KEEP_POINT, RELEASE_POINT, KeepPoint, ReleasePoint
from kraft.client.admin import Admin
from logstore.remote.extents import BucketError
from metadata.controller.commands.bucket_commands import UpdateKeptPoints
from replication.backups.kept_points import marks_fork
from tests.bucket.rounds.scripts import back_up, forked, order, points, problems, restart, setting
from tests.bucket.tiers.scenes import TOPIC, VALUE, Scene
from tests.bucket.upkeep.test_kept_points import call, keep, kept, put_kept_copy, refusal

pytestmark = pytest.mark.cluster

SHORT = {"backup.interval.ms": "200", "backup.retention.ms": "2000"}


def offloaded(settings=SHORT, **configs):
    scene = Scene(1, settings, **configs)
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    return scene


def delete_topic(scene):
    scene.cluster.do(lambda client: Admin(client).delete_topic(TOPIC))
    back_up(scene.cluster)


def has_records(scene):
    return any(VALUE in data for data in scene.cluster.store.objects.values())


def hide_from_listings(part):
    complete = stores._NodeStore.list
    stores._NodeStore.list = lambda *args: (
        entry async for entry in complete(*args) if part not in entry.name
    )


def in_a_clone(scene, work):
    """Work on a copy of the machines, and start the originals again. Only the bucket remembers the work."""
    images = disk_images(scene)
    work(scene)
    back_up(scene.cluster)
    start_from(scene, images)


def disk_images(scene):
    return {machine: machine.storage.contents() for machine in scene.machines.values()}


def start_from(scene, images):
    scene.stop(*scene.machines)
    scene.cluster._metadata = CommittedMetadata(scene.world.simulator.checks, lambda *_: None)
    for machine, image in images.items():
        machine.storage.put_back(image)
    scene.cluster.start()
    scene.until_in_sync()
    back_up(scene.cluster)


def truncate(scene):
    scene.delete_records(4)


def truncate_and_produce(scene):
    scene.delete_records(3)
    scene.produce([4, 5])


@pytest.mark.parametrize("work", [truncate, delete_topic, truncate_and_produce])
@forked
def test_the_catalog_of_a_clone_removes_no_record(work):
    scene = offloaded(SHORT | {"backup.retention.ms": "5000"})
    in_a_clone(scene, work)
    number = scene.cluster.catalog.name.number
    assert (scene.ranges(), scene.remote.start_offset, scene.remote.end_offset) == ([(0, 4, 4)], 0, 4)
    scene.world.until("nothing expires", lambda: scene.cluster.image.bucket.expired_below == number)
    scene.world.run_for(1)
    assert scene.read(0) == [*range(4)]
    assert ("are kept in dropped-" in problems(scene.cluster)) == (work is truncate_and_produce)


@forked
def test_the_records_of_a_clone_do_not_count_towards_the_retention_size():
    def outgrow_the_retention(scene):
        scene.produce(range(4, 12))
        scene.world.until("nothing expires", lambda: scene.remote.start_offset >= 4)

    scene = offloaded({}, retention_bytes=5000)
    in_a_clone(scene, outgrow_the_retention)
    scene.world.run_for(2)
    assert (scene.ranges(), "are kept in dropped-" in problems(scene.cluster)) == ([(0, 4, 4)], True)


@forked
def test_old_disk_images_go_on_from_a_catalog_whose_removals_the_retention_explains():
    def outlast_the_retention(scene):
        scene.until_all_logs_have(start=4, local_start=4, end=4)
        scene.produce([4])

    scene = offloaded({}, retention_ms=4000)
    in_a_clone(scene, outlast_the_retention)
    release_forks(scene)
    assert (scene.remote.end_offset, problems(scene.cluster)) == (5, "")


def release_forks(scene):
    assert "this cluster has no record of" in problems(scene.cluster)
    for name in filter(marks_fork, kept(scene)):
        assert call(scene, RELEASE_POINT, ReleasePoint(name)).is_done


def produce(scene):
    scene.produce([4])


def truncate_and_expire(scene):
    last = scene.cluster.image.bucket.catalog
    truncate(scene)
    scene.world.until("nothing expires", lambda: last not in scene.cluster.store.objects)
    scene.world.run_for(1)


@pytest.mark.parametrize(("work", "points_left"), [(produce, 2), (truncate_and_expire, 1)])
@forked
def test_an_original_reports_the_work_of_a_clone_until_a_person_has_seen_it(work, points_left):
    scene = offloaded()
    in_a_clone(scene, work)
    restart(scene.cluster, *scene.machines)
    assert len(kept(scene)) == points_left
    release_forks(scene)
    assert problems(scene.cluster) == ""


@forked
def test_a_clone_from_an_older_image_cannot_expire_the_last_point_of_a_stopped_original():
    scene = offloaded()
    clone = disk_images(scene)
    scene.produce([4])
    scene.until_all_logs_have(start=0, local_start=5, end=5)
    original = disk_images(scene)
    start_from(scene, clone)
    truncate_and_expire(scene)
    start_from(scene, original)
    assert scene.read(0) == [*range(5)]


@forked
def test_a_release_after_a_restart_counts_at_once_and_deletes_only_when_no_clone_can_live():
    scene = offloaded({"backup.interval.ms": "200", "backup.retention.ms": "40000"})
    keep(scene, "audit")
    restart(scene.cluster, 1)
    assert call(scene, RELEASE_POINT, ReleasePoint("audit")).is_done
    objects = scene.cluster.store.objects
    assert (kept(scene), any("audit" in name for name in objects)) == ({}, True)
    scene.world.run_for(17)
    assert not any("audit" in name for name in objects)


@forked
def test_a_requested_point_leaves_a_clone_that_has_signed_only_once():
    cluster = offloaded({}).cluster
    back_up(cluster)
    shared = cluster.image.bucket.catalog
    cluster.store.objects["alive/1-60000-clone"] = b""
    back_up(cluster)
    assert cluster.image.bucket.catalog != shared


@forked
def test_a_clone_that_was_seen_alive_is_never_followed():
    scene = offloaded()
    cluster = scene.cluster
    shared = scene.cluster.image.bucket.catalog
    for number in range(5):
        cluster.store.objects[f"alive/1-60000-clone{number}"] = b""
        scene.world.run_for(1.2)
    assert [str(point.name) for point in points(cluster)[-2:]] == [shared, cluster.image.bucket.catalog]


@forked
def test_a_listing_without_the_signs_of_a_clone_allows_no_deletion():
    scene = offloaded()
    scene.cluster.store.objects["alive/1-60000-clone"] = b""
    scene.world.run_for(1.5)
    hide_from_listings("clone")
    delete_topic(scene)
    scene.world.run_for(9)
    assert has_records(scene)
    assert "incomplete listing" in problems(scene.cluster)


@pytest.mark.parametrize("is_put_back", [True, False])
@forked
def test_the_lost_catalog_of_a_kept_point_is_a_problem_and_stops_expiry(is_put_back):
    scene = offloaded()
    keep(scene, "audit")
    objects = scene.cluster.store.objects
    lost = {name: objects.pop(name) for name in tuple(objects) if "audit" in name}
    assert "audit has lost its catalog" in str(call(scene, CHECK_BACKUPS, Nothing()).problems)
    delete_topic(scene)
    restart(scene.cluster, *scene.machines)
    scene.world.run_for(13)
    assert (has_records(scene), "audit" in kept(scene), "audit" in problems(scene.cluster)) == (True,) * 3
    if is_put_back:
        objects |= lost
    else:
        assert call(scene, RELEASE_POINT, ReleasePoint("audit")).is_done
    scene.world.run_for(5)
    assert (has_records(scene), problems(scene.cluster)) == (is_put_back, "")


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
@forked
def test_a_kept_point_survives_listings_that_lack_it(is_of_earlier_release):
    scene = offloaded()
    if is_of_earlier_release:
        put_kept_copy(scene.cluster, "audit")
        restart(scene.cluster, 1)
        scene.world.run_for(1)
    else:
        keep(scene, "audit")
    hide_from_listings("audit")
    delete_topic(scene)
    restart(scene.cluster, 1)
    scene.world.until("nothing expires", lambda: len(points(scene.cluster)) == 2)
    scene.world.run_for(1)
    assert has_records(scene)


@forked
def test_neither_a_restart_nor_a_new_schedule_undoes_a_release():
    scene = offloaded({"backup.interval.ms": "200"})
    cluster = scene.cluster
    order(cluster, setting("backup.keep.monthly", "12"))
    scene.world.run_for(1)
    (name,) = kept(scene)
    delete_topic(scene)
    assert call(scene, RELEASE_POINT, ReleasePoint(name)).is_done
    first_without_topic = cluster.catalog.name.number
    restart(cluster, *scene.machines)
    order(cluster, setting("backup.keep.yearly", "1"))
    scene.world.run_for(2)
    assert [(name[:6], number >= first_without_topic) for name, number in kept(scene).items()] == [
        ("yearly", True)
    ]


@forked
def test_a_store_that_refuses_deletions_is_reported():
    async def refuse(*_):
        raise BucketError("403 AccessDenied")

    cluster = scripted_cluster(SHORT | {"backup.retention.ms": "8000"}, brokers=1)
    delete = stores._NodeStore.delete
    stores._NodeStore.delete = refuse
    cluster.world.run_for(6)
    assert "the store refuses deletions" in problems(cluster)
    stores._NodeStore.delete = delete
    cluster.world.run_for(2)
    assert problems(cluster) == ""


@forked
def test_a_release_that_the_controller_has_not_recorded_deletes_nothing():
    scene = offloaded({})
    keep(scene, "audit")
    scene.stop(*scene.cluster.site.controllers)
    assert not call(scene, RELEASE_POINT, ReleasePoint("audit")).is_done
    assert any("audit" in name for name in scene.cluster.store.objects)


@forked
def test_a_failed_keep_takes_back_only_its_own_copy():
    scene = offloaded({})
    keep(scene, "audit")
    objects = scene.cluster.store.objects
    (source,) = (name for name in objects if "audit" in name)
    before = set(objects)
    number = kept(scene)["audit"]
    scene.world.stores.on_put.append(lambda _, name: "second" in name and scene.world.stores.lost.add(source))
    assert "expired in the meantime" in refusal(scene, KEEP_POINT, KeepPoint("second", number))
    assert (before <= objects.keys(), list(kept(scene))) == (True, ["audit"])


@pytest.mark.parametrize("obstacle", ["no controller", "source is gone"])
@forked
def test_a_slow_keep_does_not_take_back_a_point_that_another_coordinator_has_recorded(obstacle):
    scene = offloaded({})
    keep(scene, "audit")
    cluster = scene.cluster
    put = stores._NodeStore.put
    answer = asyncio.Event()

    async def put_with_late_answer(store, name, data):
        await put(store, name, data)
        if "second" in name:
            await answer.wait()

    stores._NodeStore.put = put_with_late_answer
    assert not call(scene, KEEP_POINT, KeepPoint("second", kept(scene)["audit"])).is_done
    (copy,) = (name for name in cluster.store.objects if "second" in name)
    order(cluster, UpdateKeptPoints(cluster.url, kept=(copy,)))
    if obstacle == "no controller":
        scene.stop(*cluster.site.controllers)
    else:
        scene.world.stores.lost.update(name for name in cluster.store.objects if "audit" in name)
    answer.set()
    scene.world.run_for(40)
    assert copy in cluster.store.objects

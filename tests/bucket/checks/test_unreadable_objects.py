"""An object that the store lists and refuses to return counts as damaged in every decision."""

import pytest

from chaos.bucket.stores import _NodeStore
from chaos.simulation.planting import replaced
from kraft.server.broker.bucket.restore.source import RestoreSource
from logstore.remote.extents import BucketError, UnreadableObjectError
from tests.bucket.checks.test_known_damage import OFTEN, ON_REQUEST, object_at, until_mended, uploaded, verify
from tests.bucket.rounds.scripts import ask, back_up, forked, order, problems, restart, setting, spawn

pytestmark = pytest.mark.cluster


def refusing(is_refused):
    """Refuse each read for which `is_refused(store, name)` is true."""
    get = _NodeStore.get

    async def get_unless_refused(store, name, *byte_range):
        data = await get(store, name, *byte_range)
        if is_refused(store, name):
            raise UnreadableObjectError(f"cannot read {name} in {store.url}: 403")
        return data

    return replaced([(_NodeStore, "get", get_unless_refused)])


@forked
def test_an_unreadable_object_is_reported_and_its_records_stay_on_disk_until_they_are_uploaded_again():
    scene = uploaded(1, ON_REQUEST)
    archived = object_at(scene, 2)
    with refusing(lambda _, name: name == archived):
        assert [damage.object_name for damage in verify(scene, 1)] == [archived]
        scene.configure(local_retention_ms=1)
        scene.world.run_for(3)
        assert scene.ranges() == [(0, 2, 6)]
        assert "tiered-0 is damaged at the offsets 2 to 2" in problems(scene.cluster)
        back_up(scene.cluster)
        assert verify(scene, 1) == []
        until_mended(scene, 6)


@forked
def test_the_backup_recovers_by_itself_when_the_key_of_all_its_objects_is_disabled():
    scene = uploaded(1, OFTEN)
    old = set(scene.cluster.store.objects)
    with refusing(lambda _, name: name in old):
        scene.world.until("nothing is uploaded again", lambda: object_at(scene, 0) not in old, 30)
        until_mended(scene, 6)


@forked
def test_nothing_is_uploaded_again_while_new_objects_are_unreadable_too():
    scene = uploaded(1, OFTEN)
    before = scene.remote
    with refusing(lambda _, name: name.startswith("data/")):
        scene.world.run_for(6)
        assert "is damaged" in problems(scene.cluster)
        assert ask(scene.cluster).restore_point is None
        assert scene.remote == before
    until_mended(scene, 6)


@forked
def test_a_store_that_refuses_all_reads_for_a_while_costs_no_catalog_and_no_object():
    scene = uploaded(1, OFTEN, remote_storage_enable="false")
    cluster = scene.cluster
    stored = {name for name in cluster.store.objects if not name.startswith("alive/")}
    with refusing(lambda *_: True):
        order(cluster, setting("backup.retention.ms", "2000"))
        restart(cluster, 1)
        catalog = cluster.image.bucket.catalog
        scene.world.run_for(12)
        assert "is damaged" in problems(cluster)
        assert cluster.image.bucket.catalog == catalog != ""
        assert stored <= cluster.store.objects.keys()
    scene.world.overcome(lambda: problems(cluster).splitlines(), 90)


@forked
def test_a_restore_skips_an_unreadable_object_only_while_the_backup_itself_is_readable():
    scene = uploaded(1, ON_REQUEST)
    cluster = scene.cluster
    extent = scene.remote.spans[0].content
    access = cluster.broker(1).context.bucket.service.access
    source = RestoreSource(access, [cluster.url], cluster.image.bucket.catalog)

    async def is_skipped():
        try:
            return await source.read(extent, skips=True) is None
        except BucketError:
            return False

    for prefix, expected in ((extent.object_name, True), ("", False)):
        with refusing(lambda _, name, prefix=prefix: name.startswith(prefix)):
            task = spawn(cluster, 1, is_skipped())
            scene.world.until("the read does not end", task.done)
        assert task.result() is expected

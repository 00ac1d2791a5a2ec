"""Kept points beside damage, restarts, moves and restores."""

import pytest
from msgspec.structs import replace

from chaos.bucket.objects import catalog_in
from kafkawire.private.backups import CHECK_BACKUPS, RESTORE_TOPIC, RestoreTopic
from kafkawire.private.call import Nothing
from kafkawire.private.restore_points import (
    DESCRIBE_POINT,
    KEEP_POINT,
    LIST_POINTS,
    RELEASE_POINT,
    KeepPoint,
    PointChoice,
    PointQuery,
    ReleasePoint,
)
from kraft.client.admin import Admin
from replication.backups.catalog import encode_catalog
from replication.backups.choice import attempts_at, choose_catalog
from replication.backups.names import CatalogName, data_number
from tests.bucket.checks.test_known_damage import OFTEN, ON_REQUEST, flip_a_bit, lose, uploaded, verify
from tests.bucket.restore import scripts, test_simulated_restores
from tests.bucket.rounds.scripts import back_up, forked, order, problems, restart, setting
from tests.bucket.tiers.scenes import TOPIC, Scene
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster


def call(scene, kind, argument):
    return scripts.ask(scene.cluster, Side.call, kind, argument)


def refusal(scene, kind, argument):
    return test_simulated_restores.refusal(scene.cluster, Side.call, kind, argument).message


def keep(scene, name, number=None):
    assert call(scene, KEEP_POINT, KeepPoint(name, number or back_up(scene.cluster).number)).is_done


def kept(scene):
    return {point.name: point.restore_point.number for point in call(scene, LIST_POINTS, PointQuery()).kept}


def put_kept_copy(cluster, kept_as):
    name = cluster.catalog.name.kept_copy("a", kept_as)
    cluster.store.objects[str(name)] = encode_catalog(replace(cluster.catalog, name=name))


def mend(scene):
    """Let `verify` find the damage, and wait until the newest point is intact."""
    assert verify(scene, scene.cluster.brokers[-1])
    back_up(scene.cluster)
    assert not scene.cluster.image.bucket.damage


@pytest.mark.parametrize("harm", [lose, flip_a_bit])
@forked
def test_damage_in_a_kept_point_is_a_problem_beyond_the_repair_of_the_newest_point(harm):
    scene = uploaded(2, ON_REQUEST)
    keep(scene, "audit")
    harm(scene, 2)
    mend(scene)
    scene.world.run_for(2)
    assert "the kept point audit is damaged" in problems(scene.cluster)
    assert call(scene, RELEASE_POINT, ReleasePoint("audit")).is_done
    scene.world.run_for(0.5)
    assert problems(scene.cluster) == ""


@forked
def test_an_object_that_is_put_back_ends_the_damage_of_the_newest_and_the_kept_point_together():
    scene = uploaded(1, ON_REQUEST, local_retention_ms=1)
    keep(scene, "audit")
    scene.world.run_for(10)  # the records leave the disk, so no upload can repair the loss
    lost = lose(scene, 2)
    assert verify(scene, 1)
    scene.world.run_for(3)
    assert "the kept point audit is damaged" in problems(scene.cluster)
    scene.cluster.store.objects.update(lost)
    call(scene, CHECK_BACKUPS, Nothing())
    scene.world.run_for(3)
    assert problems(scene.cluster) == ""


@forked
def test_a_new_coordinator_finds_the_loss_of_an_object_that_only_a_kept_point_needs():
    scene = uploaded(1, OFTEN)
    keep(scene, "audit")
    name = scene.remote.spans[2].content.object_name
    scene.cluster.do(lambda client: Admin(client).delete_topic(TOPIC))
    back_up(scene.cluster)
    content = scene.cluster.store.objects.pop(name)
    restart(scene.cluster, 1)
    scene.world.run_for(4)
    assert f"the kept point audit is damaged: {name} is missing" in problems(scene.cluster)
    assert "Kept points may have the topic" in refusal(scene, RESTORE_TOPIC, RestoreTopic("gone", "back"))
    scene.cluster.store.objects[name] = content
    scene.world.run_for(4)
    assert problems(scene.cluster) == ""


@pytest.mark.parametrize("harm", [lose, flip_a_bit])
@forked
def test_a_damaged_point_is_not_kept_and_the_schedule_takes_an_intact_one(harm):
    scene = uploaded(1, ON_REQUEST)
    cluster = scene.cluster
    damaged = cluster.catalog.name.number
    for name in [name for name in cluster.store.objects if name.startswith("catalogs/")]:
        if CatalogName.parse(name).number < damaged:
            del cluster.store.objects[name]
    harm(scene, 2)
    mend(scene)
    assert "cannot be kept" in refusal(scene, KEEP_POINT, KeepPoint("audit", damaged))
    order(cluster, setting("backup.keep.yearly", "1"))
    scene.world.run_for(35)
    assert [number > damaged for number in kept(scene).values()] == [True]
    assert problems(cluster) == ""


@forked
def test_a_release_by_the_schedule_waits_out_a_restart_without_a_problem():
    scene = Scene(1, {"backup.keep.yearly": "1", "backup.retention.ms": "40000"})
    scene.world.run_for(3)
    put_kept_copy(scene.cluster, "yearly-1970")
    restart(scene.cluster, 1)
    scene.world.run_for(3)
    assert (len(kept(scene)), problems(scene.cluster)) == (2, "")
    scene.world.until(
        "the point stays", lambda: "yearly-1970" not in str(list(scene.cluster.store.objects)), 40
    )
    assert len(kept(scene)) == 1


@pytest.mark.parametrize("token", ["0", "z"])
def test_a_number_chooses_the_kept_copy_and_a_time_chooses_the_original(token):
    original = CatalogName(5, 1000, "m", True)
    copy = original.kept_copy(token, "audit")
    of_a_clone = CatalogName(5, 2000, "n", True)
    assert choose_catalog("url", sorted([original, copy])) == original
    names = sorted([original, copy, of_a_clone])
    assert choose_catalog("url", names, number=5) == attempts_at(names, 5)[0] == copy


@forked
def test_a_cluster_from_a_kept_point_numbers_its_catalogs_beyond_the_points_objects():
    scene = Scene(1, ON_REQUEST)
    scene.produce(range(2))
    back_up(scene.cluster)
    scene.delete_records(1)  # so the kept copy gets an object of its own
    number = back_up(scene.cluster).number
    for sequence in range(2, 8):
        scene.produce([sequence])
        back_up(scene.cluster)
    keep(scene, "audit", number)
    content = call(scene, DESCRIBE_POINT, PointChoice(number))
    assert content.catalog.endswith(".kept-audit.whole")
    copy = catalog_in(scene.cluster.store.objects, content.catalog)
    (span,) = (span for log in copy.remote_logs() for span in log.spans)
    second = scripts.restored(scene.cluster, settings={"restore.point": content.catalog})
    assert number < data_number(span.content.object_name) <= second.image.bucket.next_number


@forked
def test_a_point_and_its_kept_copies_leave_out_nothing_of_each_other():
    scene = Scene(1, ON_REQUEST)
    for name in "abcd":
        keep(scene, name)
    assert call(scene, DESCRIBE_POINT, PointChoice()).newer is None

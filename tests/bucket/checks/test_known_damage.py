"""Damage in the bucket is found, shown, kept from spreading to the disks, and mended."""

from uuid import UUID

import pytest

from chaos.bucket.false_answers import Answer, FalseAnswers
from chaos.bucket.stores import StoreFault, Trouble
from chaos.mirrors.operators import call
from kafkawire.private import backups
from kafkawire.private.restore_points import VERIFY_POINT, VerifyStep
from kraft.server.broker.bucket.checks.mender import AWAITS_RESTORE_POINT
from kraft.server.broker.bucket.rounds import member
from kraft.server.broker.bucket.rounds import round as rounds
from logstore.remote.upload import growth, merging, packing
from metadata.configs.bucket_keys import BACKUP_INTERVAL, COPY_RATE
from metadata.controller.commands.bucket_commands import UpdateDamage
from metadata.records import BucketDamage
from replication.tiers.limits import offloadable_end
from tests.bucket.restore.scripts import append, await_logs, create, restored
from tests.bucket.rounds.scripts import ask, back_up, forked, order, problems, restart, setting, status
from tests.bucket.tiers.scenes import Scene

pytestmark = pytest.mark.cluster

ON_REQUEST = {BACKUP_INTERVAL: "3600000"}
OFTEN = {"backup.verify.interval.ms": "2000"}


def uploaded(brokers, settings, count=6, **configs):
    """A tiered topic whose records are all on the disks. Each batch has an object of its own."""
    growth.SEGMENT_BYTES = 1000
    packing.LARGE_BYTES = 1000
    merging.LARGE_BYTES = 1000
    scene = Scene(brokers, settings, **{"local_retention_ms": -2} | configs)
    scene.produce(range(count))
    back_up(scene.cluster)
    return scene


def object_at(scene, offset):
    return scene.remote.spans[offset].content.object_name


def lose(scene, offset):
    return {(name := object_at(scene, offset)): scene.cluster.store.objects.pop(name)}


def flip_a_bit(scene, offset):
    objects = scene.cluster.store.objects
    name = object_at(scene, offset)
    objects[name] = objects[name][:-1] + b"\x01"


def damaged_topics(scene):
    return {entry.topic_id for entry in scene.cluster.image.bucket.damage}


def through(scene, broker, kind, argument):
    async def work(client):
        await client.metadata([])
        return await call(kind, argument, client, broker)

    return scene.cluster.do(work)


def verify(scene, broker):
    step = VerifyStep(scene.cluster.image.bucket.restore_point)
    found = []
    while True:
        done = through(scene, broker, VERIFY_POINT, step)
        found += done.damages
        if done.cursor is None:
            return found
        step = VerifyStep(step.catalog, cursor=done.cursor)


def until_mended(scene, end):
    scene.configure(local_retention_ms=1)
    scene.until_all_logs_have(start=0, local_start=end, end=end)
    scene.world.overcome(lambda: problems(scene.cluster).splitlines(), 90)
    assert scene.read(0) == [*range(end)]
    assert verify(scene, 1) == []


@forked
def test_damage_that_verify_has_found_outlasts_restarts_and_keeps_each_copy():
    scene = uploaded(2, ON_REQUEST)
    lose(scene, 2)
    assert len(verify(scene, scene.state.replicas[1])) == 1
    scene.world.run_for(0.5)
    scene.set_store(Trouble.AWAY)
    scene.configure(local_retention_ms=1)
    scene.world.run_for(3)
    assert scene.ranges() == [(0, 2, 6)] * 2
    restart(scene.cluster, *scene.machines)
    for broker in scene.cluster.brokers:
        assert "tiered-0 is damaged at the offsets 2 to 2" in str(status(scene.cluster, broker).problems)
    scene.set_store(None)
    back_up(scene.cluster)
    until_mended(scene, 6)


@forked
def test_a_restored_topic_that_needs_a_lost_object_is_damaged_although_its_source_is_mended():
    scene = uploaded(1, ON_REQUEST | {"backup.retention.ms": "3600000"})
    damaged_point = scene.cluster.image.bucket.next_number - 1
    lose(scene, 2)
    verify(scene, 1)
    scene.world.run_for(0.5)
    back_up(scene.cluster)
    scene.world.overcome(lambda: problems(scene.cluster).splitlines(), 10)
    through(scene, 1, backups.RESTORE_TOPIC, backups.RestoreTopic("tiered", "again", number=damaged_point))
    scene.world.run_for(3)
    through(scene, 1, backups.CREATE_BACKUP, backups.CreateBackup(despite_damage=True))
    assert "again-0 is damaged at the offsets 2 to 2" in problems(scene.cluster)


@forked
def test_a_finding_ends_only_when_each_partition_that_needs_its_object_has_a_finding():
    scene = uploaded(1, {BACKUP_INTERVAL: "1000"})
    through(scene, 1, backups.RESTORE_TOPIC, backups.RestoreTopic("tiered", "again"))
    scene.world.run_for(3)
    back_up(scene.cluster)
    (name,) = lose(scene, 2)
    source_id = scene.cluster.image.topics.by_name["tiered"].topic_id
    order(
        scene.cluster, UpdateDamage(scene.cluster.url, (), (BucketDamage(source_id, 0, 2, 3, name, "lost"),))
    )
    scene.world.until("the source is not mended", lambda: source_id not in damaged_topics(scene), 90)
    assert "again-0 is damaged at the offsets 2 to 2" in problems(scene.cluster)


@forked
def test_a_finding_ends_although_another_topic_needs_an_origin_that_fails():
    scene = uploaded(1, {})
    failing = set()
    stores = scene.world.stores
    open_store = stores.open
    open_origin = FalseAnswers(stores, lambda _: Answer.REFUSED if failing else None).open
    stores.open = lambda node, url, keys: (open_origin if url == scene.cluster.url else open_store)(
        node, url, keys
    )
    cluster = restored(scene.cluster, settings={BACKUP_INTERVAL: "1000"})
    await_logs(cluster)
    failing.add(scene.cluster.url)
    create(cluster, "plain")
    append(cluster, "plain", b"a record")
    back_up(cluster)
    topic_id = cluster.image.topics.by_name["plain"].topic_id
    name = cluster.catalog.remote_log((topic_id.bytes, 0)).spans[0].content.object_name
    del cluster.store.objects[name]
    order(cluster, UpdateDamage(cluster.url, (), (BucketDamage(topic_id, 0, 0, 1, name, "lost"),)))
    scene.world.until("the finding stays", lambda: not cluster.image.bucket.damage)
    assert cluster.image.topics.by_name["tiered"].restored


@forked
def test_the_retention_of_a_plain_topic_waits_for_the_repair():
    scene = uploaded(1, ON_REQUEST, remote_storage_enable="false")
    lose(scene, 2)
    verify(scene, 1)
    scene.configure(retention_ms=1)
    scene.world.run_for(3)
    assert scene.ranges() == [(2, 2, 6)]
    back_up(scene.cluster)
    scene.until_all_logs_have(start=6, local_start=6, end=6)


@pytest.mark.parametrize("harm", [lose, flip_a_bit])
@forked
def test_the_brokers_find_and_mend_damage_by_themselves_at_a_bounded_cost(harm):
    scene = uploaded(2, OFTEN | {"backup.verify.bytes": "2000"})
    scene.cluster.store.requests.clear()
    scene.world.run_for(6)
    downloads = [name for verb, name in scene.cluster.store.requests if verb == "get" and "data/" in name]
    assert 0 < len(downloads) <= 3 * 3
    name = object_at(scene, 3)
    harm(scene, 3)
    scene.world.until("the object is not replaced", lambda: object_at(scene, 3) != name, 15)
    until_mended(scene, 6)


@forked
def test_a_requested_restore_point_has_no_missing_object():
    scene = uploaded(1, ON_REQUEST)
    lose(scene, 0)
    back_up(scene.cluster)
    assert verify(scene, 1) == []


@pytest.mark.parametrize("remedy", ["put back", "delete records"])
@forked
def test_lost_tiered_records_stay_a_problem_and_hold_no_other_record(remedy):
    scene = uploaded(1, {}, local_retention_ms=1)
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    lost = lose(scene, 1)
    assert "is missing" in str(through(scene, 1, backups.CHECK_BACKUPS, backups.CheckBackups()).problems)
    scene.produce(range(6, 8))
    scene.until_all_logs_have(start=0, local_start=8, end=8)
    assert (created := ask(scene.cluster)).restore_point is None
    assert "is damaged at the offsets 1 to 1" in str(created.problems)
    if remedy == "put back":
        scene.cluster.store.objects |= lost
    else:
        scene.delete_records(2)
    back_up(scene.cluster)
    assert problems(scene.cluster) == ""


@forked
def test_an_emptied_prefix_of_an_idle_cluster_is_found_and_keeps_all_records():
    scene = uploaded(2, OFTEN)
    scene.cluster.store.objects.clear()
    scene.world.run_for(3)
    scene.configure(local_retention_ms=1)
    scene.world.run_for(3)
    assert "the prefix was emptied" in problems(scene.cluster)
    assert scene.ranges() == [(0, 0, 6)] * 2


@forked
def test_the_lost_catalog_of_an_idle_cluster_is_replaced():
    scene = uploaded(1, OFTEN)
    del scene.cluster.store.objects[(name := scene.cluster.image.bucket.catalog)]
    scene.world.until("no catalog follows", lambda: scene.cluster.image.bucket.catalog != name, 10)
    until_mended(scene, 6)


@forked
def test_a_follower_mends_what_the_leader_has_offloaded():
    scene = uploaded(2, {}, local_retention_ms=20_000)
    leader, follower = scene.state.replicas
    scene.machines[follower].clock.skew_ms = -30_000
    scene.world.until("the leader keeps its records", lambda: scene.ranges() == [(0, 6, 6), (0, 0, 6)], 30)
    lose(scene, 2)
    verify(scene, leader)
    until_mended(scene, 6)


@forked
def test_followers_do_not_take_the_leadership_from_each_other_while_the_store_is_unavailable():
    scene = uploaded(3, {}, local_retention_ms=20_000)
    leader, *followers = scene.state.replicas
    for follower in followers:
        scene.machines[follower].clock.skew_ms = -30_000
    scene.world.until("the leader keeps its records", lambda: scene.ranges()[0] == (0, 6, 6), 30)
    lose(scene, 2)
    for follower in followers:
        scene.world.stores.faults.append(StoreFault(Trouble.AWAY, follower))
    epoch = scene.state.leader_epoch
    verify(scene, leader)
    scene.world.run_for(3)
    assert 1 <= scene.state.leader_epoch - epoch <= len(followers)
    scene.world.stores.faults.clear()
    until_mended(scene, 6)


@forked
def test_no_follower_takes_the_leadership_for_damage_without_records():
    scene = uploaded(3, ON_REQUEST)
    scene.set_store(Trouble.AWAY)
    epoch = scene.state.leader_epoch
    replica = scene.replicas[0]
    mended = BucketDamage(UUID(bytes=replica.key[0]), 0, 0, 0, "", AWAITS_RESTORE_POINT, leader_start=6)
    order(scene.cluster, UpdateDamage(scene.cluster.image.bucket.url, (), (mended,)))
    scene.world.run_for(1)
    assert scene.state.leader_epoch == epoch


@forked
def test_a_repair_of_a_tiered_log_may_take_several_rounds():
    member.UPLOAD_BUDGET = 1.0
    rounds.UPLOAD_BUDGET = 1.0
    scene = uploaded(1, {}, count=12)
    order(scene.cluster, setting(COPY_RATE, "2500"))
    lose(scene, 0)
    verify(scene, 1)
    scene.world.until("the repair takes one round", lambda: scene.remote.renewal, 10)
    assert scene.remote.end_offset == 12
    until_mended(scene, 12)


@forked
def test_a_finding_counts_on_its_broker_until_the_metadata_have_it():
    scene = uploaded(2, ON_REQUEST)
    leader, follower = scene.state.replicas
    scene.stop(*scene.cluster.site.controllers)
    lose(scene, 2)
    verify(scene, leader)
    assert "is missing" in str(status(scene.cluster, follower).problems)
    assert offloadable_end(scene.replicas[0]) == 2

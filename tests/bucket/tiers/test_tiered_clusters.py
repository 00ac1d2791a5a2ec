"""Tiered partitions on the shipped brokers, in virtual time."""

from functools import partial

import pytest

from chaos.bucket import cluster
from chaos.bucket.stores import Trouble
from chaos.mirrors.operators import call
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.private.backups import CREATE_BACKUP, CreateBackup
from logstore.changes import ChangeKind
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.storage import DirectoryNames
from logstore.manifest import MANIFEST
from replication.leader import LeaderRole
from replication.tiers.limits import uploaded_end
from tests.bucket.rounds.scripts import problems
from tests.bucket.tiers.scenes import TOPIC, Scene
from tests.chaos.children import in_a_child
from tests.chaos.watched_storage import WatchedStorage

pytestmark = pytest.mark.cluster
UNCLEAN = {"unclean_leader_election_enable": "true", "min_insync_replicas": 1}


def only_uploaded_records_leave_or_expire():
    """KAFKA-15272: an idle topic's last segment. KAFKA-17062: failed uploads. Aiven 820: the work resumes."""
    scene = Scene(retention_bytes=12_000)
    assert scene.positions() == [0, 0, -1, 0]
    scene.produce(range(5))
    scene.until_all_logs_have(start=0, local_start=5, end=5)
    scene.set_store(Trouble.LOSES_REPLIES)
    scene.produce(range(5, 10))
    scene.world.run_for(6)
    assert scene.positions() == [0, 5, 4, 5]
    scene.set_store(None)
    scene.until_all_logs_have(start=0, local_start=10, end=10)


def the_start_reaches_followers_and_the_catalog():
    """KAFKA-15352."""
    scene = Scene()
    scene.produce(range(80))
    scene.until_all_logs_have(start=0, local_start=80, end=80)
    scene.delete_records(3)
    assert set(scene.ranges()) == {(3, 80, 80)}
    scene.configure(retention_bytes=scene.remote.spans[-1].size)
    scene.until_all_logs_have(start=scene.remote.spans[-1].base_offset, local_start=80, end=80)
    scene.configure(retention_ms=1)
    scene.until_all_logs_have(start=80, local_start=80, end=80)
    scene.world.until("the catalog keeps records", lambda: not scene.remote.spans)
    assert scene.positions() == [80, 80, -1, 80]


def the_next_leader_learns_the_start_from_the_catalog():
    """KAFKA-15351."""
    scene = Scene(2, **UNCLEAN)
    scene.produce(range(8))
    scene.until_all_logs_have(start=0, local_start=8, end=8)
    leader, follower = scene.state.replicas
    scene.stop(follower)
    scene.until_in_sync(1)
    scene.delete_records(5)
    scene.world.until("the catalog keeps its start", lambda: scene.remote.start_offset == 5)
    scene.stop(leader)
    scene.machines[follower].start()
    scene.until_all_logs_have(start=5, local_start=8, end=8)


def a_flushed_head_expires_after_a_threads_sync():
    scene = Scene(2, flush_messages=1)
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    log = scene.replicas[0].log
    loop = scene.machines[scene.state.leader].process.loop
    starts = []
    wake_runner = log.changes._wake_runner

    def note_start_and_wake():
        loop.call_soon(lambda: starts.append(log.start_offset))
        wake_runner()

    log.changes.serve(note_start_and_wake)
    scene.configure(retention_ms=1)
    scene.until_all_logs_have(start=4, local_start=4, end=4)
    assert starts == [0]
    scene.world.until("the catalog keeps records", lambda: not scene.remote.spans)


def replaced_brokers_copy_the_tail_while_the_store_is_away():
    """KAFKA-19523: nobody has a catalog at the end."""
    scene = Scene(local_retention_ms=-2, flush_messages=1)
    first, second, third = scene.state.replicas
    scene.produce(range(7))
    scene.world.until("nothing is uploaded", lambda: uploaded_end(scene.replicas[0]) == 7)
    scene.set_store(Trouble.AWAY)
    for broker in (second, third, first):
        scene.replace(broker)
    assert set(scene.ranges()) == {(0, 7, 7)}
    assert scene.produce([6, 7]) == [6, 7]
    assert (scene.positions(), scene.epoch_end(0)) == ([0, 7, -1, -1], 7)
    scene.set_store(None)
    scene.world.until("the upload does not go on", lambda: scene.remote.end_offset == 8)
    assert scene.read(0) == list(range(8))


def flushed_logs_offload_and_skip_their_heads_without_a_sync_on_the_loop():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "Site", partial(cluster.Site, storage_class=WatchedStorage))
        scene = Scene(flush_messages=1)
    for machine in scene.machines.values():
        machine.storage.on_loop = ()
    scene.produce(range(7))
    scene.until_all_logs_have(start=0, local_start=7, end=7)
    away = scene.state.replicas[1]
    scene.stop(away)
    scene.until_in_sync(2)
    scene.produce(range(7, 14))
    scene.until_all_logs_have(start=0, local_start=14, end=14)
    assert [
        sync for broker_id in scene.cluster.brokers for sync in scene.machines[broker_id].storage.on_loop
    ] == []
    machine = scene.machines[away]
    machine.start()
    scene.until_in_sync()
    assert set(scene.ranges()) == {(0, 14, 14)}
    assert [sync for sync in machine.storage.on_loop if f"/{TOPIC}-0" in sync] == []
    for broker_id in scene.cluster.brokers:
        scene.machines[broker_id].crash(power_lost=True)
        scene.machines[broker_id].start()
    scene.until_in_sync()
    assert (set(scene.ranges()), scene.read(0)) == ({(0, 14, 14)}, list(range(14)))


def hold_syncs(scene, replica):
    """Queue a sync that blocks a log's appends. Returns the list whose emptying ends that sync."""
    held = [True]
    names = DirectoryNames(scene.machines[replica.local_id].storage, replica.log.directory)
    change = (names for _ in iter(lambda: bool(held), False))
    scene.machines[replica.local_id].process.loop.call_soon(
        replica.log.changes.submit, change, ChangeKind.BARRIER
    )
    return held


def a_candidate_with_a_queued_sync_leads_with_the_catalogs_start():
    scene = Scene(2, flush_messages=1, local_retention_ms=-2, **UNCLEAN)
    scene.produce(range(8))
    scene.world.until("nothing is uploaded", lambda: uploaded_end(scene.replicas[0]) == 8)
    leader, follower = scene.state.replicas
    scene.stop(follower)
    scene.until_in_sync(1)
    scene.delete_records(5)
    scene.world.until("the catalog keeps its start", lambda: scene.remote.start_offset == 5)
    scene.stop(leader)
    scene.set_store(Trouble.AWAY)
    scene.machines[follower].start()
    scene.world.until("nobody is elected", lambda: scene.state.leader == follower and scene.replicas)
    (replica,) = scene.replicas
    held = hold_syncs(scene, replica)
    scene.set_store(None)
    scene.world.run_for(4)
    held.clear()
    while not isinstance(replica.role, LeaderRole):
        scene.world.run_for(0.001)
    assert replica.log.start_offset == 5


def a_clean_election_that_waits_for_a_sync_does_not_wait_for_the_store():
    scene = Scene(min_insync_replicas=1)
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    first, second, third = scene.state.replicas
    replica = next(replica for replica in scene.replicas if replica.local_id == second)
    scene.set_store(Trouble.AWAY)
    held = hold_syncs(scene, replica)
    scene.stop(first)
    scene.world.until("no failover", lambda: scene.state.leader == second)
    scene.stop(third)
    scene.world.until("the ISR does not shrink", lambda: len(scene.state.isr) == 1)
    scene.world.run_for(0.1)
    held.clear()
    scene.world.run_for(1)
    assert isinstance(replica.role, LeaderRole)


def lost_files_and_an_absent_store_do_not_move_the_start():
    scene = Scene(1)
    scene.produce(range(6))
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    scene.delete_records(1)
    scene.world.until("the catalog keeps its start", lambda: scene.remote.start_offset == 1)
    machine = scene.machines[1]
    directory = scene.replicas[0].log.directory
    scene.set_store(Trouble.AWAY)
    machine.crash(power_lost=True)
    for name in (MANIFEST, LEADER_EPOCHS):
        machine.storage.remove(f"{directory}/{name}")
    machine.start()
    scene.until_in_sync()
    assert scene.produce([5, 6]) == [5, 6]
    assert scene.positions()[0] <= 1
    scene.set_store(None)
    scene.until_all_logs_have(start=1, local_start=7, end=7)
    assert scene.remote.epochs[0] == (0, 1)


def diverged():
    """The first broker has offloaded ten records and is down. The second leads with four, uncompared."""
    scene = Scene(2, **UNCLEAN)
    first, second = scene.state.replicas
    scene.produce(range(4))
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    scene.stop(second)
    scene.until_in_sync(1)
    scene.produce(range(4, 10))
    scene.until_all_logs_have(start=0, local_start=10, end=10)
    scene.stop(first)
    scene.set_store(Trouble.AWAY)
    scene.machines[second].start()
    scene.until_in_sync(1)
    scene.set_store(None)
    return scene, first, second


def an_unclean_leader_truncates_the_bucket_and_its_follower():
    """KAFKA-15241."""
    scene, first, _ = diverged()
    scene.set_store(Trouble.AWAY)
    scene.produce(range(4, 6))
    scene.machines[first].start()
    scene.until_in_sync()
    scene.world.run_for(3)
    assert set(scene.ranges()) == {(0, 4, 6)}
    scene.set_store(None)
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    assert (scene.remote.end_offset, scene.remote.epochs[-1].start_offset) == (6, 4)


def a_second_unclean_leader_goes_on_behind_its_lost_records():
    scene, first, second = diverged()
    scene.produce(range(4, 6))
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    scene.stop(second)
    scene.set_store(Trouble.AWAY)
    scene.machines[first].start()
    scene.until_in_sync(1)
    scene.set_store(None)
    scene.machines[second].start()
    scene.produce(range(10, 12))
    scene.until_in_sync()
    scene.until_all_logs_have(start=0, local_start=12, end=12)
    assert scene.read(0) == [0, 1, 2, 3, 10, 11]


def tiering_is_switched_on_stopped_and_switched_off():
    scene = Scene(remote_storage_enable="false")
    scene.produce(range(4))
    scene.world.run_for(3)
    assert scene.positions() == [0, 0, -1, -1]
    scene.configure(remote_storage_enable="true")
    scene.until_all_logs_have(start=0, local_start=4, end=4)
    scene.configure(remote_log_copy_disable="true", local_retention_ms=-2)
    scene.produce(range(4, 9))
    scene.world.until("nothing is uploaded", lambda: uploaded_end(scene.replicas[0]) == 9)
    scene.replace(scene.state.replicas[1])
    assert set(scene.ranges()) == {(0, 4, 9)}
    scene.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    scene.until_all_logs_have(start=4, local_start=4, end=9)
    scene.world.until("the catalog keeps its start", lambda: scene.remote.start_offset == 4)


def a_topic_outgrows_its_disk_without_a_refused_write():
    settings = {"log.dir.reserve.bytes": "500000", "log.retention.check.interval.ms": "300000"}
    scene = Scene(1, settings, local_retention_ms=-2, internal_segment_bytes=1 << 30, segment_ms=1 << 30)
    scene.stop(1)
    scene.machines[1].storage.capacity = 3_000_000
    scene.machines[1].start()
    scene.until_in_sync()
    for sequence in range(70):
        scene.produce([sequence], value=bytes(100_000))
        scene.world.run_for(0.4)
    ((start, local_start, end),) = scene.ranges()
    assert (start, end) == (0, 70)
    assert local_start > 40
    assert scene.read(0) == list(range(70))


def a_failed_read_of_a_lost_object_is_damage_on_each_broker():
    scene = Scene(2)
    scene.produce(range(2))
    scene.until_all_logs_have(start=0, local_start=2, end=2)
    lost = scene.remote.spans[0].content.object_name
    del scene.cluster.store.objects[lost]
    wanted = [FetchPartition(TOPIC, 0, -1, 0, -1, -1, 1 << 20)]
    (response,) = scene.ask(ApiKey.FETCH, FetchRequest(-1, 500, 1, 1 << 20, 1, 0, -1, wanted, [], ""))
    assert response.results[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
    scene.world.until("the read leaves no finding", lambda: scene.cluster.image.bucket.damage)

    async def create(client):
        await client.metadata([])
        return [
            await call(CREATE_BACKUP, CreateBackup(), client, broker_id) for broker_id in scene.state.replicas
        ]

    for created in scene.cluster.do(create):
        assert created.restore_point is None
        assert lost in str(created.problems)
    assert lost in problems(scene.cluster)


def an_empty_policy_offloads_and_expires_nothing():
    scene = Scene(1, cleanup_policy="", retention_ms=1)
    scene.produce(range(3))
    scene.until_all_logs_have(start=0, local_start=3, end=3)
    scene.world.run_for(3)
    assert scene.read(0) == [0, 1, 2]


@pytest.mark.parametrize(
    "story",
    [
        a_failed_read_of_a_lost_object_is_damage_on_each_broker,
        an_empty_policy_offloads_and_expires_nothing,
        only_uploaded_records_leave_or_expire,
        the_start_reaches_followers_and_the_catalog,
        the_next_leader_learns_the_start_from_the_catalog,
        a_flushed_head_expires_after_a_threads_sync,
        replaced_brokers_copy_the_tail_while_the_store_is_away,
        flushed_logs_offload_and_skip_their_heads_without_a_sync_on_the_loop,
        a_candidate_with_a_queued_sync_leads_with_the_catalogs_start,
        a_clean_election_that_waits_for_a_sync_does_not_wait_for_the_store,
        lost_files_and_an_absent_store_do_not_move_the_start,
        an_unclean_leader_truncates_the_bucket_and_its_follower,
        a_second_unclean_leader_goes_on_behind_its_lost_records,
        tiering_is_switched_on_stopped_and_switched_off,
        a_topic_outgrows_its_disk_without_a_refused_write,
    ],
)
def test_story(story):
    in_a_child(story)

"""No election drops records of a tiered partition that the bucket has."""

import pytest

from chaos.bucket.stores import Trouble
from chaos.cluster.checks.committed_metadata import CommittedMetadata
from replication.follower import OfflineRole
from tests.bucket.tiers.scenes import Scene
from tests.bucket.tiers.test_tiered_clusters import UNCLEAN, diverged
from tests.chaos.children import in_a_child

pytestmark = pytest.mark.cluster


def offloaded(brokers, count, **configs):
    scene = Scene(brokers, **configs)
    scene.produce(range(count))
    scene.until_all_logs_have(start=0, local_start=count, end=count)
    return scene


def goes_on(scene, end):
    """The producer's retry is recognised, and all records are readable after the next upload."""
    assert scene.produce([end - 1, end]) == [end - 1, end]
    scene.until_all_logs_have(start=0, local_start=end + 1, end=end + 1)
    assert scene.read(0) == list(range(end + 1))


def waiting_without_disks(brokers):
    scene = offloaded(brokers, 5)
    scene.set_store(Trouble.AWAY)
    scene.stop(*scene.cluster.brokers)
    for broker in scene.cluster.brokers:
        scene.machines[broker].replace_disk()
        scene.machines[broker].start()
    scene.accept_loss()
    scene.world.run_for(20)
    assert scene.state.has_leader
    assert isinstance(scene.replicas[0].role, OfflineRole)
    return scene


def all_disks_are_lost_while_the_store_is_away():
    scene = waiting_without_disks(2)
    scene.set_store(None)
    scene.until_in_sync()
    goes_on(scene, 5)


def the_end_of_tiering_ends_the_wait():
    scene = waiting_without_disks(1)
    scene.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    scene.until_in_sync()
    assert scene.produce([0]) == [0]


def offsets_go_on_behind_expired_records():
    scene = offloaded(1, 3)
    scene.delete_records(3)
    scene.world.until("the catalog keeps its start", lambda: scene.remote.start_offset == 3)
    scene.replace(1)
    assert scene.produce([3]) == [3]


def stale_replicas_lead_in_turn():
    scene = offloaded(2, 2, **UNCLEAN)
    leader, stale = scene.state.replicas
    scene.stop(stale)
    for end in range(2, 5):
        scene.until_in_sync(1)
        goes_on(scene, end)
        scene.stop(leader)
        scene.machines[stale].start()
        leader, stale = stale, leader


def a_longer_log_of_an_earlier_epoch_gives_way():
    scene, first, second = diverged()
    scene.produce(range(4, 6))
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    scene.stop(second)
    scene.machines[first].start()
    scene.until_in_sync(1)
    goes_on(scene, 6)


def all_machines_go_back_to_old_images():
    scene = offloaded(1, 2)
    images = {machine: machine.storage.contents() for machine in scene.machines.values()}
    for end in (2, 3):
        scene.replace(1)
        goes_on(scene, end)
    scene.stop(*scene.machines)
    scene.cluster._metadata = CommittedMetadata(scene.world.simulator.checks, lambda *_: None)
    for machine, image in images.items():
        machine.storage.put_back(image)
    scene.cluster.start()
    scene.until_in_sync()
    goes_on(scene, 4)


@pytest.mark.parametrize(
    "story",
    [
        all_disks_are_lost_while_the_store_is_away,
        the_end_of_tiering_ends_the_wait,
        offsets_go_on_behind_expired_records,
        stale_replicas_lead_in_turn,
        a_longer_log_of_an_earlier_epoch_gives_way,
        all_machines_go_back_to_old_images,
    ],
)
def test_story(story):
    in_a_child(story)

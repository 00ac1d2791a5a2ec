"""A replica that refuses reads does not lead while another replica can serve them."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.cluster.checks.convergence import refusal_of
from kraft.server.broker.disks.log_cleaner import LogCleaner
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from replication.leader import LeaderRole
from tests.bucket.restore.scripts import create
from tests.bucket.rounds.scripts import forked, order, restart
from tests.bucket.upkeep.test_erasure_on_disks import CLEANER, SECRET, SETTINGS
from tests.bucket.upkeep.test_forgetting import alter, write

pytestmark = pytest.mark.cluster

TOPIC = "people"


class Scene:
    """Three brokers, and a topic that was compacted. The cleaners of the brokers in `busy` do nothing."""

    def __init__(self, factor: int, min_isr: int, busy: tuple[int, ...] = ()) -> None:
        """`busy` has positions among the partition's replicas."""
        self.busy: set[int] = {1, 2, 3}
        is_wanted = LogCleaner._is_wanted
        LogCleaner._is_wanted = lambda it, log: log.local_id not in self.busy and is_wanted(it, log)
        cluster = scripted_cluster(SETTINGS | CLEANER, brokers=3)
        self.cluster = cluster
        configs = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100", "retention.ms": "-1"}
        create(cluster, TOPIC, factor=factor, configs=configs | {"min.insync.replicas": str(min_isr)})
        write(cluster, TOPIC, (b"person", SECRET), (b"person", None))
        self.first = self.partition.replicas
        self.busy -= {each for position, each in enumerate(self.first) if position not in busy}
        cleaning = [each for each in self.first if each not in self.busy]
        self.until("no cleaning", lambda: all(self.on(each).log.compaction.cleaned_to for each in cleaning))
        alter(cluster, TOPIC, {"cleanup.policy": "delete"})
        self.until("no record of the cleaning", lambda: cluster.image.last_cleanings)
        cluster.world.run_for(3.0)

    @property
    def partition(self):
        return self.cluster.image.topics.partition(TOPIC, 0)

    def on(self, broker_id: int):
        return self.cluster.broker(broker_id).replicas.get(TOPIC, 0)

    def until(self, complaint: str, holds) -> None:
        self.cluster.world.until(complaint, holds)

    def move_to(self, *brokers: int) -> None:
        order(self.cluster, AlterPartitionReassignments((Reassignment(TOPIC, 0, brokers),)))

    def check_leader_serves(self) -> None:
        leader = self.on(self.partition.leader)
        assert isinstance(leader.role, LeaderRole)
        data = leader.read(0, 10_000).records.bytes()
        assert data
        assert SECRET not in data


@forked
def test_a_new_replica_of_a_formerly_compacted_topic_serves_at_once_and_after_a_restart():
    scene = Scene(factor=1, min_isr=1)
    target = min(scene.busy)
    scene.move_to(target)
    scene.until("no move", lambda: scene.partition.replicas == (target,))
    scene.cluster.world.run_for(1.0)
    scene.check_leader_serves()
    restart(scene.cluster, target)
    scene.cluster.world.run_for(3.0)
    scene.check_leader_serves()


@forked
def test_an_uncleaned_follower_is_out_of_the_isr_until_it_has_cleaned():
    scene = Scene(factor=3, min_isr=2, busy=(1,))
    leader, uncleaned, other = scene.first
    assert set(scene.partition.isr) == {leader, other}
    scene.busy.clear()
    scene.until("the follower does not return", lambda: uncleaned in scene.partition.isr)
    scene.until("the follower does not serve", lambda: refusal_of(scene.on(uncleaned)) is None)


@forked
def test_an_uncleaned_leader_hands_over_and_writes_keep_their_replicas():
    scene = Scene(factor=3, min_isr=2, busy=(0, 1))
    _, uncleaned, clean = scene.first  # a preferred election would choose the first
    assert (scene.partition.leader, set(scene.partition.isr)) == (clean, {clean, uncleaned})
    scene.check_leader_serves()
    write(scene.cluster, TOPIC, (b"other", b"value"))
    epoch = scene.partition.partition_epoch
    scene.cluster.world.run_for(10.0)
    assert scene.partition.partition_epoch == epoch


@forked
def test_the_only_successor_stays_in_the_isr_although_it_is_uncleaned():
    scene = Scene(factor=2, min_isr=1, busy=(1,))
    assert len(scene.partition.isr) == 2

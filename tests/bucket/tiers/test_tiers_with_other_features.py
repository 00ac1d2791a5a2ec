"""Tiered topics as mirrors, as queues, and between log directories."""

from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from chaos.bucket.cluster import scripted_cluster
from chaos.cluster.machines.failing_disks import DISKS
from chaos.cluster.machines.nodes import KAFKA_PORT, host
from chaos.mirrors.operators import MIRROR, SETTINGS, call
from kafkawire.apis import ApiKey
from kafkawire.private import mirrors
from kafkawire.private.mirrors import MirrorSource, MirrorTopics, PutMirror, TopicTruncation
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from replication.holds import RetentionHold
from replication.tiers.best_copy import is_ahead
from replication.tiers.limits import uploaded_end
from replication.topic_holds import configure_replica
from tests.bucket.tiers.scenes import CONFIGS, TOPIC, Scene
from tests.chaos.children import in_a_child
from tests.served_logs import serve, when_ready

pytestmark = pytest.mark.cluster


class Copy(Scene):
    def __init__(self, source):
        self.cluster = scripted_cluster({"default.replication.factor": "1"}, brokers=1, world=source.world)
        self.world = source.world
        self.machines = source.machines | self.cluster.machines
        self.call(mirrors.PUT_MIRROR, PutMirror(MIRROR, SETTINGS, MirrorSource(f"{host(1)}:{KAFKA_PORT}")))
        self.world.until("the topic is not copied", lambda: TOPIC in self.cluster.image.topics)
        self.until_in_sync()
        self.configure(**CONFIGS)

    def call(self, kind, argument):
        return self.cluster.do(partial(call, kind, argument))

    def until_uploaded(self, end):
        self.world.until("the copy lags", lambda: uploaded_end(self.replicas[0]) == end)
        self.world.until("nothing is offloaded", lambda: self.replicas[0].log.has_remote_head)
        assert self.read(0) == list(range(end))


def mirror_story():
    source = Scene(1)
    source.produce(range(6))
    source.until_all_logs_have(start=0, local_start=6, end=6)
    copy = Copy(source)
    copy.until_uploaded(6)
    copy.replace(11)
    assert copy.ranges() == [(0, 6, 6)]
    source.produce([6])
    copy.until_uploaded(7)
    copy.call(mirrors.TRUNCATE_MIRROR_TOPIC, TopicTruncation(MIRROR, TOPIC, {0: 2}))
    source.produce([7])
    copy.until_uploaded(8)
    copy.replace(11)
    copy.call(mirrors.STOP_MIRROR_TOPICS, MirrorTopics(MIRROR, None))
    copy.world.until("the topic is not promoted", lambda: copy.replicas[0].settings.mirrored is None)
    assert copy.produce([8]) == [8]  # the source's producer goes on with its sequence


def test_a_tiered_mirror_of_a_tiered_source_loses_its_disk_is_truncated_and_promoted():
    in_a_child(mirror_story)


def held_story():
    scene = Scene(1, retention_ms=1)
    scene.replicas[0].holds.place(RetentionHold("dead letters", 2))
    scene.produce(range(6))
    scene.until_all_logs_have(start=2, local_start=6, end=6)


def test_a_waiting_dead_letter_keeps_records_in_the_bucket_and_not_on_the_disk():
    in_a_child(held_story)


def truncation_story():
    source = Scene(1)
    source.produce(range(6))
    copy = Copy(source)
    copy.until_uploaded(6)
    source.stop(1)
    replica = copy.replicas[0]
    log = serve(replica.log)
    when_ready(log, lambda: log.truncate_to(5))
    assert is_ahead(copy.remote, replica)
    mirrored = replace(replica.settings.mirrored, cuts={0: 5}, cut_epoch=replica.leader_epoch + 1)
    configure_replica(replica, replace(replica.settings, mirrored=mirrored))
    assert not is_ahead(copy.remote, replica)


def test_the_bucket_does_not_undo_the_truncation_of_a_mirror():
    in_a_child(truncation_story)


def moved_story():
    scene = Scene(1)
    scene.machines[1].log_dirs = DISKS
    scene.replace(1)
    scene.produce(range(6))
    scene.until_all_logs_have(start=0, local_start=6, end=6)
    scene.delete_records(1)
    log = scene.replicas[0].log
    kind = AlterReplicaLogDirsRequest.AlterReplicaLogDir
    (target,) = (disk for disk in DISKS if not log.directory.startswith(disk))
    move = kind(str(Path(target).absolute()), [kind.AlterReplicaLogDirTopic(TOPIC, [0])])
    scene.ask(ApiKey.ALTER_REPLICA_LOG_DIRS, AlterReplicaLogDirsRequest([move]))
    scene.world.until("the log does not move", lambda: log.directory.startswith(target))
    scene.machines[1].crash(power_lost=True)
    scene.machines[1].start()
    scene.until_in_sync()
    assert scene.ranges() == [(1, 6, 6)]
    assert scene.produce([5, 6]) == [5, 6]
    assert scene.read(1) == list(range(1, 7))


def test_a_move_between_directories_keeps_both_starts_and_the_producers():
    in_a_child(moved_story)

"""Deleted records leave the disks of all replicas in a bounded time, or the status reports the delay."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from kafkawire.records import headers, records
from tests.bucket.restore.scripts import ask, create
from tests.bucket.rounds.scripts import forked, problems, restart
from tests.bucket.upkeep.test_forgetting import alter, delete_first_record, write
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

SECRET = b"the secret address"
SETTINGS = {"backup.interval.ms": "2000", "log.segment.delete.delay.ms": "0"}
SEGMENT_SECONDS = 30
CHECKS_SECONDS = 8
"""Two checks of the eraser, and the removal of the old file."""
UNTIL_OVERDUE = 70


def logs(cluster):
    brokers = [cluster.machines[broker_id].process.broker for broker_id in cluster.brokers]
    return [
        replica.log for broker in brokers for replica in broker._base.replicas if replica.topic == "people"
    ]


def files_with_secret(cluster):
    disks = [cluster.machines[broker_id].disk.storage for broker_id in cluster.brokers]
    return [path for disk in disks for path, file in disk._files.items() if SECRET in file.content]


@forked
def test_neither_a_restart_nor_a_setting_nor_later_records_postpone_an_erasure():
    cluster = scripted_cluster(SETTINGS)
    create(cluster, "people", factor=3, configs={"segment.ms": f"{SEGMENT_SECONDS}000", "retention.ms": "-1"})
    write(cluster, "people", (None, SECRET), (None, b"a neighbour"))
    delete_first_record(cluster)
    deadline = cluster.world.simulator.now + SEGMENT_SECONDS + CHECKS_SECONDS
    cluster.world.run_for(12.0)
    alter(cluster, "people", {"segment.ms": "604800000"})
    write(cluster, "people", (None, b"a later record"))
    assert len(files_with_secret(cluster)) == 3
    restart(cluster, *cluster.brokers)
    cluster.world.run_for(deadline - cluster.world.simulator.now)
    assert not files_with_secret(cluster)
    assert ask(cluster, Side.values, "people", offset=1) == {1: b"a neighbour", 2: b"a later record"}


@forked
def test_the_status_shows_overdue_erasures_until_they_are_done():
    cluster = scripted_cluster(SETTINGS | {"log.cleaner.enable": "false"}, brokers=1)
    create(cluster, "people", configs={"segment.ms": "1000"})
    create(cluster, "profiles", configs={"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
    write(cluster, "profiles", (b"person", b"a value"), (b"person", None))
    write(cluster, "people", (None, SECRET), (None, b"a neighbour"))
    (log,) = logs(cluster)
    log.is_moving = True
    delete_first_record(cluster)
    cluster.world.run_for(UNTIL_OVERDUE)
    assert "overdue in 1 partition: the erasure is waiting" in problems(cluster)
    assert "overdue in 1 partition: compaction has not kept up" in problems(cluster)
    log.is_moving = False
    cluster.world.run_for(CHECKS_SECONDS)
    assert "the erasure is waiting" not in problems(cluster)
    assert not files_with_secret(cluster)


@forked
def test_a_power_loss_of_all_replicas_does_not_undo_an_acknowledged_deletion():
    cluster = scripted_cluster(SETTINGS | {"log.flush.offset.checkpoint.interval.ms": "600000"})
    create(cluster, "people", factor=3, configs={"flush.messages": "2"})
    write(cluster, "people", (None, SECRET), (None, b"a neighbour"))
    cluster.world.run_for(1.0)
    delete_first_record(cluster)
    for broker_id in cluster.brokers:
        cluster.machines[broker_id].crash(power_lost=True)
    for broker_id in cluster.brokers:
        cluster.machines[broker_id].start()
    cluster.world.until("the cluster does not come up", cluster.serves)
    assert [(log.start_offset, log.end_offset) for log in logs(cluster)] == [(1, 2)] * 3


@pytest.mark.parametrize("tiered", ["false", "true"])
@forked
def test_a_replica_that_missed_the_last_cleaning_repeats_it_and_keeps_all_later_records(tiered):
    cluster = scripted_cluster(SETTINGS | {"log.cleaner.enable": "true", "log.cleaner.backoff.ms": "500"})
    create(cluster, "people", factor=3, configs={"cleanup.policy": "compact", "retention.ms": "-1"})
    write(cluster, "people", (b"person", SECRET), (b"other", b"first"), (b"person", None))
    absent = cluster.machines[cluster.image.topics.partition("people", 0).replicas[-1]]
    absent.crash(power_lost=False)
    cluster.world.run_for(10.0)
    alter(cluster, "people", {"max.compaction.lag.ms": "100"})
    cluster.world.until("no cleaning", lambda: len(files_with_secret(cluster)) == 1)
    alter(cluster, "people", {"cleanup.policy": "delete", "remote.storage.enable": tiered})
    cluster.world.run_for(1.0)
    write(cluster, "people", (b"other", b"second"), (None, b"no key"), (b"other", b"third"))
    absent.start()
    cluster.world.run_for(20.0)
    assert not files_with_secret(cluster)
    assert [stored_offsets(log) for log in logs(cluster)] == [[1, 2, 3, 4, 5]] * 3


def stored_offsets(log):
    data = b"".join(segment.file.read_at(0, segment.size) for segment in log._content.segments.all)
    return [record.offset for position, _ in headers(data) for record in records(data, position)]

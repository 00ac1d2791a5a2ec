"""Deleted records leave the disks of all replicas in a bounded time, or the status reports the delay."""

import pytest

from chaos.bucket.cluster import scripted_cluster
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

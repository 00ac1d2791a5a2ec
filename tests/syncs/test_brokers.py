"""A running broker loses power, and with it everything that is not synced."""

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.cluster import scenarios
from chaos.cluster.clients.workers import TaskWriter, Worker
from chaos.cluster.machines.nodes import LOG_DIR
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.simulation.batches import stored_batches
from chaos.simulation.planting import replaced
from kraft.server.broker.disks import log_syncs
from kraft.server.broker.disks.closed_logs import read_closed_logs
from kraft.server.broker.disks.partition_metadata import PARTITION_METADATA
from logstore.checkpoints import RECOVERY_POINTS, clean_shutdown_epoch, read_offsets
from tests.bucket.restore.scripts import await_logs, back_up, create, restored
from tests.bucket.rounds.scripts import forked
from tests.bucket.upkeep.test_erasure_on_disks import logs
from tests.bucket.upkeep.test_forgetting import delete_first_record, write
from tests.power_losses import take_luck

pytestmark = pytest.mark.cluster

ROUND = "log.flush.offset.checkpoint.interval.ms"
NO_ROUND = {ROUND: "600000", "backup.interval.ms": "600000"}


def with_two_records(settings, configs=None):
    cluster = scripted_cluster(settings, brokers=1)
    create(cluster, "people", configs={"segment.ms": "600000", **(configs or {})})
    write(cluster, "people", (None, b"first"), (None, b"second"))
    return cluster


def lose_power(cluster):
    """Returns the disk of the only broker."""
    machine = cluster.machines[cluster.brokers[0]]
    take_luck(machine.storage)
    machine.crash(power_lost=True)
    return machine.storage


def offsets_after_start(cluster):
    cluster.machines[cluster.brokers[0]].start()
    cluster.world.until("the cluster does not come up", cluster.serves)
    (log,) = logs(cluster)
    return log.start_offset, log.end_offset


@forked
def test_acknowledged_records_of_a_flushed_topic():
    cluster = with_two_records(NO_ROUND, {"flush.messages": "1"})
    assert lose_power(cluster).read_text(f"{LOG_DIR}/people-0/{PARTITION_METADATA}")
    assert offsets_after_start(cluster) == (0, 2)


@forked
def test_a_topic_that_is_flushed_behind_its_acknowledgements():
    cluster = with_two_records(NO_ROUND, {"flush.messages": "2", "segment.ms": "1000"})
    cluster.world.run_for(2.0)
    write(cluster, "people", (None, b"in a"), (None, b"new segment"))
    cluster.world.run_for(0.5)
    lose_power(cluster)
    assert offsets_after_start(cluster) == (0, 4)


@forked
def test_the_periodic_round():
    cluster = with_two_records(NO_ROUND | {ROUND: "1000"})
    cluster.world.run_for(2.5)
    assert (read_offsets(lose_power(cluster), LOG_DIR, RECOVERY_POINTS) or {}).get(("people", 0)) == 2
    assert offsets_after_start(cluster) == (0, 2)


@pytest.mark.parametrize("logs_for_volume_sync", [1, 1000])
@forked
def test_a_clean_stop(logs_for_volume_sync):
    cluster = with_two_records(NO_ROUND)
    left = []
    with replaced([(log_syncs, "LOGS_FOR_VOLUME_SYNC", logs_for_volume_sync)]):
        cluster.machines[cluster.brokers[0]].process.leave(lambda: left.append(True))
        cluster.world.until("the broker does not stop", lambda: left)
    storage = lose_power(cluster)
    assert "people-0" in read_closed_logs(storage, LOG_DIR, clean_shutdown_epoch(storage, LOG_DIR))
    assert offsets_after_start(cluster) == (0, 2)


@forked
def test_the_records_behind_an_acknowledged_deletion():
    cluster = with_two_records(NO_ROUND)
    delete_first_record(cluster)
    lose_power(cluster)
    assert offsets_after_start(cluster) == (1, 2)


@forked
def test_a_restored_log():
    old = with_two_records({})
    back_up(old)
    cluster = restored(old, settings=NO_ROUND)
    await_logs(cluster)
    cluster.world.until("the log is not opened", lambda: logs(cluster))
    lose_power(cluster)
    assert offsets_after_start(cluster) == (0, 2)


@forked
def test_the_snapshots_that_replace_the_pruned_state_of_a_queue():
    history = ClusterHistory(Plan(0, scenario=scenarios.QUEUES))
    for machine in history._machines.values():
        machine.start()
    history._await("the cluster does not come up", 30.0, history._serves)
    history._create_queue()
    TaskWriter(history._context, 0).start()
    Worker(history._context, 1).start()

    def pruning():
        return [
            (machine, replica.log)
            for machine in history._machines.values()
            if machine.process.broker is not None
            for replica in machine.process.broker._base.replicas
            if replica.topic == "__share_group_state" and replica.log.requested_start
        ]

    history._await("no state is pruned", 30.0, pruning)
    (machine, log), *_ = pruning()
    take_luck(machine.storage)
    machine.crash(power_lost=True)
    kept = [each.base_offset for each in stored_batches(machine.storage, log.directory)]
    assert log.requested_start in kept

"""Deleted records leave the disks of all replicas in a bounded time, or the status reports the delay."""

import contextlib
import logging.handlers
from functools import partial
from uuid import UUID

import pytest

from chaos.bucket.cluster import scripted_cluster
from chaos.cluster.machines.nodes import LOG_DIR
from kafkawire.errors import KafkaError
from kafkawire.records import build_batch, headers, records, stamp
from kraft.server.broker.disks import stray_expiry
from logstore.disk.files import write_whole
from metadata.controller.commands.all_commands import DeleteTopics, RecordCleanings
from metadata.records import LastCleaningRecord
from tests.bucket.restore.scripts import ask, create
from tests.bucket.rounds.scripts import forked, order, problems, restart
from tests.bucket.upkeep.test_forgetting import alter, delete_first_record, write
from tests.mirrors.sides import Side

pytestmark = pytest.mark.cluster

SECRET = b"the secret address"
SETTINGS = {"backup.interval.ms": "2000", "log.segment.delete.delay.ms": "0"}
CLEANER = {"log.cleaner.enable": "true", "log.cleaner.backoff.ms": "500"}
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
    cluster = scripted_cluster(SETTINGS | CLEANER)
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


@forked
def test_a_replica_that_leads_alone_before_it_has_repeated_the_last_cleaning_serves_no_erased_value():
    cluster = scripted_cluster(SETTINGS | CLEANER, brokers=2)
    configs = {
        "cleanup.policy": "compact",
        "unclean.leader.election.enable": "true",
        "min.insync.replicas": "1",
    }
    create(cluster, "people", factor=2, configs=configs)
    write(cluster, "people", (b"person", SECRET), (b"person", None))
    cleaned, absent = cluster.image.topics.partition("people", 0).replicas
    cluster.machines[absent].crash(power_lost=False)
    cluster.world.run_for(10.0)
    alter(cluster, "people", {"max.compaction.lag.ms": "100"})
    cluster.world.until("no cleaning", lambda: len(files_with_secret(cluster)) == 1)
    alter(cluster, "people", {"cleanup.policy": "delete"})
    cluster.world.run_for(0.5)
    cluster.machines[cleaned].crash(power_lost=False)
    cluster.machines[absent].start()

    def serves():
        with contextlib.suppress(KafkaError):
            broker = cluster.broker(absent)
            data = broker._base.replicas.find("people", 0).read(0, 10_000).records.bytes() if broker else b""
            assert SECRET not in data
            return bool(data)

    cluster.world.until("the new leader does not serve", serves)
    cluster.world.until("the value stays", lambda: not files_with_secret(cluster))


@forked
def test_brokers_warn_when_compaction_ends_and_while_a_missed_cleaning_stops_consumers():
    settings = {"log.cleaner.enable": "false", "log.retention.check.interval.ms": "1000"}
    cluster = scripted_cluster(SETTINGS | settings, brokers=1)
    logger = logging.getLogger("kraft")
    logger.setLevel(logging.WARNING)
    logger.addHandler(handler := logging.handlers.BufferingHandler(1000))
    create(cluster, "people", factor=1, configs={"cleanup.policy": "compact", "retention.ms": "-1"})
    write(cluster, "people", (b"person", SECRET), (b"person", None))
    alter(cluster, "people", {"cleanup.policy": "delete"})
    topic_id = cluster.image.topics.by_name["people"].topic_id
    (log,) = logs(cluster)
    order(cluster, RecordCleanings((LastCleaningRecord(topic_id, 0, 2, log.epoch_at(1)),)))
    cluster.world.run_for(3.0)
    events = [entry.getMessage() for entry in handler.buffer]
    assert events.count("log.compaction_ended") == 1
    assert events.count("log.cleaning_missed") > 1


def add_stray(cluster, broker_id, topic_id, data, suffix):
    storage = cluster.machines[broker_id].disk.storage
    directory = f"{LOG_DIR}/people-0.{topic_id.hex}{suffix}"
    storage.make_directory(directory)
    write_whole(storage, f"{directory}/{0:020}.log", data)
    return partial(storage.exists, directory)


@pytest.mark.parametrize("broker_id", [1, 2])
@forked
def test_a_stray_log_follows_an_erasure_unless_it_may_be_the_only_copy_of_other_records(broker_id):
    vars(stray_expiry)["CHECK_INTERVAL"] = 1
    cluster = scripted_cluster(SETTINGS, brokers=2)
    create(cluster, "people", configs={"segment.ms": "2000", "retention.ms": "-1"})
    write(cluster, "people", (None, SECRET), (None, b"a neighbour"))
    topic_id = cluster.image.topics.by_name["people"].topic_id
    log = logs(cluster)[0]
    same = log.read(0, 10_000, up_to=2).bytes()
    short, other = (bytearray(build_batch([(0, None, b"lost")] * count)) for count in (1, 2))
    for batch in (short, other):
        stamp(batch, 0, 0, log.epoch_at(0))
    strays = {
        "same records": add_stray(cluster, broker_id, topic_id, same, ".old-stray"),
        "deleted offsets": add_stray(cluster, broker_id, topic_id, short, ".cut-stray"),
        "other records": add_stray(cluster, broker_id, topic_id, other, ".1.cut-stray"),
        "damaged": add_stray(cluster, broker_id, topic_id, short + other[:-1], ".2.cut-stray"),
        "unknown topic": add_stray(cluster, broker_id, UUID(int=7), same, "-stray"),
    }

    def left():
        cluster.world.run_for(4.0)
        return [name for name, exists in strays.items() if exists()]

    assert left() == list(strays)
    delete_first_record(cluster)
    assert left() == ["other records", "damaged", "unknown topic"]
    cluster.machines[broker_id].crash(power_lost=False)
    cluster.world.run_for(5.0)
    order(cluster, DeleteTopics(("people",)))
    cluster.machines[broker_id].start()
    assert left() == ["unknown topic"]


def stored_offsets(log):
    data = b"".join(segment.file.read_at(0, segment.size) for segment in log._content.segments.all)
    return [record.offset for position, _ in headers(data) for record in records(data, position)]

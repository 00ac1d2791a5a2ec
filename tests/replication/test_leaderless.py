"""A broker reports the log ends of its leaderless partitions, until they have a leader."""

import random

from msgspec.structs import replace

from kafkawire.batches.builder import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log
from metadata.controller.decision import ITEMS_PER_STEP
from metadata.image import PartitionImage
from replication.leaderless import REPORTED_EPOCHS, LeaderlessReplicas
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

KEY = (bytes(16), 0)
LEADERLESS = PartitionImage(replicas=(1, 2), isr=(), leader=-1, leader_epoch=99, partition_epoch=99)


def reported(*epochs: int, start: int = 0):
    """The report of a log with a record in each of `epochs`, whose replica has led once more since."""
    log = Log.open(MemoryStorage(random.Random(1)), "data/t-0", LogConfig(), now_ms=0)
    for epoch in epochs:
        log.append_as_leader(bytearray(build_batch([(0, None, b"value")])), epoch, 0)
    log.assign_epoch(98)
    log.request_start(start)
    leaderless = LeaderlessReplicas()
    replica = LocalReplica("t", KEY, log, 1, ReplicationSettings(), PendingWork(lambda: None))
    leaderless.note(KEY, replica, LEADERLESS, 0.0)
    (report,) = leaderless.take_reports(0.0)
    assert report.end_offset == len(epochs)
    return report.epochs


def test_a_report_lists_the_last_epochs_that_have_records():
    assert reported() == ()
    assert reported(0, 0, 3, 4, 4) == ((4, 3), (3, 2), (0, 0))
    assert reported(1, 1, 3, start=1) == ((3, 2), (1, 1))
    assert len(reported(*range(2 * REPORTED_EPOCHS))) == REPORTED_EPOCHS


def test_reports_go_in_rounds_of_limited_heartbeats_until_a_leader_is_elected():
    leaderless = LeaderlessReplicas()
    keys = [(bytes(16), index) for index in range(ITEMS_PER_STEP + 1)]
    for key in keys:
        leaderless.note(key, None, LEADERLESS, 0.0)
    for _ in range(2):
        assert (len(leaderless.take_reports(0.0)), leaderless.has_due_reports) == (ITEMS_PER_STEP, True)
        assert (len(leaderless.take_reports(0.0)), leaderless.has_due_reports) == (1, False)
    for key in keys:
        leaderless.note(key, None, replace(LEADERLESS, leader=2), 0.0)
    assert leaderless.take_reports(0.0) == ()


def test_the_wait_begins_anew_only_when_the_last_eligible_replica_is_gone():
    leaderless = LeaderlessReplicas()
    waits = []
    for now, elr in enumerate([(2,), (2,), (), ()]):
        leaderless.note(KEY, None, replace(LEADERLESS, elr=elr), now)
        waits.append(leaderless.take_reports(now)[0].waited)
    assert waits == [0, 1, 0, 1]

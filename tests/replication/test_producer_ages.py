"""A producer expires by its own age. No copy, restart or repair brings an expired producer back."""

import random

import pytest

from kafkawire.batches.control_records import ControlType, build_control_batch
from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.producers import producers
from logstore.producers.expiry import GRACE_MS
from tests.replication.conftest import WALL_MS, Bench
from tests.replication.test_mirrored_partitions import Mirrored

DAY_MS = 86_400_000
LAST_WEEK = WALL_MS - 7 * DAY_MS
SPARED = 3


@pytest.fixture(autouse=True)
def few_spared(monkeypatch):
    monkeypatch.setattr(producers, "SPARED_PRODUCERS", SPARED)


def batch_of(producer, timestamp, **fields):
    return build_batch(
        [(timestamp, None, b"x")], producer_id=producer, producer_epoch=0, base_sequence=0, **fields
    )


def known(log):
    return sorted(state.producer_id for state in log.producers)


def assert_only_the_last_stay_for_the_grace_time(log):
    assert known(log) == [17, 18, 19]
    assert log.expire_producers(WALL_MS + GRACE_MS - 1) == 0
    assert log.expire_producers(WALL_MS + GRACE_MS) == SPARED


def copied_by_follower(replicas_in_sync):
    bench = Bench()
    bench.create((1, 2))
    leader = bench.partition(1)
    follower = bench.partition(2)
    for producer in range(20):
        leader.append(bytearray(batch_of(producer, LAST_WEEK)), 1, bench.now, WALL_MS, Origin.CLIENT)
    follower.log.expire_producers(WALL_MS)
    high_watermark = 0 if replicas_in_sync else 20
    follower.replicate(leader.log.read(0, 1 << 20, up_to=20).bytes(), high_watermark, 0)
    return follower.log


def test_a_new_replica_keeps_only_the_last_of_the_old_producers():
    assert_only_the_last_stay_for_the_grace_time(copied_by_follower(replicas_in_sync=False))


def test_an_in_sync_replica_keeps_each_live_producer_of_old_records():
    log = copied_by_follower(replicas_in_sync=True)
    assert log.expire_producers(WALL_MS + DAY_MS - 1) == 0
    assert log.append_as_leader(batch_of(0, LAST_WEEK), 9, WALL_MS + DAY_MS - 1).duplicate


def test_a_replica_that_has_caught_up_recognises_a_retry_of_old_records():
    log = copied_by_follower(replicas_in_sync=False)
    log.expire_producers(WALL_MS + 600_000)
    assert log.append_as_leader(batch_of(19, LAST_WEEK), 9, WALL_MS + 600_000).duplicate


def test_no_replica_of_a_mirror_revives_the_producers_of_the_source():
    bench = Mirrored()
    batches = (batch_of(number, LAST_WEEK, base_offset=number, leader_epoch=7) for number in range(20))
    bench.answer(b"".join(batches), end=20)
    bench.replicate()
    for broker in (1, 2, 3):
        assert_only_the_last_stay_for_the_grace_time(bench.partition(broker).log)


def open_log(storage, now_ms, **config):
    return Log.open(storage, "/data/t-0", LogConfig(**config), now_ms=now_ms)


def recovered(storage, **config):
    storage.kill()
    return open_log(storage, WALL_MS, **config)


@pytest.fixture
def storage():
    return MemoryStorage(random.Random(7))


def test_a_recovery_revives_only_the_last_of_the_old_producers(storage):
    log = open_log(storage, LAST_WEEK)
    for producer in range(20):
        log.append_as_leader(batch_of(producer, LAST_WEEK), 0, LAST_WEEK)
    assert_only_the_last_stay_for_the_grace_time(recovered(storage))


@pytest.mark.parametrize("age_ms", [DAY_MS // 2, DAY_MS - 1000])
def test_a_recovery_does_not_move_the_end_of_a_producer(storage, age_ms):
    log = open_log(storage, WALL_MS - age_ms)
    log.append_as_leader(batch_of(99, WALL_MS - age_ms), 0, WALL_MS - age_ms)
    for producer in range(SPARED):
        log.append_as_leader(batch_of(producer, LAST_WEEK), 0, WALL_MS)
    log = recovered(storage)
    log.expire_producers(WALL_MS - age_ms + DAY_MS - 1)
    assert 99 in known(log)
    log.expire_producers(WALL_MS - age_ms + DAY_MS)
    assert 99 not in known(log)


def test_old_transactions_keep_their_outcomes_and_lose_their_producers(storage):
    log = open_log(storage, LAST_WEEK)
    for producer in range(20):
        log.append_as_leader(
            batch_of(producer, LAST_WEEK, transactional=True), 0, LAST_WEEK, origin=Origin.COORDINATOR
        )
    for producer in range(1, 20):
        marker = build_control_batch(
            ControlType.ABORT,
            timestamp=LAST_WEEK,
            producer_id=producer,
            producer_epoch=0,
            coordinator_epoch=0,
        )
        log.append_as_leader(marker, 0, LAST_WEEK, origin=Origin.COORDINATOR)
    log = recovered(storage)
    assert (known(log), log.first_undecided()) == ([0], 0)
    assert log.aborted_transactions(0, 39) == [(producer, producer) for producer in range(1, 20)]


def test_a_timestamp_in_the_far_future_does_not_keep_its_producer(storage):
    log = open_log(storage, WALL_MS, message_timestamp_after_max_ms=2**63 - 1)
    for producer in range(20):
        log.append_as_leader(batch_of(producer, WALL_MS * 1000), 0, WALL_MS)
    assert [log.expire_producers(WALL_MS + later) for later in (0, DAY_MS - 1, DAY_MS)] == [0, 0, 20]
    assert_only_the_last_stay_for_the_grace_time(recovered(storage, message_timestamp_after_max_ms=2**63 - 1))


def test_a_follower_whose_clock_is_behind_keeps_its_producers_after_the_correction(storage):
    log = open_log(storage, LAST_WEEK)
    log.append_as_follower(batch_of(1, WALL_MS))
    assert [log.expire_producers(now_ms) for now_ms in (LAST_WEEK, WALL_MS, WALL_MS + DAY_MS)] == [0, 0, 1]

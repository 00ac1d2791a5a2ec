"""Idempotent producers: new, duplicate and invalid batches."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec import structs

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import (
    ControlType,
    build_batch,
    build_control_batch,
    read_header,
    stamp,
    stamp_max_timestamp,
)
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, LogAppendInfo, Origin
from logstore.producers import producers as producers_module
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerState, ProducerStates
from logstore.producers.replay import replay_range
from logstore.producers.snapshots import SnapshotFiles
from logstore.steps import run

OpenLog = Callable[..., Log]
NOW_MS = 1_700_000_000_000
LAST = 2**31 - 1


def send(
    log: Log, sequence: int, *, count: int = 1, epoch: int = 0, producer: int = 7, transactional: bool = False
) -> LogAppendInfo:
    data = build_batch(
        [(NOW_MS, None, b"x" * 20)] * count,
        producer_id=producer,
        producer_epoch=epoch,
        base_sequence=sequence,
        transactional=transactional,
    )
    if transactional:
        log.producers.verifications.grant(log.producers.verifications.start(producer, epoch))
    return log.append_as_leader(data, 1, NOW_MS)


def end_transaction(
    log: Log, kind: ControlType, *, epoch: int = 0, producer: int = 7, coordinator: int = 0
) -> LogAppendInfo:
    marker = build_control_batch(
        kind, timestamp=NOW_MS, producer_id=producer, producer_epoch=epoch, coordinator_epoch=coordinator
    )
    return log.append_as_leader(marker, 1, NOW_MS, origin=Origin.COORDINATOR)


def refused(code: ErrorCode, log: Log, sequence: int, **keywords: int) -> None:
    end = log.end_offset
    with pytest.raises(KafkaError) as error:
        send(log, sequence, **keywords)  # type: ignore[arg-type]
    assert error.value.code is code
    assert log.end_offset == end


def test_the_last_five_batches_are_recognised(open_log: OpenLog) -> None:
    log = open_log()
    done = [send(log, 2 * number, count=2) for number in range(7)]
    for number in range(2, 7):
        assert send(log, 2 * number, count=2) == structs.replace(done[number], duplicate=True)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 2, count=2)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 12, count=1)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 15)
    assert send(log, 14).first_offset == 14


def test_a_retry_is_answered_with_its_log_append_time(open_log: OpenLog) -> None:
    log = open_log(message_timestamp_type="LogAppendTime")
    data = build_batch([(0, None, b"x")], producer_id=7, producer_epoch=0, base_sequence=0)
    log.append_as_leader(data, 1, NOW_MS)
    again = log.append_as_leader(data, 1, NOW_MS + 5)
    assert (again.log_append_time_ms, again.duplicate) == (NOW_MS, True)


def test_sequences_wrap(open_log: OpenLog) -> None:
    log = open_log()
    send(log, LAST - 1, count=1)
    across = send(log, LAST, count=3)
    assert send(log, LAST, count=3) == structs.replace(across, duplicate=True)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 1)
    assert send(log, 2).first_offset == 4
    other = open_log(log_start=0)
    send(other, LAST, producer=8)
    assert send(other, 0, producer=8).duplicate is False


def test_a_new_epoch_begins_at_zero(open_log: OpenLog) -> None:
    log = open_log()
    send(log, 0)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 1, epoch=1)
    assert send(log, 0, epoch=1).duplicate is False
    refused(ErrorCode.INVALID_PRODUCER_EPOCH, log, 1, epoch=0)
    assert send(log, 1, epoch=1).first_offset == 2


def test_an_unknown_producer_begins_anywhere(open_log: OpenLog) -> None:
    log = open_log(producer_id_expiration_ms=1000)
    send(log, 41)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 99)
    assert log.expire_producers(NOW_MS + 999) == 0
    assert log.expire_producers(NOW_MS + 1000) == 1
    assert send(log, 99).first_offset == 1


def test_a_producer_in_a_transaction_does_not_expire(open_log: OpenLog) -> None:
    log = open_log(producer_id_expiration_ms=1000)
    send(log, 0, transactional=True)
    assert log.expire_producers(NOW_MS + 10**6) == 0
    end_transaction(log, ControlType.COMMIT)
    assert log.expire_producers(NOW_MS + 10**6) == 1


def test_producers_are_kept_apart(open_log: OpenLog) -> None:
    log = open_log()
    for producer in (1, 2, 3):
        send(log, 0, producer=producer)
    send(log, 1, producer=2)
    states = {state.producer_id: (state.last_sequence, state.last_offset) for state in log.producers}
    assert states == {1: (0, 0), 2: (1, 3), 3: (0, 2)}


def test_no_plain_batch_inside_a_transaction(open_log: OpenLog) -> None:
    log = open_log()
    send(log, 0, transactional=True)
    refused(ErrorCode.INVALID_TXN_STATE, log, 1)
    end_transaction(log, ControlType.COMMIT)
    assert send(log, 1).first_offset == 2


def test_markers_are_fenced(open_log: OpenLog) -> None:
    log = open_log()
    send(log, 0, epoch=3, transactional=True)
    with pytest.raises(KafkaError) as old_producer:
        end_transaction(log, ControlType.ABORT, epoch=2)
    assert old_producer.value.code is ErrorCode.INVALID_PRODUCER_EPOCH
    end_transaction(log, ControlType.ABORT, epoch=4, coordinator=5)
    with pytest.raises(KafkaError) as old_coordinator:
        end_transaction(log, ControlType.ABORT, epoch=4, coordinator=4)
    assert old_coordinator.value.code is ErrorCode.TRANSACTION_COORDINATOR_FENCED
    refused(ErrorCode.INVALID_PRODUCER_EPOCH, log, 1, epoch=3)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 1, epoch=4)
    assert send(log, 0, epoch=4).first_offset == 2


def test_the_log_trusts_its_own_coordinator_with_sequences(open_log: OpenLog) -> None:
    log = open_log()
    data = build_batch([(NOW_MS, None, b"x")], producer_id=7, producer_epoch=0, base_sequence=50)
    send(log, 0)
    assert log.append_as_leader(data, 1, NOW_MS, origin=Origin.COORDINATOR).first_offset == 1


# Idempotence forgotten over a failover.


def restart_cleanly(log: Log, memory: MemoryStorage, open_log: OpenLog) -> Log:
    log.close()
    return open_log(clean=True)


def restart_killed(log: Log, memory: MemoryStorage, open_log: OpenLog) -> Log:
    memory.kill()
    return open_log()


@pytest.mark.parametrize("restart", [restart_cleanly, restart_killed])
@pytest.mark.parametrize("before", [0, 3, 300])
def test_all_five_batches_survive_a_restart(
    memory: MemoryStorage, open_log: OpenLog, restart: Callable[..., Log], before: int
) -> None:
    log = open_log()
    for number in range(before):
        send(log, number, producer=8)
    done = [send(log, number) for number in range(8)]
    log = restart(log, memory, open_log)
    for number in range(3, 8):
        assert send(log, number) == structs.replace(done[number], duplicate=True)
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 9)
    assert send(log, 8).duplicate is False


def test_large_batches_survive_a_clean_restart_too(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log()
    batches = [
        build_batch([(NOW_MS, None, b"x" * 300_000)], producer_id=7, producer_epoch=0, base_sequence=number)
        for number in range(6)
    ]
    done = [log.append_as_leader(data, 1, NOW_MS) for data in batches]
    log = restart_cleanly(log, memory, open_log)
    for number in range(1, 6):
        assert log.append_as_leader(batches[number], 1, NOW_MS) == structs.replace(
            done[number], duplicate=True
        )


def test_a_follower_recognises_the_duplicates_that_its_leader_would(open_log: OpenLog) -> None:
    leader = open_log()
    done = [send(leader, number) for number in range(6)]
    fetched = leader.read(0, 10_000, up_to=6).bytes()
    leader.reset_to(0)
    assert len(leader.producers) == 0
    follower = leader
    follower.append_as_follower(fetched)
    for number in range(1, 6):
        assert send(follower, number) == structs.replace(done[number], duplicate=True)


@pytest.mark.parametrize("keep", range(12))
def test_truncation_takes_sequences_back(open_log: OpenLog, keep: int) -> None:
    log = open_log(segment_bytes=300)
    for number in range(12):
        send(log, number)
    log.truncate_to(keep)
    if keep:
        assert send(log, keep - 1).duplicate is True
        refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, keep + 1)
    else:
        assert log.producers.get(7) is None
    assert send(log, keep).first_offset == keep


def test_a_truncated_epoch_is_forgotten(open_log: OpenLog) -> None:
    log = open_log()
    send(log, 0, epoch=1)
    send(log, 0, epoch=2)
    log.truncate_to(1)
    assert send(log, 1, epoch=1).first_offset == 1


def test_producers_survive_the_deletion_of_their_batches(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log(segment_bytes=300)
    send(log, 0, producer=9)
    for number in range(12):
        send(log, number)
    log.request_start(10)
    assert log.apply_retention(NOW_MS, 13) > 1
    log = restart_cleanly(log, memory, open_log)
    assert log.start_offset > 1
    refused(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, log, 5, producer=9)
    assert send(log, 1, producer=9).duplicate is False


def test_a_damaged_snapshot_is_replaced_by_reading_the_log(memory: MemoryStorage, open_log: OpenLog) -> None:
    log = open_log(segment_bytes=300)
    for number in range(12):
        send(log, number)
    log.close()
    for name in memory.list("/data/t-0"):
        if name.endswith(".snapshot"):
            memory.flip_bit(f"/data/t-0/{name}", 40)
    log = open_log(clean=True)
    assert send(log, 11).duplicate is True
    assert send(log, 12).first_offset == 12


def append_without_max_timestamp(
    log: Log, sequence: int, when: int = NOW_MS, *, leader: bool = True
) -> LogAppendInfo:
    """Append a batch with record timestamps but no max timestamp, as some producers send."""
    data = bytearray(
        build_batch([(when, None, b"x")] * 2, producer_id=5, producer_epoch=0, base_sequence=sequence)
    )
    stamp_max_timestamp(data, 0, read_header(data), -1)
    if leader:
        return log.append_as_leader(data, 0, when)
    stamp(data, 0, log.end_offset, 0)
    return log.append_as_follower(data)


@pytest.mark.parametrize("leader", [True, False])
def test_a_producer_without_times_in_its_headers_is_known_for_as_long_as_others(
    open_log: OpenLog, leader: bool
) -> None:
    """Followers copy the leader's bytes, and an earlier release stored such headers unchanged."""
    log = open_log(producer_id_expiration_ms=1000)
    first = append_without_max_timestamp(log, 0, leader=leader)
    assert log.expire_producers(NOW_MS + 999) == 0
    again = append_without_max_timestamp(log, 0)
    assert (again.duplicate, again.first_offset) == (True, first.first_offset)
    assert log.expire_producers(NOW_MS + 1000) == 1


def test_a_producer_without_any_times_is_known_from_the_first_expiry_check_on(open_log: OpenLog) -> None:
    log = open_log(producer_id_expiration_ms=1000)
    append_without_max_timestamp(log, 0, when=-1)
    assert [log.expire_producers(NOW_MS + later) for later in (0, 999, 1000)] == [0, 0, 1]


@pytest.mark.parametrize("leader", [True, False])
def test_batches_without_times_in_their_headers_expire(
    open_log: OpenLog, memory: MemoryStorage, leader: bool
) -> None:
    log = open_log(segment_bytes=250, retention_ms=1000)
    for number in range(6):
        append_without_max_timestamp(log, 2 * number, NOW_MS + 100 * number, leader=leader)
    log.close()
    for name in memory.list("/data/t-0"):
        if name.endswith(".timeindex") and not leader:
            memory.open(f"/data/t-0/{name}").truncate(0)  # as an earlier release left it
    log = open_log(segment_bytes=250, retention_ms=1000, clean=True, now_ms=NOW_MS + 10**6)
    assert log.segment_count == 2
    assert log.apply_retention(NOW_MS + 1200, 12) == 0
    assert log.apply_retention(NOW_MS + 1201, 12) == 1
    found = run(log.offset_for_time(NOW_MS + 250, up_to=12))
    assert found is not None
    assert found.offset == 6


def test_a_leader_completes_the_header_from_the_records(open_log: OpenLog) -> None:
    log = open_log()
    data = bytearray(build_batch([(NOW_MS + delta_ms, None, b"x") for delta_ms in (5, 9, 7)]))
    stamp_max_timestamp(data, 0, read_header(data), -1)
    log.append_as_leader(data, 0, NOW_MS)
    stored = log.read(0, 1000, up_to=3)
    assert stored.verify()
    assert read_header(stored.bytes()).max_timestamp == NOW_MS + 9


@pytest.mark.parametrize("replica", ["running", "closed", "killed", "follower"])
def test_a_producer_of_old_records_is_known_for_as_long_as_others(
    open_log: OpenLog, memory: MemoryStorage, replica: str
) -> None:
    """A producer that copies last year's records may also retry a batch."""
    log = open_log(producer_id_expiration_ms=1000)
    options: dict[str, Any] = {"producer_id": 5, "producer_epoch": 0, "base_sequence": 0}
    data = build_batch([(NOW_MS - 10**10, None, b"x")], **options)
    if replica == "follower":
        log.append_as_follower(data)
    else:
        log.append_as_leader(data, 0, NOW_MS)
    if replica == "closed":
        log.close()
        log = open_log(producer_id_expiration_ms=1000, clean=True)
    elif replica == "killed":
        memory.kill()
        log = open_log(producer_id_expiration_ms=1000)
    assert log.expire_producers(NOW_MS + 999) == 0
    again = log.append_as_leader(data, 0, NOW_MS + 999)
    assert (again.duplicate, again.first_offset) == (True, 0)
    assert log.expire_producers(NOW_MS + 1000) == 1


@pytest.mark.parametrize("replica", ["running", "closed", "killed", "follower"])
def test_every_replica_names_the_timestamp_of_a_producers_last_batch(
    open_log: OpenLog, memory: MemoryStorage, replica: str
) -> None:
    log = open_log()
    options: dict[str, Any] = {"producer_id": 5, "producer_epoch": 0, "base_sequence": 0}
    data = build_batch([(NOW_MS - 900, None, b"x"), (NOW_MS - 700, None, b"x")], **options)
    if replica == "follower":
        log.append_as_follower(data)
    else:
        log.append_as_leader(data, 0, NOW_MS + 1)
    if replica == "closed":
        log.close()
        log = open_log(clean=True)
    elif replica == "killed":
        memory.kill()
        log = open_log()
    (state,) = log.producers
    assert log.last_timestamp_of(state) == NOW_MS - 700


def test_a_check_for_expiry_costs_no_more_with_more_idle_producers() -> None:
    class Counted(ProducerState):
        looks = 0

        def __getattribute__(self, name: str) -> Any:
            Counted.looks += 1
            return super().__getattribute__(name)

    states = [Counted(producer_id, 0) for producer_id in range(1000)]
    for state in states:
        state.active_ms = NOW_MS + state.producer_id
    producers = ProducerStates(states)
    assert producers.expire(ProducerExpiry(NOW_MS + 1000, 5000)) == 0
    Counted.looks = 0
    assert producers.expire(ProducerExpiry(NOW_MS + 5001, 5000)) == 2
    assert Counted.looks < 10


@pytest.mark.parametrize(("start", "end"), [(0, 4), (1, 3), (2, 2), (3, 4)])
def test_a_replay_applies_exactly_the_batches_of_its_range(open_log: OpenLog, start: int, end: int) -> None:
    log = open_log()
    for offset in range(4):
        batch = build_batch([(NOW_MS, None, b"v")], producer_id=offset, producer_epoch=0, base_sequence=0)
        log.append_as_leader(batch, 0, NOW_MS)
    content = log._content
    states = ProducerStates()
    run(replay_range(states, content.segments.all, content.facts, start, end, content.producer_expiry))
    assert sorted(state.producer_id for state in states) == list(range(start, end))


def test_a_spared_producer_that_has_written_since_is_not_forgotten(
    open_log: OpenLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its timestamps are old, but it is alive, and its retry would be stored twice."""
    monkeypatch.setattr(producers_module, "SPARED_PRODUCERS", 2)
    log = open_log()

    def old_batch(producer_id: int, sequence: int, offset: int) -> bytearray:
        producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
        batch = bytearray(build_batch([(1, None, b"v")], **producer))
        stamp(batch, 0, offset, 0)
        return batch

    for producer_id in range(4):
        log.append_as_follower(old_batch(producer_id, 0, log.end_offset), new_from=100)
        if producer_id == 0:
            log.append_as_leader(old_batch(0, 1, 0), 0, NOW_MS)
    assert sorted(state.producer_id for state in log.producers) == [0, 2, 3]


def test_all_snapshots_from_the_first_mark_on_are_incomplete(memory: MemoryStorage) -> None:
    memory.make_directory("t-0")
    snapshots = SnapshotFiles(memory, "t-0")
    for offset in range(1, 6):
        snapshots.save(offset, ProducerStates())
    snapshots.remove_incomplete([2, 4])
    assert snapshots.offsets() == [1]


def test_old_snapshots_are_thinned_out_towards_the_segments_start(memory: MemoryStorage) -> None:
    """A truncation replays no more offsets than it removes."""
    memory.make_directory("t-0")
    snapshots = SnapshotFiles(memory, "t-0")
    for offset in range(1, 65):
        snapshots.save(offset, ProducerStates())
    snapshots.prune([0])
    assert snapshots.offsets() == [32, 48, 56, 60, 62, 63, 64]


def test_a_date_has_passed_from_the_moment_of_its_expiry() -> None:
    assert [ProducerExpiry(now_ms, 10).has_passed(5) for now_ms in (14, 15)] == [False, True]

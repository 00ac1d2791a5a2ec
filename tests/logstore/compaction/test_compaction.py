"""Records that compaction keeps, removes or leaves untouched."""

import contextlib
import random
import struct
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from crc32c import crc32c
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossError, PowerLossStorage
from kafkawire.compression import Compression
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.kernels.key_map import ENTRY_BYTES
from kafkawire.records import (
    BatchHeader,
    ControlType,
    DecodedRecord,
    build_batch,
    build_control_batch,
    check_crc,
    empty_batch,
    headers,
    raw_records,
    read_header,
    records,
    stamp,
)
from logstore.compaction.compaction import CleaningAborted
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.log import Log, Origin
from logstore.rolling import roll
from logstore.steps import LogStep, LogSteps, run
from tests.example_counts import stride
from tests.long_appends import append_prepared
from tests.power_losses import disk_with

OpenLog = Callable[..., Log]
DoAll = Callable[[Iterable[LogStep]], int]
NOW_MS = 1_700_000_000_000
DIRECTORY = "/data/t-0"
DAY = 86_400_000
MEMORY = 1_000_000
TRANSACTION = {"transactional": True, "producer_id": 9, "producer_epoch": 0, "base_sequence": 0}
CONFIG = LogConfig(cleanup_policy="compact", segment_bytes=220, index_interval_bytes=100)


def put(log: Log, *pairs: tuple[bytes, bytes | None], now: int = NOW_MS, **options: Any) -> int:
    data = build_batch([(now, key, value) for key, value in pairs], **options)
    origin = Origin.COORDINATOR if options.get("transactional") else Origin.CLIENT
    return log.append_as_leader(data, 1, now, origin=origin).first_offset


def fill(log: Log, count: int = 12) -> None:
    """Batches of one record, three to a segment of 220 bytes; keys k0, k1 and k2 in turn."""
    for number in range(count):
        put(log, (b"k%d" % (number % 3), b"%d" % number))


def end_transaction(log: Log, producer_id: int, kind: ControlType, now: int = NOW_MS) -> None:
    marker = build_control_batch(
        kind, timestamp=now, producer_id=producer_id, producer_epoch=0, coordinator_epoch=1
    )
    log.append_as_leader(marker, 1, now, origin=Origin.COORDINATOR)


def sync(log: Log) -> None:
    for part in log.files_to_sync():
        part.sync()
    log.synced_to(log.end_offset)


def cleaning(log: Log, now: int = NOW_MS, **options: Any) -> LogSteps[None]:
    """Sync the log, and return the steps of a cleaning up to the last stable offset."""
    sync(log)
    stable = log.last_stable_offset(log.end_offset)
    return log.compaction.clean(stable, now, memory=options.pop("memory", MEMORY), **options)


def stored(log: Log) -> list[tuple[BatchHeader, list[DecodedRecord]]]:
    """The header and the records of each batch."""
    found = []
    offset = log.start_offset
    while offset < log.end_offset:
        part = log.read(offset, 10_000, up_to=log.end_offset)
        data = part.bytes()
        for position, header in headers(data):
            assert check_crc(data, position, header)
            found.append((header, list(records(data, position))))
        offset = part.next_offset
    return found


def offsets(log: Log) -> list[int]:
    return [record.offset for header, batch in stored(log) if not header.is_control for record in batch]


def test_the_last_record_of_each_key_keeps_its_offset(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    assert log.segment_count == 4
    do_all(cleaning(log))
    # Offsets 9 to 11 are in the active segment; 6 to 8 are the last of the three closed segments.
    assert offsets(log) == [6, 7, 8, 9, 10, 11]
    assert log.compaction.cleaned_to == 9
    assert (log.start_offset, log.end_offset) == (0, 12)
    assert [header.base_offset for header, batch in stored(log) if not batch] == [2, 5], "ends of segments"
    fill(log, 3)
    do_all(cleaning(log))
    assert (offsets(log), log.segment_count) == ([9, 10, 11, 12, 13, 14], 4)


def test_the_active_segment_and_uncommitted_records_are_not_cleaned(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    sync(log)
    assert do_all(log.compaction.clean(2, NOW_MS, memory=MEMORY)) == 0
    do_all(log.compaction.clean(8, NOW_MS, memory=MEMORY))
    assert log.compaction.cleaned_to == 6
    assert offsets(log) == list(range(3, 12))


def test_an_unsynced_record_replaces_no_record(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    assert do_all(log.compaction.clean(12, NOW_MS, memory=MEMORY)) == 0
    assert offsets(log) == list(range(12))


def test_a_producer_is_known_after_its_last_batch_was_truncated(
    open_log: OpenLog, do_all: DoAll, memory: MemoryStorage
) -> None:
    """The producer's last committed batch stays, although an uncommitted batch follows."""
    log = open_log(config=CONFIG)
    for sequence in range(2):
        put(log, (b"k0", b"%d" % sequence), producer_id=7, producer_epoch=0, base_sequence=sequence)
    fill(log)
    sync(log)
    committed = log.end_offset
    put(log, (b"k1", b"late"), producer_id=7, producer_epoch=0, base_sequence=2)
    do_all(log.compaction.clean(committed, NOW_MS, memory=MEMORY))
    log.truncate_to(committed)
    memory.kill()
    log = open_log(config=CONFIG)
    state = log.producers.get(7)
    assert state is not None
    assert state.last_sequence == 1


def test_a_cleaning_stops_at_an_open_transaction(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log, 6)
    put(log, (b"k0", b"open"), transactional=True, producer_id=7, producer_epoch=0, base_sequence=0)
    fill(log, 6)
    do_all(cleaning(log))
    assert log.compaction.cleaned_to == 6


def test_the_next_cleaning_continues_where_the_key_map_was_full(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    seen = []
    for _ in range(9):
        do_all(cleaning(log, memory=2 * ENTRY_BYTES))
        seen.append(log.compaction.cleaned_to)
    assert seen == [2, 4, 6, 8, 9, 9, 9, 9, 9]
    assert offsets(log)[-6:] == [6, 7, 8, 9, 10, 11]


def test_a_tombstone_stays_for_delete_retention_ms(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"a", b"1"), (b"b", b"1"))
    put(log, (b"a", None))
    fill(log)
    do_all(cleaning(log))
    batches = {header.base_offset: (header, batch) for header, batch in stored(log)}
    header, (tombstone,) = batches[2]
    assert header.has_delete_horizon
    assert header.base_timestamp == NOW_MS + DAY
    assert (tombstone.timestamp, tombstone.value, header.max_timestamp) == (NOW_MS, None, NOW_MS)
    assert not batches[0][0].has_delete_horizon
    for wait, expected in ((DAY - 1, True), (DAY, False)):
        fill(log, 6)
        do_all(cleaning(log, NOW_MS + wait))
        assert (2 in offsets(log)) is expected
    assert [record.key for record in batches[0][1]] == [b"b"]
    assert 1 in offsets(log)


def test_retention_of_a_tombstone_beyond_the_key_map_starts_when_its_predecessors_are_removed(
    open_log: OpenLog, do_all: DoAll
) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"k", b"x" * 100))
    put(log, (b"a", b"1"))
    do_all(cleaning(log))
    assert log.compaction.cleaned_to == 1
    put(log, (b"b", b"1"))
    put(log, (b"k", None))
    fill(log, 3)
    do_all(cleaning(log, memory=2 * ENTRY_BYTES))
    assert log.compaction.cleaned_to == 3
    assert offsets(log)[:4] == [0, 1, 2, 3], "a consumer can still read the old value of k"
    later = NOW_MS + DAY
    do_all(cleaning(log, later))
    assert offsets(log)[:3] == [1, 2, 3], "the tombstone stays for another day"
    fill(log, 6)
    do_all(cleaning(log, later + DAY))
    assert 3 not in offsets(log)


@pytest.mark.parametrize("kind", Compression)
def test_a_shortened_batch_keeps_its_compression_and_its_offsets(
    kind: Compression, open_log: OpenLog, do_all: DoAll
) -> None:
    log = open_log(cleanup_policy="compact", segment_bytes=200_000)
    rng = random.Random(3)
    big = rng.randbytes(40_000) + b"x" * 30_000
    headed = [("name", b"value"), ("none", None)]
    written = [(NOW_MS + 9, b"gone", b""), (NOW_MS + 2, b"big", big, headed), (NOW_MS + 5, b"gone", b"")]
    data = build_batch(written, compression=kind, producer_id=4, producer_epoch=2, base_sequence=7)  # type: ignore[arg-type]
    append_prepared(log, data, 6, NOW_MS)
    put_later = [(b"gone", b"later")] * 2
    for pair in put_later:
        append_prepared(log, build_batch([(NOW_MS, pair[0], b"y" * 99_000)]), 6, NOW_MS)
    append_prepared(log, build_batch([(NOW_MS, b"last", b"z" * 150_000)]), 6, NOW_MS)
    do_all(cleaning(log))
    header, batch = stored(log)[0]
    assert batch == [DecodedRecord(1, NOW_MS + 2, b"big", big, headed)]
    assert header.compression is kind
    assert (header.base_offset, header.last_offset, header.record_count) == (0, 2, 1)
    assert (header.producer_id, header.producer_epoch, header.base_sequence) == (4, 2, 7)
    assert (header.partition_leader_epoch, header.last_sequence) == (6, 9)
    assert header.max_timestamp == NOW_MS + 2


def test_a_shortened_batch_keeps_its_log_append_time(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=replace(CONFIG, message_timestamp_type="LogAppendTime"))
    log.append_as_leader(build_batch([(5, b"a", b"1"), (6, b"b", None)]), 1, NOW_MS)
    fill(log)
    put(log, (b"a", b"2"))
    fill(log)
    do_all(cleaning(log))
    header, (record,) = stored(log)[0]
    assert header.log_append_time
    assert (record.offset, record.timestamp, record.value) == (1, NOW_MS, None)


def test_a_producers_last_sequence_outlives_its_records(
    open_log: OpenLog, memory: MemoryStorage, do_all: DoAll
) -> None:
    log = open_log(config=CONFIG)
    for sequence in (0, 1):
        put(log, (b"k0", b"p"), producer_id=5, producer_epoch=0, base_sequence=sequence)
    fill(log)
    do_all(cleaning(log))
    header, batch = stored(log)[0]
    assert (header.base_offset, header.producer_id, header.last_sequence, batch) == (1, 5, 1, [])
    assert (header.max_timestamp, header.base_timestamp) == (NOW_MS, -1)
    for name in memory.list(DIRECTORY):
        if name.endswith(".snapshot"):
            memory.remove(f"{DIRECTORY}/{name}")
    log = open_log(config=CONFIG)
    state = log.producers.get(5)
    assert state is not None
    assert state.last_sequence == 1
    again = build_batch([(NOW_MS, b"k0", b"p")], producer_id=5, producer_epoch=0, base_sequence=1)
    assert log.append_as_leader(again, 1, NOW_MS).duplicate
    put(log, (b"x", b"next"), producer_id=5, producer_epoch=0, base_sequence=2)
    fill(log)
    do_all(cleaning(log))
    assert stored(log)[0][0].producer_id == -1, "the producer has a later batch now"


def test_a_search_by_time_ignores_an_empty_batch(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"k0", b"p"), now=NOW_MS + 1000, producer_id=5, producer_epoch=0, base_sequence=0)
    fill(log)
    do_all(cleaning(log))
    newest = run(log.max_timestamp(log.end_offset))
    assert newest is not None
    assert (newest.timestamp, newest.offset) == (NOW_MS, offsets(log)[0])
    assert run(log.offset_for_time(NOW_MS + 1, up_to=log.end_offset)) is None


# Transactions.


def write_aborted(log: Log, value: bytes = b"aborted", sequence: int = 0) -> None:
    put(log, (b"k0", value), transactional=True, producer_id=9, producer_epoch=0, base_sequence=sequence)
    end_transaction(log, 9, ControlType.ABORT)


def forget_producer(log: Log) -> None:
    log.config = replace(CONFIG, producer_id_expiration_ms=1)
    log.expire_producers(NOW_MS + 10)


def test_aborted_records_are_removed_and_later_their_marker(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"k0", b"0"))
    write_aborted(log)
    put(log, (b"other", b"o"))
    while log.segment_count < 2:
        put(log, (b"x", b"o"))
    forget_producer(log)
    assert log.aborted_transactions(0, 5) == [(9, 1)]

    def marker() -> BatchHeader | None:
        return next((header for header, _ in stored(log) if header.is_control), None)

    do_all(cleaning(log))
    assert 0 in offsets(log), "the aborted record has not replaced the one before"
    assert 1 not in offsets(log)
    first = marker()
    assert first is not None
    assert not first.has_delete_horizon
    now = NOW_MS
    horizons = []
    for wait in (0, DAY - 1, 1):
        now += wait
        for _ in range(4):
            put(log, (b"y", b"o" * 40))
        do_all(cleaning(log, now))
        found = marker()
        if found is None:
            horizons.append(None)
        else:
            horizons.append(found.base_timestamp if found.has_delete_horizon else 0)
        assert log.aborted_transactions(0, log.end_offset) == []
    assert horizons == [NOW_MS + DAY, NOW_MS + DAY, None]


def test_an_aborted_record_that_stays_is_still_skipped(open_log: OpenLog, do_all: DoAll) -> None:
    """The producer is still known, so its last batch stays, emptied, with its marker and index entry."""
    log = open_log(config=CONFIG)
    write_aborted(log)
    fill(log)
    do_all(cleaning(log))
    (empty, nothing), (marker, _) = stored(log)[:2]
    assert (empty.base_offset, nothing, marker.is_control) == (0, [], True)
    assert log.aborted_transactions(0, log.end_offset) == [(9, 0)]
    log.close()
    assert open_log(config=CONFIG, clean=True).aborted_transactions(0, 12) == [(9, 0)]


def test_a_commit_marker_stays_while_its_transaction_has_a_record(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"k0", b"gone"), (b"t", b"stays"), **TRANSACTION)
    end_transaction(log, 9, ControlType.COMMIT)
    put(log, (b"x", b"another one's"))
    forget_producer(log)
    now = NOW_MS
    for _ in range(3):
        fill(log)
        do_all(cleaning(log, now))
        now += 2 * DAY
    (data, kept), (marker, _) = stored(log)[:2]
    assert ([record.key for record in kept], data.record_count) == ([b"t"], 1)
    assert (marker.is_control, marker.has_delete_horizon) == (True, False)
    put(log, (b"t", b"replaced"))
    for _ in range(3):
        fill(log)
        do_all(cleaning(log, now))
        now += 2 * DAY
    assert not any(header.is_control or header.is_transactional for header, _ in stored(log))


def test_the_marker_that_holds_a_producers_epoch_stays_whole(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    marker = build_control_batch(
        ControlType.ABORT, timestamp=NOW_MS, producer_id=9, producer_epoch=4, coordinator_epoch=1
    )
    log.append_as_leader(marker, 1, NOW_MS, origin=Origin.COORDINATOR)
    now = NOW_MS
    for _ in range(3):
        fill(log)
        do_all(cleaning(log, now))
        now += 2 * DAY
    header, batch = stored(log)[0]
    assert (header.is_control, header.producer_epoch, len(batch)) == (True, 4, 1)


def test_an_emptied_marker_from_kafka_ends_no_transaction(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    put(log, (b"a", b"1"), transactional=True, producer_id=9, producer_epoch=0, base_sequence=0)
    marker = build_control_batch(
        ControlType.COMMIT, timestamp=NOW_MS, producer_id=9, producer_epoch=0, coordinator_epoch=1
    )
    emptied = bytearray(empty_batch(read_header(marker)))
    stamp(emptied, 0, 1, 1)
    log.append_as_follower(bytes(emptied))
    state = log.producers.get(9)
    assert state is not None
    assert (state.last_sequence, log.first_undecided()) == (0, 0)
    end_transaction(log, 9, ControlType.COMMIT)
    fill(log)
    do_all(cleaning(log))
    assert open_log(config=CONFIG).end_offset == log.end_offset


def test_an_aborted_transaction_is_removed_from_all_its_segments(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    for number in range(6):
        put(
            log,
            (b"t%d" % number, b"x" * 40),
            transactional=True,
            producer_id=9,
            producer_epoch=0,
            base_sequence=number,
        )
    put(log, (b"t0", b"committed"))
    end_transaction(log, 9, ControlType.ABORT)
    fill(log)
    do_all(cleaning(log))
    assert [offset for offset in offsets(log) if offset < 8] == [6]


# Compaction triggers and segment grouping.


def test_a_log_is_due_above_its_min_cleanable_dirty_ratio(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    cleanable = log.compaction.cleanable(12, NOW_MS)
    assert (cleanable.first_offset, cleanable.end, cleanable.clean, cleanable.ratio) == (0, 9, 0, 1.0)
    assert cleanable.is_due(LogConfig())
    do_all(cleaning(log))
    assert not log.compaction.cleanable(12, NOW_MS).is_due(LogConfig(min_cleanable_dirty_ratio=0.0))
    fill(log, 3)
    cleanable = log.compaction.cleanable(15, NOW_MS)
    assert 0 < cleanable.ratio == cleanable.dirty / (cleanable.dirty + cleanable.clean) < 0.5
    assert not cleanable.is_due(LogConfig(min_cleanable_dirty_ratio=cleanable.ratio)), (
        "the ratio must exceed the setting"
    )
    assert cleanable.is_due(LogConfig(min_cleanable_dirty_ratio=cleanable.ratio - 0.01))


def test_min_compaction_lag_keeps_young_segments(open_log: OpenLog) -> None:
    config = LogConfig(cleanup_policy="compact", segment_bytes=220, min_compaction_lag_ms=1000)
    log = open_log(config=config)
    for number in range(12):
        put(log, (b"k", b"v"), now=NOW_MS + 100 * number)
    assert [log.compaction.cleanable(12, NOW_MS + now).end for now in (1199, 1200, 1499, 1500, 5000)] == [
        0,
        3,
        3,
        6,
        9,
    ]


def test_max_compaction_lag_makes_a_log_due(open_log: OpenLog, memory: MemoryStorage, do_all: DoAll) -> None:
    config = LogConfig(cleanup_policy="compact", segment_ms=DAY, max_compaction_lag_ms=1000)
    log = open_log(config=config)
    put(log, (b"k", b"1"))
    put(log, (b"k", b"2"), now=NOW_MS + 1000)
    assert log.segment_count == 1
    put(log, (b"k", b"3"), now=NOW_MS + 1001)
    assert log.segment_count == 2, "segments close in time"
    lazy = LogConfig(min_cleanable_dirty_ratio=1.0)
    assert not log.compaction.cleanable(3, NOW_MS + 1000).is_due(lazy)
    assert log.compaction.cleanable(3, NOW_MS + 1001).is_due(lazy)
    log.close()
    log = open_log(config=config, clean=True)
    assert log.compaction.cleanable(3, NOW_MS + 1001).is_due(lazy)
    do_all(cleaning(log))
    assert not log.compaction.cleanable(3, NOW_MS + 10_000).is_due(lazy)


def test_max_compaction_lag_closes_the_segment_of_a_quiet_log(open_log: OpenLog) -> None:
    log = open_log(config=LogConfig(cleanup_policy="compact", max_compaction_lag_ms=1000))
    put(log, (b"k", b"1"), (b"k", None))
    for elapsed_ms, segments in ((1000, 1), (1001, 2), (DAY, 2)):
        log.compaction.close_quiet_segment(NOW_MS + elapsed_ms)
        assert log.segment_count == segments
    assert log.compaction.cleanable(2, NOW_MS + 1001).is_due(log.config)


def test_a_cleaned_offset_outside_the_log_restarts_the_cleaning(open_log: OpenLog) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    for outside in (13, 10**9):
        log.compaction.cleaned_to = outside
        assert log.compaction.cleanable(12, NOW_MS).first_offset == 0
    log.request_start(5)
    log.compaction.cleaned_to = 4
    assert log.compaction.cleanable(12, NOW_MS).first_offset == 5


def test_small_segments_are_merged_up_to_segment_bytes(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    for number in range(40):
        put(log, (b"key %d" % (number % 20), b"%d" % number))
    do_all(cleaning(log))
    sizes = [segment.size for segment in log._content.segments.all]
    assert max(sizes) <= 220
    do_all(cleaning(log))
    for number in range(4):
        put(log, (b"key %d" % number, b"x" * 100))
    do_all(cleaning(log))
    assert len(offsets(log)) == len(set(offsets(log)))
    smaller = log.segment_count
    log.config = LogConfig(cleanup_policy="compact", segment_bytes=10**6)
    put(log, (b"new", b"x"))
    roll(log._content)
    do_all(cleaning(log))
    assert (smaller > 4, log.segment_count) == (True, 2)


def test_segments_whose_offsets_lie_too_far_apart_stay_apart(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    bases = [0, 2**31 - 2, 2**31 + 5, 2**32 - 5, 2**32 + 1]
    for base in bases:
        log.append_as_follower(build_batch([(NOW_MS, b"%d" % base, b"v")], base_offset=base, leader_epoch=0))
        roll(log._content)
    do_all(cleaning(log))
    assert (offsets(log), log.segment_count) == (bases, 4)
    assert offsets(open_log(config=CONFIG)) == bases


# Rejections.


def test_a_compacted_topic_takes_no_record_without_a_key(open_log: OpenLog) -> None:
    log = open_log(config=CONFIG)
    for kind in Compression:
        data = build_batch([(NOW_MS, b"k", b"v"), (NOW_MS, None, b"v")], compression=kind)
        with pytest.raises(KafkaError) as refused:
            log.append_as_leader(data, 1, NOW_MS)
        assert refused.value.code is ErrorCode.INVALID_RECORD
    assert log.end_offset == 0
    put(log, (b"", b"an empty key is a key"))
    open_log(cleanup_policy="delete").append_as_leader(build_batch([(NOW_MS, None, b"v")]), 1, NOW_MS)


@pytest.mark.parametrize("delta", [0, 2, 6])
def test_a_compacted_topic_refuses_records_with_wrong_offset_deltas(open_log: OpenLog, delta: int) -> None:
    data = bytearray(build_batch([(NOW_MS, b"a", b"1"), (NOW_MS, b"b", b"2")]))
    at = len(data) - 7 + 1  # the offset delta of the second record: length, attributes and time before it
    assert data[at] == 2
    data[at] = 2 * delta
    with pytest.raises(KafkaError) as refused:
        open_log(config=CONFIG).append_as_leader(_with_crc(data), 1, NOW_MS)
    assert refused.value.code is ErrorCode.INVALID_RECORD


def _with_crc(data: bytearray) -> bytes:
    struct.pack_into(">I", data, 17, crc32c(data[21:]))
    return bytes(data)


def test_keyless_records_from_before_the_policy_are_removed(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(segment_bytes=220)
    log.append_as_leader(build_batch([(NOW_MS, None, b"v"), (NOW_MS, b"k", b"v")]), 1, NOW_MS)
    log.config = CONFIG
    fill(log)
    do_all(cleaning(log))
    assert offsets(log)[0] == 1


def test_a_damaged_batch_is_not_given_a_new_checksum(
    open_log: OpenLog, memory: MemoryStorage, do_all: DoAll
) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    log.files_to_sync()
    memory.flip_bit(f"{DIRECTORY}/{0:020d}.log", 8 * 70)
    before = memory.list(DIRECTORY)
    with pytest.raises(KafkaError) as damaged:
        do_all(cleaning(log))
    assert damaged.value.code is ErrorCode.CORRUPT_MESSAGE
    assert memory.list(DIRECTORY) == before
    assert log.failed is None


@pytest.mark.parametrize(
    "payload", [b"\x0e\x00\x00\x00\x02a\x02b", b"\xff" * 12, b"\x02", b"\x12" + b"\x00" * 9]
)
def test_malformed_records_are_refused(payload: bytes) -> None:
    header = read_header(build_batch([(0, b"a", b"b")]))
    with pytest.raises(KafkaError) as refused:
        list(raw_records(header, payload))
    assert refused.value.code is ErrorCode.INVALID_RECORD


# Concurrent changes.


def interrupted(
    log: Log, memory: MemoryStorage, after: int, event: Callable[[], object], do_all: DoAll
) -> None:
    """Interrupt a cleaning after the given steps, and check that it aborts without leftovers."""
    work = cleaning(log, chunk=100)
    for _, step in zip(range(after), work, strict=False):
        if step is not None:
            step()
    event()
    with pytest.raises(CleaningAborted):
        do_all(work)
    assert not [name for name in memory.list(DIRECTORY) if name.endswith((".cleaned", ".swap"))]


@pytest.mark.parametrize("after", [1, 8, 20])
def test_a_truncation_ends_a_cleaning(
    open_log: OpenLog, memory: MemoryStorage, do_all: DoAll, after: int
) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    interrupted(log, memory, after, lambda: log.truncate_to(4), do_all)
    assert (log.end_offset, log.compaction.cleaned_to) == (4, 0)
    assert offsets(log) == [0, 1, 2, 3]


def test_a_truncation_lowers_the_cleaned_offset(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    do_all(cleaning(log))
    log.truncate_to(7)
    assert (log.end_offset, log.compaction.cleaned_to) == (7, 7)
    fill(log)
    do_all(cleaning(log))
    assert offsets(open_log(config=CONFIG)) == offsets(log)
    log.reset_to(100)
    assert log.compaction.cleaned_to == 100


@pytest.mark.parametrize("chunk", [100, 10_000])
@pytest.mark.parametrize("segments", [1, 2, 4])
def test_a_cleaning_continues_after_retention_deletes_segments(
    open_log: OpenLog, memory: MemoryStorage, do_all: DoAll, segments: int, chunk: int
) -> None:
    """Retention deletes the first segments, and closes their files, after each possible step."""
    config = replace(CONFIG, cleanup_policy="compact,delete", segment_bytes=440, file_delete_delay_ms=0)
    after = 0
    deleted = 0
    while True:
        log = open_log(config=replace(config, segment_bytes=220))
        fill(log, 18)
        log.config = config  # so that segments are cleaned in groups of two
        work = cleaning(log, chunk=chunk)
        taken = 0
        for step in work:
            if step is not None:
                step()
            if taken == after:
                log.request_start(3 * segments)
                deleted += log.apply_retention(NOW_MS, 18)
                log.delete_expired_files(NOW_MS)
            taken += 1
        assert log.compaction.cleaned_to == 15
        assert [offset for offset in offsets(log) if offset < 15] == [12, 13, 14]
        assert not [name for name in memory.list(DIRECTORY) if name.endswith((".cleaned", ".swap"))]
        log.close()
        memory.remove_directory(DIRECTORY)
        if taken <= after:
            break
        after += 1
    assert deleted > after / 2


def test_a_log_with_both_policies_is_compacted_and_expires(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(cleanup_policy="compact,delete", segment_bytes=220, retention_ms=DAY)
    fill(log)
    do_all(cleaning(log))
    assert log.apply_retention(NOW_MS + DAY, 12) == 0
    assert log.apply_retention(NOW_MS + DAY + 1, 12) == 4
    assert (log.start_offset, log.end_offset) == (12, 12)


def test_closing_or_failing_ends_a_cleaning(open_log: OpenLog, memory: MemoryStorage, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    interrupted(log, memory, 5, lambda: log.fail("a sync failed"), do_all)
    log = open_log(config=CONFIG)
    interrupted(log, memory, 5, log.close, do_all)
    log = open_log(config=CONFIG, clean=True)
    assert offsets(log) == list(range(12))


def test_appends_and_reads_continue(open_log: OpenLog, do_all: DoAll) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    before = log.read(0, 1000, up_to=12)
    whole = before.bytes()
    for step in cleaning(log, chunk=100):
        if step is not None:
            step()
        put(log, (b"k0", b"meanwhile"))
        assert log.read(6, 1, up_to=12).next_offset == 7
    assert before.bytes() == whole, "a reader still has the old file"
    log.delete_expired_files(NOW_MS)
    assert before.bytes() == whole
    log.delete_expired_files(NOW_MS + CONFIG.file_delete_delay_ms)
    with pytest.raises(StorageError, match="closed"):
        before.bytes()
    assert offsets(log)[:3] == [6, 7, 8]


def test_a_full_disk_leaves_the_log_as_it_was(
    open_log: OpenLog, memory: MemoryStorage, do_all: DoAll
) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    sync(log)
    before = memory.used
    memory.capacity = memory.used + 50
    with pytest.raises(StorageError):
        do_all(cleaning(log))
    assert (memory.used, log.failed) == (before, None)
    memory.capacity = None
    do_all(cleaning(log))
    assert offsets(log) == [6, 7, 8, 9, 10, 11]


# A power loss or a kill at each file operation.


def prepared(seed: int) -> tuple[PowerLossStorage, Log]:
    storage = disk_with(DIRECTORY, seed)
    log = Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS)
    put(log, (b"p", b"1"), producer_id=5, producer_epoch=0, base_sequence=0)
    put(log, (b"k0", b"t"), transactional=True, producer_id=9, producer_epoch=0, base_sequence=0)
    end_transaction(log, 9, ControlType.ABORT)
    fill(log, 20)
    put(log, (b"p", b"2"))
    sync(log)
    return storage, log


def table(log: Log) -> dict[bytes | None, tuple[int, bytes | None]]:
    """The offset and the value of each key's last record outside transactions."""
    return {
        record.key: (record.offset, record.value)
        for header, batch in stored(log)
        for record in batch
        if not (header.is_control or header.is_transactional)
    }


@pytest.mark.parametrize("loses_power", [True, False])
def test_a_stop_at_any_operation_loses_nothing(loses_power: bool, do_all: DoAll) -> None:
    storage, log = prepared(0)
    expected = table(log)
    operations = 0
    done = False
    while not done:
        storage, log = prepared(operations)
        recovery_point = log.recovery_point
        work = log.compaction.clean(log.end_offset, NOW_MS, memory=MEMORY, chunk=200)
        storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            do_all(work)
            done = True
        with contextlib.suppress(PowerLossError):
            work.close()
        _restart_halfway(storage, loses_power=loses_power, operations=operations % 7)
        after = Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, recovery_point=recovery_point)
        assert after.recovered is None
        assert (after.start_offset, after.end_offset) == (0, log.end_offset)
        assert table(after) == expected
        state = after.producers.get(5)
        assert state is not None
        assert (state.last_sequence, after.first_undecided()) == (0, None)
        assert after.aborted_transactions(0, after.end_offset) == [(9, 1)]
        names = storage.list(DIRECTORY)
        assert not [name for name in names if name.endswith((".cleaned", ".swap", ".deleted"))]
        operations += stride()
    assert operations > 40


def _restart_halfway(storage: PowerLossStorage, *, loses_power: bool, operations: int) -> None:
    """Stop, and stop again while the log is being opened."""
    stop = storage.crash if loses_power else storage.kill
    stop()
    storage.lose_power_after(operations)
    with contextlib.suppress(PowerLossError):
        Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, recovery_point=24)
    stop()

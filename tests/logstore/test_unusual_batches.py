"""Valid batches with extreme timestamps or sizes, in retention, compaction and searches by time."""

import tracemalloc
from collections.abc import Callable

import pytest

from kafkawire.compression import Compression
from kafkawire.records import build_batch, read_header, records, stamp_max_timestamp
from logstore.config import LogConfig
from logstore.log import Log
from logstore.steps import LogSteps, run
from tests.counted_calls import calls_of
from tests.rotten_logs import NOW_MS, Replica, batches_of

WEEK_MS = 7 * 86_400_000
MANY = 3000
STEP_CALLS = 2000


def closed_log(*batches: bytes | bytearray) -> Log:
    """A log with these batches in a closed segment."""
    replica = Replica(LogConfig())
    for batch in (*batches, build_batch([(NOW_MS + 2 * WEEK_MS, b"last", b"")])):
        replica.log.append_as_leader(batch, 0, max(NOW_MS, read_header(batch).max_timestamp))
    replica.close_cleanly()
    replica.reopen()
    return replica.log


def cleaning(log: Log) -> LogSteps[None]:
    return log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20)


def searching(log: Log) -> LogSteps[object]:
    return log.offset_for_time(NOW_MS + 1, up_to=log.end_offset)


def longest_step(steps: LogSteps[object]) -> int:
    """The most function calls between two yields."""
    counts = []
    taken = []
    while "end" not in taken[-1:]:
        counts.append(calls_of(lambda: taken.append(next(steps, "end"))))
        if callable(taken[-1]):
            taken[-1]()
    return max(counts)


def test_log_append_time_overrides_a_producers_clock_on_every_replica() -> None:
    config = LogConfig(message_timestamp_type="LogAppendTime")
    leader = Replica(config).log
    follower = Replica(config).log
    microseconds = NOW_MS * 1000
    batch = build_batch([(microseconds, None, b"")], producer_id=1, producer_epoch=0, base_sequence=0)
    leader.append_as_leader(batch, 0, NOW_MS)
    follower.append_as_follower(b"".join(batches_of(leader)))
    for log in (leader, follower):
        assert log.apply_retention(NOW_MS + 2 * WEEK_MS, 1) == 1
        assert log.append_as_leader(batch, 0, NOW_MS + 1).log_append_time_ms == NOW_MS


@pytest.mark.parametrize("delta", [2**63 - 1, -(2**63)])
def test_compaction_survives_timestamps_that_overflow(delta: int) -> None:
    batch = bytearray(build_batch([(0, b"key", b"old"), (delta, b"key", None)]))
    batch[27:35] = NOW_MS.to_bytes(8, "big")  # the base timestamp
    stamp_max_timestamp(batch, 0, read_header(batch), NOW_MS)
    log = closed_log(batch)
    run(cleaning(log))
    assert [(batch.offset, batch.value) for batch in records(batches_of(log)[0])] == [(1, None)]


@pytest.mark.parametrize("work", [cleaning, searching])
def test_a_small_batch_that_expands_is_not_unpacked_by_the_interpreter(
    work: Callable[[Log], LogSteps[object]],
) -> None:
    value = bytes(100_000)
    log = closed_log(build_batch([(NOW_MS + 1, b"key", value)] * 100, compression=Compression.ZSTD))
    tracemalloc.start()
    try:
        run(work(log))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 20 * len(value)


@pytest.mark.parametrize("work", [cleaning, searching])
def test_a_batch_of_many_records_is_decoded_in_steps(work: Callable[[Log], LogSteps[object]]) -> None:
    tombstones = [(NOW_MS + number // MANY, b"%d" % number, None) for number in range(MANY + 1)]
    assert longest_step(work(closed_log(build_batch(tombstones)))) < STEP_CALLS


def test_a_segment_without_timestamps_is_searched_in_steps() -> None:
    log = closed_log(*[build_batch([(-1, None, b"")])] * 1000)
    assert longest_step(searching(log)) < STEP_CALLS
    assert longest_step(log.max_timestamp(log.end_offset)) < STEP_CALLS


def test_a_search_starts_again_when_its_segment_is_deleted() -> None:
    log = closed_log(build_batch([(NOW_MS + number // MANY, None, b"") for number in range(MANY + 1)]))
    search = searching(log)
    next(search)
    assert log.apply_retention(NOW_MS + 2 * WEEK_MS, log.end_offset) == 1
    assert run(search) == (NOW_MS + 2 * WEEK_MS, MANY + 1, 0)


def test_a_batch_that_is_malformed_beyond_a_full_key_map_replaces_no_record() -> None:
    malformed = bytearray(build_batch([(NOW_MS, key, b"new") for key in (b"a", b"b", b"c")]))
    malformed[-5] = 0x7E  # the length of the last value
    stamp_max_timestamp(malformed, 0, read_header(malformed), NOW_MS)
    log = closed_log(build_batch([(NOW_MS, b"a", b"old")]), malformed)
    run(log.compaction.clean(log.end_offset, NOW_MS, memory=1))
    assert next(records(batches_of(log)[0])).value == b"old"


def test_tombstones_may_be_kept_for_ever() -> None:
    log = closed_log(build_batch([(NOW_MS, b"key", None)]))
    log.config = LogConfig(delete_retention_ms=2**63 - 1)
    run(cleaning(log))
    assert list(records(batches_of(log)[0])) == [(0, NOW_MS, b"key", None, [])]


def test_a_log_emptied_by_delete_records_keeps_its_max_timestamp() -> None:
    log = Replica().log
    log.append_as_leader(build_batch([(NOW_MS, None, b"")]), 0, NOW_MS)
    log.request_start(1)
    assert run(log.max_timestamp(1)) == (NOW_MS, 0, 0)

"""A consumer passes the segments that compaction has left without records."""

import pytest

from kafkawire.errors import KafkaError
from kafkawire.records import headers
from logstore.disk.files import LOG, path_of
from logstore.log import Log
from logstore.steps import run
from tests.replication.conftest import Bench
from tests.replication.test_missed_purges import cleaning, put


@pytest.fixture
def compacted() -> Bench:
    """Twenty segments of one batch. Only the last two have a record."""
    bench = Bench()
    bench.create((1,), cleanup_policy="compact")
    for number in range(20):
        put(bench, b"key", b"%d" % number)
    run(cleaning(bench, 1, 0))
    assert bench.partition(1).log.segment_count == 20
    return bench


def consumed(bench: Bench, offset: int) -> list[tuple[int, int]]:
    """The last offset and the number of records of each batch in one response."""
    records = bench.partition(1).read(offset, 1 << 20).records
    while records.awaited is not None:
        load = records.awaited
        load()
        load.finish()
        records = bench.partition(1).read(offset, 1 << 20).records
    return [(header.last_offset, header.record_count) for _, header in headers(records.bytes())]


def test_one_response_passes_all_emptied_segments(compacted: Bench) -> None:
    assert [consumed(compacted, offset) for offset in (0, 17, 18, 19)] == [[(18, 1)]] * 3 + [[(19, 1)]]


def test_the_last_emptied_segment_below_the_limit_is_read(compacted: Bench) -> None:
    assert [compacted.partition(1).log.skip_empty_segments(0, limit) for limit in (1, 5)] == [0, 4]


def test_a_missing_segment_is_not_passed(compacted: Bench) -> None:
    log = compacted.partition(1).log
    storage = log._content.segments.files.storage
    storage.remove(path_of(log.directory, 18, LOG))
    found = Log.open(storage, log.directory, log.config, now_ms=0, recovery_point=20)
    assert (found.end_offset, found.skip_empty_segments(0, 20)) == (20, 18)
    with pytest.raises(KafkaError):
        found.read(18, 1000, up_to=20)

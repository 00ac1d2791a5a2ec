"""A waiting fetch rereads only changed partitions, with the same result as rereading all."""

from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kraft.server.broker.handlers.records.fetched import FetchResults
from logstore.segments.slices import EMPTY_SLICE, LogSlice

BATCH = 100
COUNT = 1500
PARTS = [FetchPartition("t", index, -1, 0, -1, -1, 10 * BATCH) for index in range(COUNT)]


class Logs:
    """Partitions of single-record batches of BATCH bytes. Counts the reads."""

    def __init__(self) -> None:
        self.batches = [0] * COUNT
        self.looks = 0

    def read(
        self,
        part: FetchPartition,
        _name: str | None,
        max_bytes: int,
        *,
        read_committed: bool,
        at_least_one: bool,
    ) -> FetchResult:
        self.looks += 1
        assert not read_committed
        end = self.batches[part.partition]
        count = max(0, min(end, min(max_bytes, part.max_bytes) // BATCH))
        if end > 0 and not count and at_least_one:
            count = 1
        records = LogSlice(EMPTY_SLICE.file, 0, count * BATCH, count) if count else EMPTY_SLICE
        code = ErrorCode.NONE if end >= 0 else ErrorCode.NOT_LEADER_OR_FOLLOWER
        return FetchResult(part.topic, part.partition, code, end, end, 0, None, -1, records, None)


@pytest.fixture
def logs() -> Logs:
    return Logs()


def fetched(logs: Any, *, min_bytes: int = 20 * BATCH, max_bytes: int = 50 * BATCH) -> FetchResults:
    fetch = FetchRequest(-1, 500, min_bytes, max_bytes, 0, 0, -1, PARTS, [], "")
    found = FetchResults(logs, fetch, PARTS, {}, max_bytes=10**9)
    assert found.read(lambda: 0.0, 1.0)
    return found


def test_an_append_costs_one_read(logs: Logs) -> None:
    waiting = fetched(logs)
    assert logs.looks == COUNT
    for appended in range(1, 21):
        assert not waiting.is_enough
        logs.batches[7 * appended] += 1
        waiting.read_again(7 * appended)
        assert logs.looks == COUNT + appended
    assert waiting.is_enough
    assert waiting.results == fetched(logs).results


def test_much_in_one_partition_is_enough_when_its_bound_is_reached(logs: Logs) -> None:
    waiting = fetched(logs, min_bytes=5 * BATCH)
    for _ in range(4):
        logs.batches[3] += 1
        waiting.read_again(3)
    assert not waiting.is_enough
    logs.batches[3] += 1
    waiting.read_again(3)
    assert waiting.is_enough


def test_no_more_than_the_bound_is_found_however_it_comes(logs: Logs) -> None:
    waiting = fetched(logs, min_bytes=50 * BATCH)
    for index in range(100):
        logs.batches[index] = 9
        waiting.read_again(index)
        assert sum(result.records.size for result in waiting.results) <= 50 * BATCH
    assert waiting.is_enough


def test_an_error_ends_the_wait(logs: Logs) -> None:
    waiting = fetched(logs)
    logs.batches[5] = -1
    waiting.read_again(5)
    assert waiting.is_enough

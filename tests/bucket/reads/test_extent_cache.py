"""The cache of remote reads, with more readers than room."""

from collections import Counter

import pytest

from kraft.server.broker.bucket.reads import problems
from logstore.remote.extents import BucketError, Extent, MissingObjectError
from logstore.remote.reads.cache import (
    ENTRY_BYTES,
    MAX_UNAWAITED,
    MIN_STAY,
    STARVES_ASKING,
    WANTED_FOR,
    ExtentCache,
)
from logstore.segments.loads import WouldWait


def extent(number: int, size: int = 100) -> Extent:
    return Extent(f"data/{number}", 0, size, 0)


class Cache(ExtentCache):
    def __init__(self, room: int) -> None:
        super().__init__(room * (100 + ENTRY_BYTES), 10.0, lambda: None, lambda *_: None)
        self.loaded: list[Extent] = []

    def has(self, wanted: Extent, *, waits: bool = False) -> bool:
        try:
            return bool(self.get(wanted, b""))
        except WouldWait as wait:
            wait.load.join(tuple)
            if not waits:
                wait.load.leave(tuple)
            return False

    def serve(self, seconds: float = 0.0) -> None:
        self.tick(self.now + seconds)
        while running := list(iter(lambda: self.next_request(10), None)):
            assert self.size <= max(self.capacity, running[0].extent.size + ENTRY_BYTES)
            for request in running:
                self.loaded.append(request.extent)
                self.end(request, bytes(request.extent.size))


def test_a_consumer_of_ten_times_more_partitions_than_fit_loads_each_segment_once() -> None:
    cache = Cache(10)
    parts_left = Counter(dict.fromkeys(map(extent, range(100)), 4))
    for _ in range(41):
        for cached in filter(cache.has, +parts_left):
            parts_left[cached] -= 1
            if not parts_left[cached]:
                cache.finish(cached)
        cache.serve(0.125)
    assert (parts_left.total(), len(cache.loaded)) == (0, 100)


@pytest.mark.parametrize(("waits", "seconds"), [(True, MIN_STAY), (False, STARVES_ASKING)])
@pytest.mark.parametrize("size", [100, 10**6])
def test_slow_readers_starve_nobody(waits: bool, seconds: float, size: int) -> None:
    cache = Cache(2)
    while extent(2, size) not in cache.loaded and cache.now < 60:
        cache.has(extent(0))
        cache.has(extent(1))
        cache.serve()
        cache.has(extent(2, size), waits=waits)
        cache.serve(0.25)
    assert cache.now == seconds


def test_read_ahead_gives_way_and_evicts_nothing_in_use() -> None:
    cache = Cache(10)
    for number in range(20):
        cache.read_ahead(extent(number), b"")
    running = list(iter(lambda: cache.next_request(10), None))
    assert len(running) == 9
    cache.has(extent(19))
    for request in running:
        cache.end(request, bytes(100))
    cache.serve(2 * MIN_STAY)
    assert cache.loaded == [extent(19)]


@pytest.mark.parametrize(("seconds", "loaded"), [(0.0, MAX_UNAWAITED), (WANTED_FOR, 0)])
def test_requests_without_a_reader_are_limited_and_expire(seconds: float, loaded: int) -> None:
    cache = Cache(10**6)
    for number in range(2 * MAX_UNAWAITED):
        cache.has(extent(number))
    cache.serve(seconds)
    assert len(cache.loaded) == loaded


def test_each_cause_is_reported_once_and_ends() -> None:
    noted = []
    now = 0.0
    reported = problems.ReadProblems(lambda *note: noted.append(note), lambda: now)
    for number in [*range(100)] * 2:
        reported.failed(extent(number), MissingObjectError("missing"))
    for number in range(100):
        reported.failed(extent(number), BucketError(f"timeout of {number}"))
        reported.succeeded(extent(0))
    assert noted[problems.MAX_OBJECTS :] == [(problems.STORE, "timeout of 0")]
    now = problems.ENDS_AFTER_SUCCESS
    reported.expire()
    assert noted[problems.MAX_OBJECTS + 1 :] == [("reads of data/0", None), (problems.STORE, None)]
    now = problems.ENDS_UNASKED
    reported.expire()
    assert not any(dict(noted).values())

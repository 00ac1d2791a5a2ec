"""Reads that are not at hand: their loads, their progress, and what they leave in the page cache."""

import mmap
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from chaos.simulation.page_cache import PAGE, ForgetfulCache
from kafkawire.errors import KafkaError
from kafkawire.records import build_batch
from kafkawire.steps import run_to_end
from logstore.config import LogConfig
from logstore.disk import memory_share
from logstore.disk.memory import MemoryFile, MemoryStorage
from logstore.disk.page_cache import BUFFER, MAX_MAPPINGS, PIECE, PageCache, SystemCache
from logstore.disk.storage import LocalStorage, StorageError
from logstore.log import Log, LogSlice
from logstore.segments import cold_ranges
from logstore.segments.loads import MAX_LOADS, Load
from logstore.steps import LogSteps

NOW_MS = 1_700_000_000_000
BATCHES = 100
BATCH = len(build_batch([(NOW_MS, b"k", bytes(1000))]))
FIRST_SEGMENT = "t-0/00000000000000000000.log"


class ColdLog:
    """A log of two segments of which nothing is cached. `waits` counts the cold reads outside threads."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, forgetting: float = 0.0) -> None:
        for name, size in (("SMALLEST_LOAD", 2048), ("READ_AHEAD", 8192), ("KEPT_BEHIND", 4096)):
            monkeypatch.setattr(cold_ranges, name, size)
        self.storage = MemoryStorage(random.Random(0))
        config = LogConfig(segment_bytes=90 * BATCH)
        self.log = Log.open(self.storage, "t-0", config, now_ms=NOW_MS)
        for number in range(BATCHES):
            self.log.append_as_leader(
                build_batch([(NOW_MS + number, b"k", bytes(1000))]), number // 7, NOW_MS
            )
        self.log.integrity.end_freshness()
        self.log.integrity.expect_repairs()
        self.log.take_expired_files(NOW_MS)
        self.cache = ForgetfulCache(random.Random(1), forgetting)
        self.storage.cache = self.cache
        self.waits = 0
        self.bytes_on_loop = 0
        self.bad_position = -1
        self._is_in_thread = False
        read_at = MemoryFile.read_at

        def counting(file: MemoryFile, position: int, size: int) -> bytes:
            data = read_at(file, position, size)
            if not self._is_in_thread:
                self.waits += not self.storage.cache.has(file, position, len(data))
                self.bytes_on_loop += len(data)
            if file.path == FIRST_SEGMENT and position <= self.bad_position < position + size:
                raise StorageError(file.path, "Input/output error")
            return data

        monkeypatch.setattr(MemoryFile, "read_at", counting)

    def in_thread(self, work: Callable[[], Any]) -> Any:
        self._is_in_thread = True
        try:
            return work()
        finally:
            self._is_in_thread = False

    def read(self, offset: int, size: int = 5000, after: Callable[[Load], object] = id) -> LogSlice:
        for _ in range(MAX_LOADS + 1):
            found = self.log.read_at_hand(offset, size, self.log.end_offset)
            if found.awaited is None:
                return found
            self.in_thread(found.awaited)
            found.awaited.finish()
            after(found.awaited)
        pytest.fail("the read makes no progress")

    def read_all(self, size: int = 5000) -> tuple[bytes, int]:
        """The bytes up to the end or the first damage, and the offset reached."""
        data = b""
        offset = 0
        try:
            while offset < BATCHES:
                found = self.read(offset, size)
                data = data + found.bytes()
                offset = found.next_offset
        except KafkaError:
            assert self.log.integrity.damaged
        return data, offset

    def take(self, steps: LogSteps[Any]) -> Any:
        return run_to_end(steps, lambda step: None if step is None else self.in_thread(step))


@pytest.mark.parametrize("forgetting", [0.0, 0.3, 1.0])
@pytest.mark.parametrize("size", [1, 5000, 1 << 30])
def test_a_cold_log_gives_the_same_bytes_without_a_wait(
    monkeypatch: pytest.MonkeyPatch, forgetting: float, size: int
) -> None:
    cold = ColdLog(monkeypatch, forgetting)
    read = cold.read_all(size)
    cold.storage.cache = PageCache()
    assert (read, len(read[0]), cold.waits) == (cold.read_all(), BATCHES * BATCH, 0)


def test_a_load_verifies_its_batches_for_one_read(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    assert (cold.read(91).next_offset, cold.bytes_on_loop) == (95, 0)
    cold.storage.flip_bit("t-0/00000000000000000090.log", 8 * (3 * BATCH + 500))
    assert cold.read(91).next_offset == 93


def test_an_eviction_after_each_load_costs_no_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    assert cold.read(42, after=lambda _: cold.cache.pages.clear()).verify()
    assert cold.waits == 0


def test_a_read_waits_for_the_disk_if_all_its_loads_are_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    assert ColdLog(monkeypatch, 1.0).read(42, after=lambda load: load.discard()).next_offset == 46


@pytest.mark.parametrize("byte", [0, 6, 7, 10, 16, 18, 500])
@pytest.mark.parametrize("batch", [28, 30, 31, 32])
def test_damage_ends_a_cold_read_where_it_ends_a_cached_read(batch: int, byte: int) -> None:
    reads = []
    for is_cached in (True, False):
        with pytest.MonkeyPatch.context() as monkeypatch:
            cold = ColdLog(monkeypatch)
            cold.storage.cache = PageCache() if is_cached else cold.cache
            cold.storage.flip_bit(FIRST_SEGMENT, 8 * (batch * BATCH + byte) + 6)
            reads.append(cold.read_all())
    (cached, _), (loaded, end) = reads
    assert cached.startswith(loaded) or loaded.startswith(cached)
    assert batch - 5 <= end <= batch


def test_a_failed_load_is_damage_only_near_the_bad_sector(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch, 1.0)
    cold.bad_position = 50 * BATCH
    assert 40 <= cold.read_all(1)[1] <= 50
    assert (cold.log.view.has_failed_reads, cold.waits) == (True, 0)


def test_a_truncation_voids_the_loads_before_it(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch, 1.0)
    load = cold.log.read_at_hand(95, 5000, BATCHES).awaited
    assert load is not None
    load()
    cold.log.truncate_to(95)
    cold.log.append_as_leader(build_batch([(NOW_MS, b"k", b"n" * 1000)]), 99, NOW_MS)
    cold.log.integrity.end_freshness()
    load.finish()
    assert b"n" * 1000 in cold.read(95).bytes()


def test_a_load_at_the_end_of_a_file_does_not_shorten_a_read_after_an_append(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cold = ColdLog(monkeypatch, 1.0)
    last = cold.read(BATCHES - 1)
    cold.log.append_as_leader(build_batch([(NOW_MS, b"k", bytes(5000))]), 99, NOW_MS)
    assert len(last.file.read_at(last.position, cold_ranges.SMALLEST_LOAD)) == cold_ranges.SMALLEST_LOAD


def test_a_load_outlives_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    woken = []
    first, second = (cold.log.read_at_hand(95, 5000, BATCHES).awaited for _ in range(2))
    assert first is not None
    assert second is not None
    assert (first.join(lambda: woken.append(1)), second.join(lambda: woken.append(2))) == (True, False)
    cold.log.close()
    cold.storage.remove_directory("t-0")
    first()
    first.finish()
    assert (woken, cold.storage.exists("t-0")) == ([1, 2], False)


def test_a_backlog_is_dropped_from_the_cache_and_the_cached_tail_stays(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cold = ColdLog(monkeypatch)
    cold.cache.pages[FIRST_SEGMENT] = set(tail := range(70 * BATCH // PAGE, 90 * BATCH // PAGE + 1))
    cold.read_all()
    assert min(cold.cache.pages[FIRST_SEGMENT]) > 50 * BATCH // PAGE
    assert cold.cache.pages[FIRST_SEGMENT].issuperset(tail[10:])


@pytest.mark.parametrize(("limit", "largest"), [(None, 1 << 20), (128 << 20, (1 << 20) // 31)])
def test_a_small_container_reads_little_ahead(
    monkeypatch: pytest.MonkeyPatch, limit: int | None, largest: int
) -> None:
    monkeypatch.setattr(memory_share, "_share", limit)
    cold = ColdLog(monkeypatch)
    offset = 0
    loads = []
    monkeypatch.setattr(cold_ranges, "READ_AHEAD", 1 << 20)
    while offset < BATCHES:
        offset = cold.read(offset, after=loads.append).next_offset
    assert max(each.wanted.end - each.wanted.start for each in loads if hasattr(each, "wanted")) == largest


@pytest.mark.parametrize("forgetting", [0.0, 1.0])
def test_searches_by_time_do_not_wait(monkeypatch: pytest.MonkeyPatch, forgetting: float) -> None:
    cold = ColdLog(monkeypatch, forgetting)
    cold.log.request_start(3)
    assert cold.take(cold.log.offset_for_time(NOW_MS + 57, up_to=BATCHES)).offset == 57
    assert cold.take(cold.log.max_timestamp(30)).offset == 29
    assert (cold.waits, cold.log.loads.finished) == (0, {})


def test_scrubbing_leaves_nothing_in_the_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    cold.log.integrity.mark_all_unchecked()
    cold.take(cold.log.integrity.scrub(10_000))
    assert (cold.waits, any(cold.cache.pages.values()), cold.log.integrity.damaged) == (0, False, {})


def test_the_systems_cache_has_written_pages_and_no_others(tmp_path: Path) -> None:
    storage = LocalStorage()
    file = storage.open(f"{tmp_path}/file", create=True)
    file.write_at(0, bytes(2 * mmap.PAGESIZE))
    file.truncate(1 << 26)
    assert storage.cache.has(file, 100, mmap.PAGESIZE)
    assert not storage.cache.has(file, 100, 1 << 25)
    file.close()
    assert not storage.cache.has(file, 0, 1)


@pytest.mark.parametrize("size", [1, PIECE, 2 * PIECE + 1, BUFFER, BUFFER + 1])
@pytest.mark.parametrize("position", [5, BUFFER])
def test_a_sequential_fill_reads_up_to_the_end_of_the_file(tmp_path: Path, position: int, size: int) -> None:
    storage = LocalStorage()
    content = random.Random(0).randbytes(BUFFER + PIECE + 7)
    file = storage.open(f"{tmp_path}/file", create=True)
    file.write_at(0, content)
    assert bytes(storage.cache.fill(file, position, size, is_sequential=True)) == content[position:][:size]
    file.close()
    with pytest.raises(StorageError):
        storage.cache.fill(file, position, size, is_sequential=True)


def test_a_fill_reuses_only_released_memory(tmp_path: Path) -> None:
    cache = SystemCache()
    file = LocalStorage().open(f"{tmp_path}/file", create=True)
    file.write_at(0, b"abc")
    first, second = (cache.fill(file, position, 1, is_sequential=True) for position in (0, 1))
    assert (first, second) == (b"a", b"b")
    cache.release(first)
    third = cache.fill(file, 2, 1, is_sequential=True)
    assert (second, third, third.obj is first.obj) == (b"b", b"c", True)
    file.close()


def test_kept_bytes_outlast_the_next_load(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    buffer = bytearray(1 << 20)

    class OneBuffer(ForgetfulCache):
        def fill(self, file: Any, position: int, size: int, *, is_sequential: bool) -> memoryview:
            data = super().fill(file, position, size, is_sequential=is_sequential)
            buffer[: len(data)] = data
            return memoryview(buffer)[: len(data)]

    cold.storage.cache = OneBuffer(random.Random(1), 1.0)
    first = cold.read(0)
    second = cold.read(42)
    assert (first.verify(), second.verify(), cold.waits) == (True, True, 0)


def test_probes_see_a_file_grow_and_shrink_at_any_position(tmp_path: Path) -> None:
    storage = LocalStorage()
    file = storage.open(f"{tmp_path}/file", create=True)
    for position in (1 << 20, (1 << 27) - 50, 1 << 31, 1 << 26, 0):
        assert not storage.cache.has(file, position, 100)
        file.write_at(position, bytes(100))
        assert storage.cache.has(file, position, 100)
        file.truncate(0)
        assert not storage.cache.has(file, position, 100)
    file.close()


@pytest.mark.skipif(not Path("/proc/self/maps").exists(), reason="needs /proc")
def test_probes_keep_few_files_mapped_and_no_closed_file(tmp_path: Path) -> None:
    storage = LocalStorage()
    maps = Path("/proc/self/maps")
    files = [storage.open(f"{tmp_path}/{number}", create=True) for number in range(MAX_MAPPINGS + 10)]
    for file in files:
        storage.cache.has(file, 0, 1)
    assert 0 < maps.read_text().count(str(tmp_path)) <= MAX_MAPPINGS
    for file in files:
        file.close()
    assert str(tmp_path) not in maps.read_text()


def test_each_cached_read_asks_the_cache_once(monkeypatch: pytest.MonkeyPatch) -> None:
    cold = ColdLog(monkeypatch)
    probes = []
    monkeypatch.undo()

    class FullCache(PageCache):
        def has(self, file: Any, position: int, size: int) -> bool:
            probes.append(position)
            return True

    cold.storage.cache = FullCache()
    offset = cold.read(0).next_offset
    for _ in range(2):
        probes.clear()
        offset = cold.read(offset).next_offset
        assert len(probes) == 1

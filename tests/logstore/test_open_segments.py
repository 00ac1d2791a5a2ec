"""A log's open files do not grow with its segments, and no file closes or changes under its user."""

import contextlib
import os
import resource
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kafkawire.records import build_batch
from kraft.server.system import open_files
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, StorageError
from logstore.log import Log
from logstore.steps import run

OpenLog = Callable[..., Log]
NOW_MS = 1_700_000_000_000
DAY_MS = 86_400_000
CONFIG = LogConfig(segment_ms=3_600_000, cleanup_policy="compact,delete")
SEGMENTS = 40


def fill(log: Log, count: int = SEGMENTS, value: bytes = b"v") -> None:
    """Import old records, each of which starts a segment."""
    for _ in range(count):
        timestamp = NOW_MS - (1000 - log.end_offset) * DAY_MS
        log.append_as_leader(build_batch([(timestamp, b"k", value)]), 0, NOW_MS)


def sync(log: Log) -> None:
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)


def read_all(log: Log) -> list[bytes]:
    slices = [log.read(offset, 1, up_to=log.end_offset) for offset in range(log.end_offset)]
    return [found.bytes() for found in slices]


@contextlib.contextmanager
def few_files() -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    free = [os.open(os.devnull, os.O_RDONLY) for _ in range(10)]
    for descriptor in free:
        os.close(descriptor)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(free) + 1, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_a_log_works_with_fewer_descriptors_than_segments(tmp_path: Path) -> None:
    def open_log(*, clean: bool) -> Log:
        return Log.open(LocalStorage(), str(tmp_path), CONFIG, now_ms=NOW_MS, clean=clean)

    with few_files():
        log = open_log(clean=False)
        fill(log)
        assert log.segment_count == SEGMENTS
        written = read_all(log)
        log.close(clean=False)
        log = open_log(clean=False)
        sync(log)
        log.close()
        log = open_log(clean=True)
        while log.integrity.needs_scrub:
            run(log.integrity.scrub(4096))
        assert read_all(log) == written
        assert run(log.offset_for_time(NOW_MS - 970 * DAY_MS, up_to=SEGMENTS)) is not None
        log.truncate_to(SEGMENTS - 15)
        fill(log, 15)
        sync(log)
        run(log.compaction.clean(SEGMENTS, NOW_MS, memory=1_000_000))
        assert log.compaction.cleaned_to == SEGMENTS - 1
        assert log.apply_retention(NOW_MS + 8 * DAY_MS, SEGMENTS) == 3
        log.close()


def test_an_idle_log_holds_one_descriptor(tmp_path: Path) -> None:
    log = Log.open(LocalStorage(), str(tmp_path), CONFIG, now_ms=NOW_MS)
    before = open_files.count()
    fill(log, 5)
    sync(log)
    read_all(log)
    log.delete_expired_files(NOW_MS)
    assert open_files.count() <= before
    log.close()


def test_a_closed_log_keeps_nothing_open_for_an_unfinished_sync(tmp_path: Path) -> None:
    before = open_files.count()
    log = Log.open(LocalStorage(), str(tmp_path), CONFIG, now_ms=NOW_MS)
    fill(log, 4)
    assert len(log.files_to_sync()) > 3 * 4
    log.close(clean=False)
    assert open_files.count() <= before


def test_a_descriptor_stays_open_while_a_send_holds_it(tmp_path: Path) -> None:
    log = Log.open(LocalStorage(), str(tmp_path), CONFIG, now_ms=NOW_MS)
    fill(log, 6)
    first = log.read(0, 1, up_to=6)
    descriptor = first.file.fileno()
    written = read_all(log)
    log.close()
    assert os.pread(descriptor, first.size, first.position) == written[0]
    assert first.file.fileno() == -1


def test_a_slow_reader_keeps_its_bytes_through_cleanings_and_retention(open_log: OpenLog) -> None:
    log = open_log(config=CONFIG)
    started = []
    for _ in range(3):  # each cleaning gives the first segment's name to another file
        fill(log, 4)
        found = log.read(0, 1, up_to=log.end_offset)
        started.append((found, found.bytes()))
        sync(log)
        run(log.compaction.clean(log.end_offset, NOW_MS, memory=1_000_000))
    assert log.apply_retention(NOW_MS + 8 * DAY_MS, log.end_offset)
    assert log.delete_expired_files(NOW_MS) == 0
    assert [found.bytes() for found, _ in started] == [data for _, data in started]


def test_a_slow_reader_gets_nothing_of_a_later_log_with_the_same_name(
    open_log: OpenLog, memory: MemoryStorage
) -> None:
    log = open_log(config=CONFIG)
    fill(log, 6, b"old")
    first = log.read(0, 1, up_to=6)
    read_all(log)
    log.retire()
    memory.rename(log.directory, f"{log.directory}-delete")
    fill(open_log(config=CONFIG), 6, b"new")
    with pytest.raises(StorageError):
        first.bytes()


def test_a_sync_covers_segments_that_gave_up_their_descriptors(
    open_log: OpenLog, memory: MemoryStorage
) -> None:
    log = open_log(config=CONFIG)
    fill(log)
    written = read_all(log)
    sync(log)
    memory.crash()
    assert read_all(open_log(config=CONFIG, recovery_point=SEGMENTS)) == written


def test_a_shorter_delay_reaches_segments_that_wait_for_their_removal(open_log: OpenLog) -> None:
    log = open_log(segment_ms=1, file_delete_delay_ms=DAY_MS)
    fill(log, 3)
    log.apply_retention(NOW_MS, 3)
    assert log.delete_expired_files(NOW_MS) == 0
    log.config = LogConfig(file_delete_delay_ms=10)
    assert log.delete_expired_files(NOW_MS + 10) == 3


def test_readers_of_many_logs_leave_descriptors_for_writers(tmp_path: Path) -> None:
    logs = [Log.open(LocalStorage(), f"{tmp_path}/t-{index}", CONFIG, now_ms=NOW_MS) for index in range(8)]
    written = []
    for log in logs:
        fill(log, 4, log.directory.encode())
        sync(log)
        written.append(read_all(log))
        log.delete_expired_files(NOW_MS)
    with few_files():
        assert [read_all(log) for log in logs] == written
        logs[0].truncate_to(2)
        fill(logs[0], 2, logs[0].directory.encode())
        sync(logs[0])
        assert read_all(logs[0]) == written[0]
    for log in logs:
        log.close()


def test_no_other_thread_opens_a_segment(open_log: OpenLog) -> None:
    """A cleaning may give the segment's name to another file at that moment."""
    log = open_log(config=CONFIG)
    fill(log, 6)
    segments = log.view.segments
    thread_steps = 0
    log.integrity.mark_all_unchecked()
    for step in log.integrity.scrub(1000):
        if step is not None:
            before = [segment.file.held for segment in segments]
            step()
            assert all(segment.file.held is held for segment, held in zip(segments, before, strict=True))
            thread_steps += 1
    assert thread_steps

"""A log that opens from its summary equals the log that opens from its files."""

import contextlib
import os
import random
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossStorage
from kafkawire.errors import KafkaError
from kafkawire.records import build_batch, read_header, stamp
from logstore.checkpoints import read_epochs
from logstore.config import LogConfig
from logstore.disk.files import ENTRIES, LOG, OFFSET_INDEX, path_of
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, Storage
from logstore.log import Log, LogAppendInfo
from logstore.recovery import summary as summaries
from logstore.recovery.summary import LogSummary
from logstore.segments import segment_files
from tests.rotten_logs import WITH_ENTRIES, filled

NOW_MS = 1_700_000_000_000
CONFIG = LogConfig(segment_bytes=1500, index_interval_bytes=200, retention_ms=-1)
DIRECTORY = "/data/t-0"


def append(log: Log, epoch: int = 0, **producer: int) -> LogAppendInfo:
    batch = build_batch([(NOW_MS + log.end_offset * 7 % 11, None, b"v" * 30)] * 2, **producer)
    appended = log.append_as_leader(bytearray(batch), epoch, NOW_MS)
    assert isinstance(appended, LogAppendInfo)
    return appended


def sync(log: Log) -> None:
    end = log.end_offset
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(end)


def close(log: Log) -> LogSummary | None:
    log.prepare_summary()
    if log.needs_sync:
        sync(log)
    summary = log.close_with_summary()
    return msgspec.msgpack.decode(msgspec.msgpack.encode(summary), type=LogSummary | None)


def restored(
    storage: Storage, summary: LogSummary | None, directory: str = DIRECTORY, *, committed: bool = False
) -> Log | None:
    assert summary is not None
    high_watermark = summary.end_offset if committed else 0
    return Log.from_summary(storage, directory, CONFIG, summary, NOW_MS, 0, high_watermark=high_watermark)


def answers(log: Log) -> Any:
    """All that a reader can learn of a log: its batches with their epochs, its producers and its size."""
    offsets = range(log.start_offset, log.end_offset)
    return (
        [(log.read(at, 1, up_to=log.end_offset).bytes(), log.epoch_at(at)) for at in offsets],
        sorted((state.producer_id, state.last_sequence, state.last_offset) for state in log.producers),
        log.size,
    )


@pytest.mark.parametrize("small", [0, 1 << 20], ids=["indexes in files", "indexes in the summary"])
@pytest.mark.parametrize("seed", range(12))
def test_starts_with_and_without_a_summary_keep_the_log(
    seed: int, small: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(summaries, "SMALL_SEGMENT", small)
    rng = random.Random(seed)
    storage = MemoryStorage(rng)
    log = Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS)
    epoch = 0
    for _ in range(12):
        for _ in range(rng.choice((0, 1, 9))):
            epoch += rng.random() < 0.2
            known = log.producers.get(7)
            sequence = 0 if known is None else known.last_sequence + 1
            append(log, epoch, producer_id=7, producer_epoch=0, base_sequence=sequence)
        if rng.random() < 0.3:
            log.truncate_to(rng.randint(0, log.end_offset))
        before = answers(log)
        end = log.end_offset
        summary = close(log)
        storage.crash()
        if summary is not None and rng.random() < 0.7:
            log = restored(storage, summary, committed=rng.random() < 0.7)
        else:
            clean = rng.random() < 0.5
            log = Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, recovery_point=end, clean=clean)
        assert (log.recovered, answers(log)) == (None, before)


def test_a_restored_log_knows_the_last_five_batches_of_a_producer(open_log, memory: MemoryStorage) -> None:
    log = open_log(config=CONFIG)
    for sequence in range(0, 10, 2):
        append(log, producer_id=7, producer_epoch=0, base_sequence=sequence)
    log = restored(memory, close(log))
    again = append(log, producer_id=7, producer_epoch=0, base_sequence=0)
    assert (again.duplicate, again.first_offset) == (True, 0)


def test_an_untouched_log_needs_no_sync_and_keeps_its_summary(open_log, memory: MemoryStorage) -> None:
    log = open_log(config=CONFIG)
    append(log)
    first = close(log)
    log = restored(memory, first)
    log.prepare_summary()
    assert not log.needs_sync
    assert log.close_with_summary() == first


def test_an_epoch_without_records_leaves_the_checkpoint_before_records_follow(open_log, memory) -> None:
    log = open_log(config=CONFIG)
    append(log, 1)
    log.assign_epoch(5)
    log = restored(memory, close(log))
    append(log, 1)
    sync(log)
    assert read_epochs(memory, DIRECTORY) == [(1, 0)]


def test_a_log_that_changes_after_its_preparation_gets_no_summary(open_log) -> None:
    log = open_log(config=CONFIG)
    log.prepare_summary()
    append(log)
    sync(log)
    assert log.close_with_summary() is None


@pytest.mark.parametrize("number", [0, 1])
@pytest.mark.parametrize("harm", ["remove", "shorten", "replace"])
def test_a_changed_segment_voids_the_summary(place: tuple[Storage, str], harm: str, number: int) -> None:
    storage = place[0]
    directory = f"{place[1]}/t-0"
    log = Log.open(storage, directory, CONFIG, now_ms=NOW_MS)
    while log.segment_count < 2:
        append(log)
    summary = close(log)
    path = path_of(directory, summary.segments[number].base_offset, LOG)
    file = storage.open(path)
    if harm == "remove":
        storage.remove(path)
    elif harm == "shorten":
        file.truncate(file.size() - 1)
    else:
        copy = storage.open(f"{path}.copy", create=True)
        copy.write_at(0, file.read_at(0, file.size()))
        copy.close()
        storage.rename(f"{path}.copy", path)
    file.close()
    assert restored(storage, summary, directory) is None


@pytest.mark.parametrize("byte", [7, 11, 15, 70], ids=["offset", "length", "epoch", "record"])
def test_rot_in_an_uncommitted_last_batch_voids_the_summary(
    open_log, memory: MemoryStorage, byte: int
) -> None:
    log = open_log(config=CONFIG)
    append(log)
    position = log.size
    append(log)
    summary = close(log)
    memory.flip_bit(path_of(DIRECTORY, 0, LOG), 8 * (position + byte))
    assert restored(memory, summary) is None


@pytest.mark.parametrize("scrubs_first", [False, True])
@pytest.mark.parametrize("appends", [0, 1])
@pytest.mark.parametrize("earlier", [0, 2])
def test_rot_in_a_committed_last_batch_is_never_served(
    memory, do_all, earlier: int, appends: int, scrubs_first: bool
) -> None:
    for bit in (*range(8 * 17), *range(8 * 17, 8 * 75, 23)):
        directory = f"/data/t-{bit}"
        log = Log.open(memory, directory, CONFIG, now_ms=NOW_MS)
        for _ in range(earlier):
            append(log)
        position = log.size
        offset = append(log).first_offset
        written = log.read(offset, 1, up_to=log.end_offset).bytes()
        summary = close(log)
        memory.flip_bit(path_of(directory, 0, LOG), 8 * position + bit)
        log = restored(memory, summary, directory, committed=True)
        for _ in range(appends):
            append(log)
        if scrubs_first:
            do_all(log.integrity.scrub(4096))
        served = []
        for at in (offset, offset + 1):
            with contextlib.suppress(KafkaError):
                served.append(log.read(at, 1, up_to=log.end_offset).bytes())
        do_all(log.integrity.scrub(4096))
        assert served == ([] if log.integrity.damaged else [written] * 2), bit


@pytest.mark.linux
def test_a_committed_log_opens_no_file_before_its_first_use(tmp_path: Path) -> None:
    def open_files() -> list[str]:
        links = (os.path.realpath(name) for name in Path("/proc/self/fd").iterdir())
        return [link for link in links if link.startswith(directory)]

    storage = LocalStorage()
    directory = f"{tmp_path.resolve()}/t-0"
    log = Log.open(storage, directory, CONFIG, now_ms=NOW_MS)
    while log.segment_count < 3:
        append(log)
    summary = close(log)
    log = restored(storage, summary, directory, committed=True)
    log.assign_epoch(1)
    assert (log.apply_retention(NOW_MS, log.end_offset), open_files()) == (0, [])
    assert log.known_checksum(log.end_offset - 1) == summary.checksum is not None
    append(log, 1)
    assert open_files() == [path_of(directory, summary.segments[-1].base_offset, LOG)]
    log.close(clean=False)


@pytest.mark.parametrize("change", ["append", "copy", "truncate", "none"])
def test_the_summary_has_the_checksum_of_the_last_batch(open_log, memory, change: str) -> None:
    log = open_log(config=CONFIG)
    append(log)
    log = restored(memory, close(log), committed=True)
    if change != "none":
        append(log)
    if change == "copy":
        batch = bytearray(build_batch([(NOW_MS, None, b"copied")]))
        stamp(batch, 0, log.end_offset, 0)
        log.append_as_follower(batch)
    elif change == "truncate":
        log.truncate_to(2)
    last = read_header(log.read(log.end_offset - 1, 1, up_to=log.end_offset).bytes())
    assert close(log).checksum == last.crc


def test_an_index_that_was_rebuilt_in_between_does_not_outlive_its_records(open_log, memory) -> None:
    log = open_log(config=CONFIG)
    append(log)
    log = restored(memory, close(log), committed=True)
    log._content.segments.active.rebuild_indexes()
    log = restored(memory, close(log), committed=True)
    append(log)
    assert close(log) is not None
    assert not memory.exists(path_of(DIRECTORY, 0, OFFSET_INDEX))


def test_rot_in_an_earlier_batch_is_found_by_the_verification(open_log, memory, do_all) -> None:
    log = open_log(config=CONFIG)
    append(log)
    append(log)
    summary = close(log)
    memory.flip_bit(path_of(DIRECTORY, 0, LOG), 8 * 70)
    log = restored(memory, summary)
    do_all(log.integrity.scrub(4096))
    assert log.integrity.damaged == {0: 0}
    assert close(log) is None


@pytest.mark.linux
def test_a_log_works_without_a_descriptor_of_its_own(place, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("logs_have_their_share", "descriptors_are_scarce"):
        monkeypatch.setattr(segment_files, name, lambda _: True)
    storage = place[0]
    directory = f"{place[1]}/t-0"
    log = Log.open(storage, directory, CONFIG, now_ms=NOW_MS)
    for _ in range(20):
        append(log)
    log.truncate_to(34)
    before = answers(log)
    log = restored(storage, close(log), directory)
    assert answers(log) == before
    append(log)
    active = log._content.segments.active.file
    if isinstance(storage, LocalStorage):
        assert active.held is None
        assert active.path in Path("/proc/self/maps").read_text(), "the kernel may forget a failed write"
    log.close(clean=False)
    assert directory not in Path("/proc/self/maps").read_text()


def test_a_restored_log_knows_the_aborted_transactions_of_a_small_segment() -> None:
    (replica,) = filled(replace(CONFIG, segment_bytes=1 << 20))
    aborted = replica.log.aborted_transactions(0, replica.log.end_offset)
    log = restored(replica.storage, close(replica.log))
    assert log.aborted_transactions(0, log.end_offset) == aborted != []


def test_a_barred_log_has_no_summary() -> None:
    """A summary cannot say that the producers are incomplete, so the log would lead without them."""
    (replica,) = filled(replace(CONFIG, segment_bytes=1 << 20))
    replica.log.sync()
    replica.storage.flip_bit(*replica.segments(), 8 * 70)
    log = replica.open(recovery_point=replica.log.end_offset)
    assert log.is_barred
    assert close(log) is None


@pytest.mark.parametrize("excess", [0, 1])
def test_a_log_with_excess_producers_has_no_summary(open_log, excess: int) -> None:
    log = open_log(config=CONFIG)
    for producer_id in range(summaries.MAX_PRODUCERS + excess):
        append(log, producer_id=producer_id, producer_epoch=0, base_sequence=0)
    assert (close(log) is None) == bool(excess)


@pytest.mark.parametrize("small", [0, 1 << 20], ids=["indexes in files", "indexes in the summary"])
def test_a_power_loss_changes_no_segment_file_of_a_summarized_log(
    small: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(summaries, "SMALL_SEGMENT", small)
    for seed in range(5):
        storage = PowerLossStorage(random.Random(seed))
        (replica,) = filled(WITH_ENTRIES, storage=storage)
        assert close(replica.log) is not None
        kept = {path: data for path, data in storage.contents().items() if path.endswith((LOG, ENTRIES))}
        storage.crash()
        assert kept.items() <= storage.contents().items()


def test_a_summary_drops_no_file_from_the_next_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(summaries, "SMALL_SEGMENT", 0)
    log = filled(WITH_ENTRIES)[0].log
    unsynced = set(log._content.durability.unsynced)
    log.prepare_summary()
    assert set() < unsynced <= set(log._content.durability.unsynced)

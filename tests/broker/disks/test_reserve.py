"""The reserve and the ballast, and logs on a disk without a free byte."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from uuid import UUID

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks import reserve as reserve_module
from kraft.server.broker.disks.ballast import BALLAST, Ballast, Write, kind_of
from kraft.server.broker.disks.directory_states import DirectoryStates
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.offset_checkpoints import OffsetCheckpoints
from kraft.server.broker.disks.reserve import (
    FIRST_BALLAST,
    RAN_OUT_FOR,
    DiskReserve,
    Volume,
    automatic_reserve,
)
from logstore.checkpoints import LEADER_EPOCHS, LOG_STARTS, RECOVERY_POINTS, read_offsets, write_offsets
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageFullError
from logstore.log import Log
from logstore.steps import run
from replication.replicas import NoRoomForLogError
from tests.waiting import until

MIB = 1 << 20
ROOT = "data"
TOPIC_ID = UUID(int=1)
SEGMENT = f"{0:020}.log"


@pytest.fixture
def storage() -> MemoryStorage:
    made = MemoryStorage(random.Random(1), capacity=64 * MIB)
    made.make_directory(ROOT)
    return made


def take_last_byte(storage: MemoryStorage) -> None:
    storage.capacity = storage.used


def filled_log(storage: MemoryStorage, segment_bytes: int = MIB) -> Log:
    """Six records, two in each of three leader epochs."""
    log = Log.open(storage, f"{ROOT}/t-0", LogConfig(segment_bytes=segment_bytes), now_ms=0)
    for offset in range(6):
        log.append_as_leader(build_batch([(0, None, bytes(1000))]), offset // 2, 0)
    return log


def sync(log: Log) -> None:
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)


@contextlib.asynccontextmanager
async def running(reserve: DiskReserve) -> AsyncIterator[None]:
    task = asyncio.create_task(reserve.run(lambda: None, keeps_ballast=True))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.mark.parametrize(
    ("total", "reserve"), [(8, 2), (64, 16), (300, 16), (10_240, 512), (20_480, 1024), (2_000_000, 1024)]
)
def test_the_reserve_suits_the_volume(total: int, reserve: int) -> None:
    assert automatic_reserve(total * MIB) == reserve * MIB


def test_a_large_disk_that_is_95_percent_full_is_not_even_tight(storage: MemoryStorage) -> None:
    volume = Volume(ROOT, Ballast(storage, ROOT))
    volume.take(256 << 30, 12 << 30, -1, 0.0)
    assert (volume.is_full, volume.is_tight) == (False, False)


def test_writes_resume_a_quarter_above_the_reserve(storage: MemoryStorage) -> None:
    volume = Volume(ROOT, Ballast(storage, ROOT))
    states = []
    for free in (100, 99, 124, 125, 100):
        volume.take(1000 * MIB, free * MIB, 100 * MIB, 0.0)
        states.append(volume.is_full)
    assert states == [False, True, True, False, False]


def test_a_write_without_space_counts_although_the_volume_seems_to_have_room(storage: MemoryStorage) -> None:
    volume = Volume(ROOT, Ballast(storage, ROOT))
    volume.has_run_out = True
    volume.take(1000 * MIB, 900 * MIB, -1, 0.0)
    assert volume.is_full
    volume.take(1000 * MIB, 900 * MIB, -1, RAN_OUT_FOR)
    assert not volume.is_full


@pytest.mark.parametrize(
    ("name", "size", "kind"),
    [
        (f"t-0/{SEGMENT}", 70, Write.RECORDS),
        (f"t-0/{SEGMENT}", 0, Write.BOOKKEEPING),
        (f"t-0/{SEGMENT}.cleaned", 70, Write.COPY),
        (f"t-0.{TOPIC_ID.hex}-future/{SEGMENT}", 70, Write.COPY),
        ("t-0", 4096, Write.NEW_LOG),
        ("t-0/partition.metadata", 40, Write.NEW_LOG),
        (f"t-0/{LEADER_EPOCHS}", 40, Write.BOOKKEEPING),
        (RECOVERY_POINTS, 40, Write.BOOKKEEPING),
        (f"__consumer_offsets-3/{SEGMENT}", 70, Write.INTERNAL_RECORDS),
        (f"__cluster_metadata-0/{SEGMENT}", 70, Write.METADATA_LOG),
    ],
)
def test_a_write_is_known_by_its_path(name: str, size: int, kind: Write) -> None:
    assert kind_of(name, size) is kind


def test_each_kind_of_write_leaves_a_part_of_the_ballast_to_the_more_important_kinds(
    storage: MemoryStorage,
) -> None:
    storage.allocate(f"{ROOT}/{BALLAST}", MIB)
    ballast = Ballast(storage, ROOT)
    for kind in Write:
        while ballast.give_way(kind, 1):
            pass
        assert storage.used == ballast.size == MIB * kind.value // 8


async def test_the_ballast_serves_the_metadata_log_but_no_client_and_grows_back(
    storage: MemoryStorage,
) -> None:
    reserve = DiskReserve(storage, [ROOT], SystemClock())
    log = filled_log(storage)
    storage.mount(reserve.make_room)
    volume = reserve.volumes[ROOT]
    storage.make_directory(f"{ROOT}/__cluster_metadata-0")
    assert not storage.exists(f"{ROOT}/{BALLAST}")
    async with running(reserve):
        await until(lambda: volume.ballast.size == FIRST_BALLAST)
        take_last_byte(storage)
        with pytest.raises(StorageFullError):
            log.append_as_leader(build_batch([(0, None, b"refused")]), 2, 0)
        storage.write_text_atomically(f"{ROOT}/__cluster_metadata-0/quorum-state", "x" * 10_000)
        assert FIRST_BALLAST - 20_000 < volume.ballast.size < FIRST_BALLAST
        await until(lambda: volume.is_full)
        storage.capacity = 64 * MIB
        await until(lambda: not volume.is_full and volume.ballast.size == FIRST_BALLAST)


async def test_the_ballast_of_an_older_node_follows_the_reserve(
    storage: MemoryStorage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reserve_module, "YOUTH", 0.0)
    reserve = DiskReserve(storage, [ROOT], SystemClock())
    async with running(reserve):
        await until(lambda: storage.used == 8 * MIB)
        reserve.configure(0)
        await until(lambda: storage.used == 0)


def test_a_log_is_synced_truncated_and_recovered_without_a_free_byte(storage: MemoryStorage) -> None:
    log = filled_log(storage)
    for step in (
        lambda: sync(log),
        lambda: log.request_start(2),
        lambda: log.truncate_to(5),
        lambda: sync(log),
    ):
        storage.capacity = 0
        step()
    assert (log.failed, log.recovery_point) == (None, 5)
    storage.crash()
    log = Log.open(storage, log.directory, log.config, now_ms=0, recovery_point=5, log_start=2)
    assert [log.epoch_at(offset) for offset in range(2, log.end_offset)] == [1, 1, 2]
    storage.capacity = None
    sync(log)
    assert storage.exists(f"{log.directory}/{LEADER_EPOCHS}")


def test_a_follower_without_space_names_no_epoch_that_it_lacks(storage: MemoryStorage) -> None:
    log = filled_log(storage)
    take_last_byte(storage)
    with pytest.raises(StorageFullError):
        log.append_as_follower(
            b"".join(build_batch([(0, None, b"")], base_offset=n, leader_epoch=n) for n in (6, 7))
        )
    assert (log.end_offset, log.latest_epoch) == (6, 2)


def test_urgent_retention_frees_the_active_segment_once_the_closed_segments_have_made_room(
    storage: MemoryStorage,
) -> None:
    log = filled_log(storage, segment_bytes=2500)
    log.request_start(6)
    take_last_byte(storage)
    for deleted in (2, 1):
        assert log.apply_retention(0, 6, urgently=True) == deleted
        assert sum(file.remove() for file in log.take_expired_files(0, urgently=True)) == deleted
    assert (log.size, log.end_offset) == (0, 6)
    assert storage.used < 1000


def test_a_checkpoint_that_cannot_be_lowered_is_removed(storage: MemoryStorage) -> None:
    LogDirectories(storage, [ROOT], SystemClock()).open("t", TOPIC_ID, 0, LogConfig())
    write_offsets(storage, ROOT, RECOVERY_POINTS, {("t", 0): 9})
    take_last_byte(storage)
    LogDirectories(storage, [ROOT], SystemClock()).open("t", TOPIC_ID, 0, LogConfig())
    assert read_offsets(storage, ROOT, RECOVERY_POINTS) is None


def test_the_log_starts_outlast_a_rewrite_without_a_free_byte(storage: MemoryStorage) -> None:
    write_offsets(storage, ROOT, LOG_STARTS, {("t", 0): 9, ("deleted", 0): 5})
    take_last_byte(storage)
    checkpoints = OffsetCheckpoints(storage, DirectoryStates([ROOT]), ())
    checkpoints.forget(("deleted", 0), lambda key: key[0] == "t")
    run(checkpoints.correction_steps())
    assert read_offsets(storage, ROOT, LOG_STARTS) == {("t", 0): 9}


class NoRoomForNames(MemoryStorage):
    """A volume whose directories cannot grow by the longer name of a deleted segment."""

    def rename(self, old: str, new: str) -> None:
        if new.endswith(".deleted"):
            raise StorageFullError(new, "No space left on device")
        super().rename(old, new)


def test_retention_needs_no_room_for_a_rename() -> None:
    storage = NoRoomForNames(random.Random(1))
    log = filled_log(storage, segment_bytes=2500)
    being_sent = log.read(0, 10_000, up_to=6)
    log.request_start(4)
    before = storage.used
    assert log.apply_retention(0, 6) == 2
    assert being_sent.verify()
    assert sum(file.remove() for file in log.take_expired_files(0, urgently=True)) == 2
    assert storage.used < before - 4000
    storage.crash()
    assert Log.open(storage, log.directory, log.config, now_ms=0).start_offset == 4


def test_a_new_log_without_room_leaves_no_file(storage: MemoryStorage) -> None:
    directories = LogDirectories(storage, [ROOT], SystemClock())
    take_last_byte(storage)
    with pytest.raises(NoRoomForLogError):
        directories.open("t", TOPIC_ID, 0, LogConfig())
    assert storage.list(ROOT) == []

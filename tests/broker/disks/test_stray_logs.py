"""Logs of topics missing from the metadata are kept for weeks, and are restored by topic id."""

import errno
import os
import random
import shutil
from pathlib import Path
from uuid import UUID

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.stray_expiry import AGES_FILE, StrayExpiry
from logstore.config import LogConfig
from logstore.disk.errors import storage_error
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, Storage, StorageError
from logstore.log import Log
from logstore.steps import run
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

ORDERS = UUID(int=7)
OTHER = UUID(int=8)


class LowerLayer(LocalStorage):
    """Refuses to rename directories, as overlayfs does for those of a container's image."""

    def rename(self, old: str, new: str) -> None:
        if Path(old).is_dir():
            raise storage_error(OSError(errno.EXDEV, os.strerror(errno.EXDEV)), old)
        super().rename(old, new)


@pytest.fixture(params=["disk", "lower layer", "memory"])
def storage(request: pytest.FixtureRequest) -> Storage:
    if request.param == "memory":
        return MemoryStorage(random.Random(1))
    return LowerLayer() if request.param == "lower layer" else LocalStorage()


@pytest.fixture
def root(storage: Storage, tmp_path: Path) -> str:
    storage.make_directory(str(tmp_path))
    return str(tmp_path)


class Process:
    """One broker incarnation that knows the named topics."""

    def __init__(self, storage: Storage, root: str, **topics: UUID) -> None:
        self.place = LogDirectories(storage, [root], SystemClock())
        self.logs: dict[str, Log] = {}
        self.partitions = []
        for name, topic_id in topics.items():
            log, high_watermark = self.place.open(name, topic_id, 0, LogConfig())
            self.logs[name] = log
            outbox = PendingWork(lambda: None)
            self.partitions.append(
                LocalReplica(
                    name,
                    (topic_id.bytes, 0),
                    log,
                    1,
                    ReplicationSettings(),
                    outbox,
                    high_watermark=high_watermark,
                )
            )
        run(self.place.stray_steps())

    def write(self, topic: str, count: int) -> None:
        log = self.logs[topic]
        for _ in range(count):
            log.append_as_leader(build_batch([(1_000, None, b"x")]), 0, 1_000)
        for part in log.files_to_sync():
            part.sync()
        log.synced_to(log.end_offset)

    def end(self) -> None:
        self.place.close(self.partitions, 1)


def test_logs_survive_any_number_of_starts_with_controllers_that_do_not_know_them(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.logs["orders"].request_start(2)
    process.end()
    for _ in range(3):
        Process(storage, root).end()
    for _ in range(2):  # another topic now has the name, and is set aside too
        wrong = Process(storage, root, orders=OTHER)
        wrong.write("orders", 1)
        wrong.end()
        Process(storage, root).end()
    right = Process(storage, root, orders=ORDERS)
    log = right.logs["orders"]
    assert (log.start_offset, log.end_offset, log.recovery_point) == (2, 5, 5)
    right.write("orders", 1)
    right.end()
    assert Process(storage, root, orders=OTHER).logs["orders"].end_offset == 2
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 6


def test_logs_that_the_first_release_set_aside_come_back(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    storage.make_directory(f"{root}/orders-0-stray")
    for name in storage.list(f"{root}/orders-0"):
        storage.rename(f"{root}/orders-0/{name}", f"{root}/orders-0-stray/{name}")
    storage.remove_directory(f"{root}/orders-0")
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 5


def test_strays_are_set_aside_one_by_one_and_nobody_waits_for_the_disk(tmp_path):
    class NeverSynced(LocalStorage):
        def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
            assert not durable
            super().write_text_atomically(path, text, durable=durable)

    root = str(tmp_path)
    process = Process(LocalStorage(), root, orders=ORDERS, other=OTHER)
    process.write("orders", 5)
    process.write("other", 5)
    process.end()
    steps = LogDirectories(NeverSynced(), [root], SystemClock()).stray_steps()
    for count in (1, 2):
        next(steps)
        assert len([name for name in os.listdir(root) if name.endswith("-stray")]) == count
    assert Process(LocalStorage(), root, orders=ORDERS).logs["orders"].end_offset == 5


def test_checkpoints_of_a_topic_that_was_made_anew_are_forgotten_at_once(tmp_path):
    class Counted(LocalStorage):
        synced = 0

        def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
            self.synced += durable
            super().write_text_atomically(path, text, durable=durable)

    def opened(storage: Storage, topic_id: UUID) -> tuple[LogDirectories, list[LocalReplica]]:
        place = LogDirectories(storage, [str(tmp_path)], SystemClock())
        partitions = []
        for index in range(9):
            log, _ = place.open("orders", topic_id, index, LogConfig())
            key = (topic_id.bytes, index)
            partitions.append(
                LocalReplica("orders", key, log, 1, ReplicationSettings(), PendingWork(lambda: None))
            )
        return place, partitions

    place, partitions = opened(LocalStorage(), ORDERS)
    for partition in partitions:
        partition.log.append_as_leader(build_batch([(1_000, None, b"x")]), 0, 1_000)
        partition.log.files_to_sync()
        partition.log.synced_to(1)
        partition.log.request_start(1)
    place.close(partitions, 1)
    storage = Counted()
    opened(storage, OTHER)
    assert storage.synced <= len(("recovery points", "high watermarks", "log starts"))
    _, returned = opened(LocalStorage(), ORDERS)
    assert {each.log.start_offset for each in returned} == {1}


def test_a_topic_may_be_deleted_while_a_new_process_opens_its_log(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    place = LogDirectories(storage, [root], SystemClock())
    steps = place.open_steps("orders", ORDERS, 0, LogConfig())
    opening = next(steps)
    assert opening is not None
    run(place.stray_steps())  # the metadata do not name the topic any more
    opening()
    with pytest.raises(StopIteration) as end:
        next(steps)
    place.delete(end.value.value[0])
    place.deleted.remove()
    assert not [name for name in storage.list(root) if "orders" in name]


def test_a_deleted_topic_is_gone_wherever_it_lies(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.place.delete(process.logs["orders"])
    anew, _ = process.place.open("orders", OTHER, 0, LogConfig())
    process.place.deleted.remove()
    assert storage.exists(anew.directory)
    assert [name for name in storage.list(root) if name.startswith("orders")] == ["orders-0"]


def test_a_move_that_was_interrupted_goes_on(tmp_path):
    """The process dies before moving the last file, both on the first attempt and when moving back."""

    class Interrupted(LowerLayer):
        def rename(self, old: str, new: str) -> None:
            if old.endswith("partition.metadata"):
                raise KeyboardInterrupt
            super().rename(old, new)

    root = str(tmp_path)
    process = Process(LowerLayer(), root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    with pytest.raises(KeyboardInterrupt):
        Process(Interrupted(), root)
    Process(LowerLayer(), root)
    with pytest.raises(KeyboardInterrupt):
        Process(Interrupted(), root, orders=ORDERS)
    assert Process(LowerLayer(), root, orders=ORDERS).logs["orders"].end_offset == 5


def test_an_operators_copy_of_a_log_is_left_alone(tmp_path: Path) -> None:
    Process(LocalStorage(), str(tmp_path), orders=ORDERS).end()
    copy = shutil.copytree(tmp_path / "orders-0", tmp_path / "orders-0.bak")
    Process(LocalStorage(), str(tmp_path), orders=ORDERS).end()
    assert copy.exists()


def test_a_partition_in_two_log_directories_is_refused(tmp_path: Path) -> None:
    paths = [str(tmp_path / name) for name in "ab"]
    for path in paths:
        Process(LocalStorage(), path, orders=ORDERS).end()
    with pytest.raises(StorageError, match=r"b/orders-0.*also in .*/a"):
        LogDirectories(LocalStorage(), paths, SystemClock())


def test_a_broker_that_lost_a_log_claims_no_clean_shutdown(storage: Storage, root: str) -> None:
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    assert LogDirectories(storage, [root], SystemClock()).clean_epoch == 1
    storage.remove_directory(f"{root}/orders-0")
    assert LogDirectories(storage, [root], SystemClock()).clean_epoch == -1


def without_named_id(storage: Storage, root: str) -> None:
    """Make the log of orders as earlier formats have it."""
    storage.remove(f"{root}/orders-0/{ORDERS.hex}.topic-id")


def test_a_log_with_an_unreadable_topic_id_is_no_proof_of_a_clean_shutdown(
    storage: Storage, root: str
) -> None:
    """The log is set aside as a stray, so the broker must not stay eligible to lead."""
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    without_named_id(storage, root)
    storage.write_text_atomically(f"{root}/orders-0/partition.metadata", "")
    place = LogDirectories(storage, [root], SystemClock())
    assert (place.clean_epoch, list(place.resumable(root))) == (-1, [])


@pytest.mark.parametrize("damage", ["flipped", "empty", "zeroed", "missing"])
def test_a_log_is_resumed_although_partition_metadata_is_damaged(storage, root, damage):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    path = f"{root}/orders-0/partition.metadata"
    intact = storage.read_text(path)
    damaged = {"flipped": intact.replace(": A", ": C"), "empty": "", "zeroed": "\0" * len(intact)}
    storage.remove(path)
    if damage in damaged:
        storage.write_text_atomically(path, damaged[damage])
    assert (ORDERS, 0) in LogDirectories(storage, [root], SystemClock()).resumable(root)
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 5
    assert storage.read_text(path) == intact


def test_a_log_without_partition_metadata_is_not_taken_for_a_namesake(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    storage.remove(f"{root}/orders-0/partition.metadata")
    namesake = Process(storage, root, orders=OTHER)
    assert namesake.logs["orders"].end_offset == 0
    namesake.end()
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 5


def test_a_log_of_an_earlier_format_gets_the_second_copy_of_its_topic_id(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    without_named_id(storage, root)
    Process(storage, root, orders=ORDERS).end()
    storage.write_text_atomically(f"{root}/orders-0/partition.metadata", "")
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 5


def test_a_replica_that_was_removed_and_assigned_again_starts_empty_for_good(storage, root):
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    drained = Process(storage, root)
    assert list(drained.place.resumable(root)) == [(ORDERS, 0)]
    log, _ = drained.place.open("orders", ORDERS, 0, LogConfig(), is_counted_on=False)
    assert log.end_offset == 0
    log.close()
    storage.remove_directory(f"{root}/orders-0")  # the new log is lost, and the old log must not stand in
    assert list(LogDirectories(storage, [root], SystemClock()).resumable(root)) == []
    assert Process(storage, root, orders=ORDERS).logs["orders"].end_offset == 0
    assert f"orders-0.{ORDERS.hex}.old-stray" in storage.list(root)


@pytest.mark.parametrize(("kept", "is_empty"), [(0, True), (10, True), (-10, False)])
def test_a_log_that_lost_records_is_reported_until_the_controllers_know(storage, root, kept, is_empty):
    process = Process(storage, root, orders=ORDERS, other=OTHER)
    process.write("orders", 5)
    process.write("other", 5)
    process.place.close([], -1)  # without the checkpoints, as after a kill
    storage.remove(f"{root}/.kafka_cleanshutdown")
    if not kept:
        process.place.checkpoints.write_recovery_points(process.partitions)
    segment = storage.open(f"{root}/orders-0/{0:020}.log")
    segment.truncate(kept % segment.size())
    segment.close()
    for _ in range(2):  # the first process ends before its first heartbeat
        process = Process(storage, root, orders=ORDERS, other=OTHER)
        assert process.place.shortened.take() == ((ORDERS, 0, is_empty),)
        assert process.place.shortened.take() == ()
        process.end()
    run(process.place.shortened.forget_steps())
    assert Process(storage, root, orders=ORDERS, other=OTHER).place.shortened.take() == ()


async def is_never_erased(_stray, _age):
    return False


async def test_a_stray_log_ends_by_its_own_age_across_restarts_unless_it_is_needed(storage, root):
    process = Process(storage, root, orders=ORDERS, needed=OTHER)
    process.write("orders", 5)
    process.write("needed", 5)
    process.end()
    left = []
    for _ in range(3):
        process = Process(storage, root)
        await StrayExpiry(process.place, lambda stray: stray.topic == "needed", is_never_erased).check(
            300, retention=600
        )
        left.append(sorted(stray.topic for stray in (await process.place.stray_logs())[root]))
        process.end()
    assert left == [["needed", "orders"], ["needed", "orders"], ["needed"]]
    process = Process(storage, root, orders=ORDERS, needed=OTHER)
    assert [process.logs[name].end_offset for name in ("orders", "needed")] == [0, 5]
    await StrayExpiry(process.place, lambda _: False, is_never_erased).check(300, retention=600)
    assert not storage.exists(f"{root}/{AGES_FILE}")


@pytest.mark.parametrize("has_checksum", [True, False])
async def test_a_corrupt_age_removes_no_stray_log(storage, root, has_checksum):
    """A file without a checksum is from an earlier release, and its ages count."""
    process = Process(storage, root, orders=ORDERS)
    process.write("orders", 5)
    process.end()
    place = Process(storage, root).place
    path = f"{root}/{AGES_FILE}"
    expiry = StrayExpiry(place, lambda _: False, is_never_erased)
    await expiry.check(1, retention=5)
    entry, checksum = storage.read_text(path).splitlines(keepends=True)
    storage.write_text_atomically(path, "8" + entry.removeprefix("0") + checksum * has_checksum)
    await expiry.check(1, retention=5)
    assert bool((await place.stray_logs())[root]) == has_checksum

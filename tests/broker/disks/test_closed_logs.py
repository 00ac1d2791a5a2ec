"""A clean stop syncs a directory's logs together, and the next start opens them from one checkpoint."""

import random
from typing import Any
from uuid import UUID

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.closed_logs import CLOSED_LOGS, read_closed_logs
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.log_syncs import LOGS_FOR_VOLUME_SYNC, LOGS_PER_ROUND_THREAD, LogSyncs
from kraft.server.broker.disks.stalls import StallDetector
from logstore.checkpoints import LOG_STARTS, RECOVERY_POINTS, clear_clean_shutdown, mark_clean_shutdown
from logstore.config import LogConfig
from logstore.disk.files import LOG, path_of, read_whole, write_whole
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, Storage, StorageError
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.power_losses import lose_power, unlucky_disk

ROOT = "data"
TOPIC_ID = UUID(int=5)
EPOCH = 9
SEGMENT = path_of(f"{ROOT}/t-0", 0, LOG)


class Watched(MemoryStorage):
    """Notes the logs' directories that are listed, and the syncs of the volume."""

    def __init__(self) -> None:
        super().__init__(random.Random(3))
        self.make_directory(ROOT)
        self.listed: set[str] = set()
        self.volume_syncs = 0

    def list(self, directory: str) -> Any:
        if directory.startswith(f"{ROOT}/t-"):
            self.listed.add(directory)
        return super().list(directory)

    def sync_volume(self, directory: str) -> Any:
        self.volume_syncs += 1
        return super().sync_volume(directory)


class Broker(list[LocalReplica]):
    """The open logs of one process."""

    def __init__(self, storage: Storage, count: int = 2, root: str = ROOT) -> None:
        self.directories = LogDirectories(storage, [root], SystemClock())
        outbox = PendingWork(lambda: None)
        settings = ReplicationSettings()
        for index in range(count):
            log, _ = self.directories.open("t", TOPIC_ID, index, LogConfig())
            self.append(LocalReplica("t", (TOPIC_ID.bytes, index), log, 1, settings, outbox))

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica:
        return self[key[1]]

    def synced(self, ends: dict[LocalReplica, int], now: float) -> list[Any]:
        for replica, end in ends.items():
            replica.synced(end, now)
        return []

    @property
    def ends(self) -> set[int]:
        return {each.log.end_offset for each in self}

    def write(self) -> Broker:
        for each in self:
            each.log.append_as_leader(bytearray(build_batch([(1, None, b"v")])), each.log.end_offset, 1)
        return self

    def syncs(self) -> LogSyncs:
        stalls = StallDetector(1000.0, 1000.0, lambda *_: None, lambda: 0.0)
        return LogSyncs(self, self.directories, SystemClock(), stalls, print, print)

    async def stop(self, *, summarizes: bool = True) -> None:
        syncs = self.syncs()
        if summarizes:
            self.directories.prepare_summaries(self)
        await syncs.sync_for_stop()
        self.directories.close(self, EPOCH)


@pytest.fixture
async def stopped() -> Watched:
    storage = Watched()
    await Broker(storage).write().write().stop()
    storage.crash()
    storage.listed.clear()
    return storage


async def test_a_start_lists_no_log_and_outdates_the_checkpoint(stopped: Watched) -> None:
    broker = Broker(stopped)
    assert (broker.ends, broker.directories.clean_epoch, stopped.listed) == ({2}, EPOCH, set())
    assert not stopped.exists(f"{ROOT}/{CLOSED_LOGS}")
    broker.write()
    stopped.kill()
    assert Broker(stopped).ends == {3}


async def test_the_checkpoint_counts_only_beside_its_own_marker(stopped: Watched) -> None:
    assert len(read_closed_logs(stopped, ROOT, EPOCH)) == 2
    clear_clean_shutdown(stopped, ROOT)
    mark_clean_shutdown(stopped, ROOT, EPOCH)
    assert read_closed_logs(stopped, ROOT, EPOCH) == {}


async def test_a_release_that_ignores_the_checkpoint_may_write_in_between(stopped: Watched) -> None:
    path = f"{ROOT}/{CLOSED_LOGS}"
    stale = read_whole(stopped, path)
    stopped.remove(path)
    await Broker(stopped).write().stop(summarizes=False)
    write_whole(stopped, path, stale)
    assert Broker(stopped).ends == {3}


@pytest.mark.parametrize("bit", [0, 40, 400, 1000])
async def test_a_corrupt_checkpoint_only_costs_time(stopped: Watched, bit: int) -> None:
    stopped.flip_bit(f"{ROOT}/{CLOSED_LOGS}", bit)
    broker = Broker(stopped)
    assert (broker.ends, len(stopped.listed), broker.directories.shortened.take()) == ({2}, 2, ())


async def test_a_removed_log_is_not_reported_and_voids_the_clean_stop(stopped: Watched) -> None:
    stopped.remove_directory(f"{ROOT}/t-0")
    directories = LogDirectories(stopped, [ROOT], SystemClock())
    assert (list(directories.resumable(ROOT)), directories.clean_epoch) == ([(TOPIC_ID, 1)], -1)
    assert directories.vanished == [("t", 0)]


@pytest.mark.parametrize("suffix", ["-delete", ".1-delete", "-stray"])
async def test_a_log_that_the_broker_has_put_away_has_not_vanished(stopped: Watched, suffix: str) -> None:
    stopped.rename(f"{ROOT}/t-0", f"{ROOT}/t-0.{TOPIC_ID.hex}{suffix}")
    assert LogDirectories(stopped, [ROOT], SystemClock()).vanished == []


async def test_a_log_from_a_backup_is_reported_until_the_controllers_know(stopped: Watched) -> None:
    whole = read_whole(stopped, SEGMENT)
    write_whole(stopped, SEGMENT, whole[: len(whole) // 2], durable=True)
    for _ in range(2):
        broker = Broker(stopped)
        assert [each.partition for each in broker.directories.shortened.take()] == [0]
        await broker.stop()


async def test_many_logs_share_one_sync_and_untouched_logs_need_none() -> None:
    storage = Watched()
    await Broker(storage, LOGS_FOR_VOLUME_SYNC).write().stop()
    storage.crash()
    broker = Broker(storage, LOGS_FOR_VOLUME_SYNC)
    assert broker.ends == {1}
    storage.fail_syncs(1, path="/t-")
    await broker.stop()
    assert storage.volume_syncs == 1


@pytest.mark.parametrize(
    ("count", "volume_syncs"), [(LOGS_FOR_VOLUME_SYNC - 1, 0), (LOGS_FOR_VOLUME_SYNC, 1)]
)
async def test_only_many_logs_are_worth_a_sync_of_the_volume(count: int, volume_syncs: int) -> None:
    storage = Watched()
    broker = Broker(storage, count).write()
    await broker.syncs().sync_for_stop()
    assert ({each.log.recovery_point for each in broker}, storage.volume_syncs) == ({1}, volume_syncs)


async def test_a_serving_broker_syncs_only_its_own_files() -> None:
    storage = Watched()
    broker = Broker(storage, LOGS_PER_ROUND_THREAD + 1).write()
    await broker.syncs().sync_many(broker)
    assert ({replica.log.recovery_point for replica in broker}, storage.volume_syncs) == ({1}, 0)


@pytest.mark.parametrize("covers", [None, lambda file: file.path != SEGMENT], ids=["no such call", "a link"])
async def test_the_files_that_a_sync_of_the_volume_has_missed_are_synced(covers: Any) -> None:
    storage = unlucky_disk(ROOT)
    storage.sync_volume = lambda _directory: covers
    broker = Broker(storage, LOGS_FOR_VOLUME_SYNC).write()
    await broker.syncs().sync_for_stop()
    lose_power(storage, keeps_names=True)
    assert len(read_whole(storage, SEGMENT)) == broker[0].log.size


async def test_a_failed_sync_of_the_volume_leaves_no_clean_marker() -> None:
    storage = Watched()
    broker = Broker(storage, LOGS_FOR_VOLUME_SYNC).write()
    storage.fail_syncs(1, path=SEGMENT)
    with pytest.raises(StorageError):
        await broker.stop()
    assert LogDirectories(storage, [ROOT], SystemClock()).clean_epoch == -1


async def test_logs_on_the_real_disk_get_summaries(tmp_path: Any) -> None:
    storage = LocalStorage()
    root = str(tmp_path)
    await Broker(storage, 3, root).write().stop()
    assert len(read_closed_logs(storage, root, EPOCH)) == 3
    broker = Broker(storage, 3, root)
    assert all(each.log.known_checksum(0) is not None for each in broker)
    await broker.stop()


async def test_a_stop_without_its_recovery_points_does_not_count_as_clean(stopped: Watched) -> None:
    stopped.remove(f"{ROOT}/{RECOVERY_POINTS}")
    assert LogDirectories(stopped, [ROOT], SystemClock()).clean_epoch == -1


async def three_segments(config: LogConfig) -> Watched:
    """A stopped broker whose log has a segment for each of the offsets 0 to 2, and starts at 1."""
    storage = Watched()
    broker = Broker(storage, 1)
    broker[0].log.config = config
    broker.write().write().write()[0].log.request_start(1)
    await broker.stop()
    return storage


@pytest.mark.parametrize("keeps_manifest", [False, True])
async def test_a_lost_first_segment_does_not_raise_the_log_start(keeps_manifest: bool) -> None:
    storage = await three_segments(LogConfig(segment_bytes=100, keeps_manifest=keeps_manifest))
    for base_offset in (0, 1):
        storage.remove(path_of(f"{ROOT}/t-0", base_offset, LOG))
    log = Broker(storage, 1)[0].log
    assert (log.start_offset, log.integrity.damaged) == (1, {1: 1})


async def test_the_manifest_stands_in_for_a_lost_checkpoint_of_log_starts() -> None:
    storage = await three_segments(LogConfig(segment_bytes=100, keeps_manifest=True))
    storage.remove(f"{ROOT}/{LOG_STARTS}")
    log = Broker(storage, 1)[0].log
    assert (log.start_offset, log.integrity.damaged) == (1, {})


@pytest.mark.parametrize(("lost", "is_empty"), [((2,), False), ((0, 1, 2), True)])
async def test_lost_last_segments_are_reported(lost: tuple[int, ...], is_empty: bool) -> None:
    storage = await three_segments(LogConfig(segment_bytes=100, keeps_manifest=True))
    for base_offset in lost:
        storage.remove(path_of(f"{ROOT}/t-0", base_offset, LOG))
    assert [each.is_empty for each in Broker(storage, 1).directories.shortened.take()] == [is_empty]

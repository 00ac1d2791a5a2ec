"""Log directories: placement, checkpoints and deletion."""

import random
from pathlib import Path
from uuid import UUID

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.disks.log_directories import LogDirectories
from logstore.checkpoints import RECOVERY_POINTS, read_offsets
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import LocalStorage, StorageError
from logstore.log import Log
from logstore.steps import run
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.own_nodes import ShiftedClock

ROOT = "data"
TOPIC_ID = UUID(int=7)
MAGIC = 16
"""Position of a batch's magic byte."""


def storage_with_root() -> MemoryStorage:
    storage = MemoryStorage(random.Random(1))
    storage.make_directory(ROOT)
    return storage


def directories(storage: MemoryStorage) -> LogDirectories:
    return LogDirectories(storage, [ROOT], SystemClock())


def opened(place: LogDirectories, topic_id: UUID = TOPIC_ID) -> Log:
    return place.open("orders", topic_id, 0, LogConfig())[0]


def append(log: Log, count: int) -> None:
    for number in range(count):
        log.append_as_leader(build_batch([(1_000, None, b"%d" % number)]), 0, 1_000)


def sync(log: Log) -> None:
    for part in log.files_to_sync():
        part.sync()
    log.synced_to(log.end_offset)


def damage_last_byte(storage: MemoryStorage, log: Log) -> None:
    file = storage.open(f"{log.directory}/00000000000000000000.log")
    (last,) = file.read_at(file.size() - 1, 1)
    file.write_at(file.size() - 1, bytes([last ^ 0xFF]))


def test_records_stay_where_only_the_topics_id_is_missing() -> None:
    storage = storage_with_root()
    append(opened(directories(storage)), 3)
    storage.remove(f"{ROOT}/orders-0/partition.metadata")
    assert opened(directories(storage)).end_offset == 3


def test_a_log_without_records_leaves_nothing_to_save() -> None:
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    log.assign_epoch(3)
    place.close([hosted(log)], 5)
    assert storage.list(log.directory) == [
        "00000000000000000000.log",
        f"{UUID(int=7).hex}.topic-id",
        "partition.metadata",
    ]
    place = directories(storage)
    again = opened(place)
    append(again, 2)
    place.close([hosted(again)], 6)
    assert opened(directories(storage)).end_offset == 2


def test_a_missing_last_segment_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    append(log, 3)
    sync(log)
    place.checkpoints.write_recovery_points([hosted(log)])
    storage.remove(f"{log.directory}/{0:020}.log")
    caplog.clear()
    assert opened(directories(storage)).end_offset == 0
    assert [record.levelname for record in caplog.records if record.message == "log.cut"] == ["ERROR"]


@pytest.mark.parametrize("synced", [2, 3])
def test_recovery_truncates_and_reports_an_unsynced_tail(
    synced: int, caplog: pytest.LogCaptureFixture
) -> None:
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    append(log, synced)
    sync(log)
    append(log, 3 - synced)
    last = log.read(2, 10_000, up_to=3).bytes()
    place.checkpoints.write_recovery_points([hosted(log)])
    damage_last_byte(storage, log)
    caplog.clear()
    again = opened(directories(storage))
    assert again.end_offset == synced
    reported = [record for record in caplog.records if record.message == "log.cut"]
    assert [record.levelname for record in reported] == ["WARNING"] * (3 - synced)
    for record in reported:
        assert record.kraft_fields == {  # type: ignore[attr-defined]
            "directory": log.directory,
            "offset": 2,
            "bytes": len(last),
            "was_synced": False,
        }


def test_a_log_that_is_being_synced_may_be_deleted() -> None:
    """The files stay open until nothing is being synced: a sync that began before the deletion succeeds."""
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    append(log, 3)
    under_way = [*place.placement.take_unsynced_directories(), *log.files_to_sync()]
    place.delete(log)
    for part in under_way:
        part.sync()
    assert not storage.exists(f"{ROOT}/orders-0")
    place.deleted.remove()
    assert not [name for name in storage.list(ROOT) if name.startswith("orders")]


def test_logs_deleted_by_an_earlier_process_are_removed() -> None:
    storage = storage_with_root()
    place = directories(storage)
    place.delete(opened(place))
    after = directories(storage)
    assert any(name.endswith("-delete") for name in storage.list(ROOT))
    after.deleted.remove()
    assert not any(name.endswith("-delete") for name in storage.list(ROOT))


def test_a_replica_may_leave_come_back_and_leave_again_before_the_first_is_removed() -> None:
    storage = storage_with_root()
    place = directories(storage)
    for _ in range(3):
        log = opened(place)
        assert log.end_offset == 0
        append(log, 3)
        place.delete(log)
    place.deleted.remove()
    assert not [name for name in storage.list(ROOT) if name.startswith("orders")]


def test_partitions_of_a_topic_with_a_long_name_are_deleted_at_once() -> None:
    storage = storage_with_root()
    place = directories(storage)
    logs = [place.open("t" * 249, TOPIC_ID, index, LogConfig())[0] for index in range(3)]
    for log in logs:
        place.delete(log)
    names = [name for name in storage.list(ROOT) if name.startswith("t")]
    assert len(names) == 3
    assert all(len(name) < 256 and name.endswith("-delete") for name in names)


def test_partitions_of_a_topic_with_a_long_name_are_set_aside_side_by_side(tmp_path: Path) -> None:
    root = str(tmp_path)
    place = LogDirectories(LocalStorage(), [root], SystemClock())
    for index in range(3):
        append(place.open("t" * 249, TOPIC_ID, index, LogConfig())[0], 1)
    run(LogDirectories(LocalStorage(), [root], SystemClock()).stray_steps())
    names = [path.name for path in tmp_path.iterdir() if path.is_dir()]
    assert len(names) == 3
    assert all(name.endswith("-stray") for name in names)


def test_a_topic_created_anew_under_its_name_begins_empty_and_the_old_data_are_kept_aside() -> None:
    storage = storage_with_root()
    place = directories(storage)
    append(opened(place), 3)
    after = directories(storage)
    anew = opened(after, UUID(int=8))
    assert anew.end_offset == 0
    assert storage.exists(f"{ROOT}/orders-0.{TOPIC_ID.hex}-stray")


def test_a_stray_log_is_set_aside_and_not_deleted() -> None:
    storage = storage_with_root()
    append(opened(directories(storage)), 3)
    after = directories(storage)
    run(after.stray_steps())
    assert storage.exists(f"{ROOT}/orders-0.{TOPIC_ID.hex}-stray")
    assert not storage.exists(f"{ROOT}/orders-0")


def test_the_recovery_point_on_disk_follows_a_truncation_at_once() -> None:
    """Otherwise a restart would treat records appended after the truncation as synced."""
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    outbox = PendingWork(lambda: None, place.checkpoints.log_truncated)
    partition = LocalReplica("orders", (TOPIC_ID.bytes, 0), log, 1, ReplicationSettings(), outbox)
    append(log, 5)
    sync(log)
    place.checkpoints.write_recovery_points([partition])
    assert read_offsets(storage, ROOT, RECOVERY_POINTS) == {("orders", 0): 5}
    log.truncate_to(2)
    outbox.on_truncated(partition)
    assert read_offsets(storage, ROOT, RECOVERY_POINTS) == {("orders", 0): 2}


def test_checkpoints_of_a_truncated_tail_do_not_apply_to_new_records() -> None:
    """Otherwise a log that restarts behind its leader would be dropped entirely, or never compacted."""
    storage = storage_with_root()
    place = directories(storage)
    outbox = PendingWork(lambda: None, place.checkpoints.log_truncated)
    log = opened(place)
    partition = LocalReplica("orders", (TOPIC_ID.bytes, 0), log, 1, ReplicationSettings(), outbox)
    append(log, 9)
    sync(log)
    log.request_start(8)
    log.compaction.cleaned_to = 9
    checkpoint_all(place, partition)
    partition.restart_at(2)
    append(log, 5)
    storage.kill()
    log = opened(directories(storage))
    assert (log.start_offset, log.end_offset, log.compaction.cleaned_to) == (2, 7, 2)


def test_an_end_that_was_lost_is_not_taken_for_synced_when_it_is_there_again() -> None:
    storage = storage_with_root()
    place = directories(storage)
    log = opened(place)
    append(log, 5)
    sync(log)
    log.compaction.cleaned_to = 5
    checkpoint_all(place, hosted(log))
    storage.kill()
    file = storage.open(f"{ROOT}/orders-0/{0:020d}.log")
    file.truncate(file.size() * 2 // 5)
    log = opened(directories(storage))
    assert log.end_offset == 2
    append(log, 5)
    storage.kill()
    log = opened(directories(storage))
    assert (log.end_offset, log.recovery_point, log.compaction.cleaned_to) == (7, 2, 2)


def test_a_power_loss_after_a_kill_leaves_what_was_synced_in_between() -> None:
    """The killed process never synced the directory, so its successor must."""
    storage = storage_with_root()
    append(opened(directories(storage)), 2)
    storage.kill()
    place = directories(storage)
    log = opened(place)
    for name in place.placement.take_unsynced_directories():
        name.sync()
    sync(log)
    storage.crash()
    assert opened(directories(storage)).end_offset == 2


def test_a_log_that_was_empty_at_a_clean_stop_keeps_synced_records_through_a_power_loss() -> None:
    """A clean stop does not sync empty logs, so the next process must sync their directories."""
    for seed in range(10):  # a power loss may spare unsynced bytes
        storage = MemoryStorage(random.Random(seed))
        storage.make_directory(ROOT)
        place = directories(storage)
        place.close([hosted(opened(place))], 5)
        storage.kill()
        place = directories(storage)
        log = opened(place)
        append(log, 2)
        for name in place.placement.take_unsynced_directories():
            name.sync()
        sync(log)
        storage.crash()
        assert opened(directories(storage)).end_offset == 2


def test_names_of_new_logs_are_synced_once() -> None:
    storage = storage_with_root()
    place = directories(storage)
    opened(place)
    assert len(place.placement.take_unsynced_directories()) == 1
    assert place.placement.take_unsynced_directories() == []


def test_a_log_deleted_before_its_first_sync_leaves_no_state() -> None:
    storage = storage_with_root()
    place = directories(storage)
    for number in range(3):
        place.delete(opened(place, UUID(int=number)))
        place.deleted.remove()
    kept = opened(place)
    (name,) = place.placement.take_unsynced_directories()
    assert name._directory == kept.directory  # type: ignore[attr-defined]


def test_a_log_lies_where_it_was_asked_for() -> None:
    """The requested placement applies once; afterwards the log stays in its directory."""
    storage = storage_with_root()
    storage.make_directory("other")
    place = LogDirectories(storage, [ROOT, "other"], SystemClock())
    assert opened(place).directory == f"{ROOT}/orders-0"
    place.placement.prefer("orders", 1, ROOT)
    preferred = place.open("orders", TOPIC_ID, 1, LogConfig())[0]
    assert preferred.directory == f"{ROOT}/orders-1"
    assert place.open("orders", TOPIC_ID, 2, LogConfig())[0].directory == "other/orders-2"
    place.delete(preferred)
    assert place.open("orders", TOPIC_ID, 1, LogConfig())[0].directory == f"{ROOT}/orders-1"


def hosted(log: Log, topic_id: UUID = TOPIC_ID) -> LocalReplica:
    outbox = PendingWork(lambda: None)
    return LocalReplica("orders", (topic_id.bytes, 0), log, 1, ReplicationSettings(), outbox)


def checkpoint_all(place: LogDirectories, partition: LocalReplica) -> None:
    run(place.checkpoints.high_watermark_steps([partition]))
    place.checkpoints.write_recovery_points([partition])
    run(place.checkpoints.cleaned_offset_steps([partition]))


def old_topic(place: LogDirectories) -> LocalReplica:
    """A topic of which everything up to offset 5 is committed, synced, compacted and deleted."""
    partition = hosted(opened(place))
    append(partition.log, 5)
    sync(partition.log)
    partition.high_watermark = 5
    partition.log.compaction.cleaned_to = 5
    partition.log.request_start(5)
    checkpoint_all(place, partition)
    return partition


def test_checkpoints_of_a_deleted_topic_do_not_apply_to_a_recreated_topic() -> None:
    """After a kill before the next checkpoint, the log's start offset would exceed its end."""
    storage = storage_with_root()
    place = directories(storage)
    place.delete(old_topic(place).log)
    append(opened(place, UUID(int=8)), 3)
    storage.kill()
    log, high_watermark = directories(storage).open("orders", UUID(int=8), 0, LogConfig())
    assert (log.start_offset, log.end_offset, high_watermark) == (0, 3, 0)
    assert (log.recovery_point, log.compaction.cleaned_to) == (0, 0)


def test_old_checkpoints_do_not_apply_to_a_topic_recreated_during_downtime() -> None:
    storage = storage_with_root()
    old_topic(directories(storage))
    storage.kill()
    append(opened(directories(storage), UUID(int=8)), 3)
    storage.kill()
    log, high_watermark = directories(storage).open("orders", UUID(int=8), 0, LogConfig())
    assert (log.start_offset, log.end_offset, high_watermark) == (0, 3, 0)
    assert (log.recovery_point, log.compaction.cleaned_to) == (0, 0)


def test_a_process_that_opened_no_log_does_not_hide_an_unclean_stop() -> None:
    """The process found no controller and stopped cleanly. The earlier power loss still counts."""
    storage = storage_with_root()
    place = directories(storage)
    before = opened(place)
    append(before, 2)
    place.close([hosted(before)], 7)
    log = opened(directories(storage))
    append(log, 1)
    damage_last_byte(storage, log)
    storage.kill()
    directories(storage).close([], -1)
    again = directories(storage)
    assert again.clean_epoch == -1
    assert opened(again).end_offset == 2


def test_a_process_without_logs_of_its_own_ends_cleanly() -> None:
    storage = storage_with_root()
    directories(storage).close([], 4)
    assert directories(storage).clean_epoch == 4


def test_a_process_that_never_registered_leaves_the_epoch_of_the_one_before() -> None:
    """The controller knows the earlier epoch.

    Any other epoch would suggest lost records.
    """
    storage = storage_with_root()
    place = directories(storage)
    place.close([hosted(opened(place))], 7)
    directories(storage).close([], -1)
    assert directories(storage).clean_epoch == 7


def test_checkpoints_keep_what_they_say_of_logs_that_are_not_open_yet() -> None:
    """A broker keeps checkpointing while it waits for a controller, and may then be killed."""
    storage = storage_with_root()
    old_topic(directories(storage))
    storage.kill()
    waiting = directories(storage)
    run(waiting.checkpoints.high_watermark_steps([]))
    waiting.checkpoints.write_recovery_points([])
    run(waiting.checkpoints.cleaned_offset_steps([]))
    storage.kill()
    log, high_watermark = directories(storage).open("orders", TOPIC_ID, 0, LogConfig())
    assert (log.start_offset, log.end_offset, high_watermark) == (5, 5, 5)
    assert (log.recovery_point, log.compaction.cleaned_to) == (5, 5)


def test_checkpoints_forget_what_was_set_aside() -> None:
    storage = storage_with_root()
    old_topic(directories(storage))
    storage.kill()
    place = directories(storage)
    run(place.stray_steps())
    place.checkpoints.write_recovery_points([])
    assert read_offsets(storage, ROOT, RECOVERY_POINTS) == {}


def test_a_corrupt_batch_does_not_keep_a_log_from_opening() -> None:
    """The broker must still start: another replica has the batch."""
    storage = storage_with_root()
    place = directories(storage)
    log, _ = place.open("orders", TOPIC_ID, 0, LogConfig(segment_bytes=220))
    append(log, 8)
    sync(log)
    place.close([hosted(log)], 7)
    for name in storage.list(log.directory):
        if name.endswith(".snapshot"):
            storage.remove(f"{log.directory}/{name}")
    storage.open(f"{log.directory}/00000000000000000000.log").write_at(MAGIC, b"\xff")
    log = opened(directories(storage))
    assert (log.start_offset, log.end_offset, log.integrity.needs_scrub) == (0, 8, True)


def test_recovery_after_a_kill_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    storage = storage_with_root()
    clock = ShiftedClock()
    for _ in ("first start", "after a kill"):
        assert caplog.messages == []
        place = LogDirectories(storage, [ROOT], clock)
        for index in range(3):
            place.open("orders", TOPIC_ID, index, LogConfig())
            clock.ahead += 5
    assert caplog.messages == ["logs.recovering", "logs.recovery_progress", "logs.recovered"]


def test_a_failed_creation_removes_no_directory_that_was_there_before():
    storage = MemoryStorage(random.Random(0))
    storage.make_directory("data/orders-0")
    segment = storage.open(f"data/orders-0/{0:020d}.log", create=True)
    segment.write_at(0, b"records without a topic id")
    place = LogDirectories(storage, ["data"], SystemClock())
    storage.capacity = storage.used
    with pytest.raises(StorageError):
        place.open("orders", UUID(int=7), 0, LogConfig())
    assert storage.exists(segment.path)


def test_a_restored_log_is_not_discarded_once_its_replica_has_opened_it():
    storage = MemoryStorage(random.Random(0))
    place = LogDirectories(storage, ["data"], SystemClock())
    directory = place.built.choose(("orders", 0), "token")
    storage.make_directory(directory)
    storage.write_text_atomically(f"{directory}/records", "restored")
    place.built.add(UUID(int=7), 0, directory, {})
    place.built.put_in_place(UUID(int=7), ("orders", 0))
    place.built.forget(UUID(int=7), 0)
    place.deleted.remove()
    assert storage.read_text("data/orders-0/records") == "restored"

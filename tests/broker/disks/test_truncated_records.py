"""Committed records that a truncation removes are kept as a stray log, within limits."""

from uuid import UUID

import pytest

from kafkawire.records import build_batch, headers
from kraft.process.clock import SystemClock
from kraft.server.broker.disks import truncated_records
from kraft.server.broker.disks.log_directories import LogDirectories
from kraft.server.broker.disks.stray_census import StrayCensus
from logstore.config import LogConfig
from logstore.disk.files import read_whole
from logstore.disk.memory import MemoryStorage
from logstore.log import EpochEnd
from logstore.steps import run
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.power_losses import unlucky_disk

ROOT = "data"
TOPIC_ID = UUID(int=7)
BATCH = build_batch([(0, None, bytes(400))])


@pytest.fixture
def storage() -> MemoryStorage:
    return unlucky_disk(ROOT)


def with_ten_committed(storage: MemoryStorage) -> LocalReplica:
    place = LogDirectories(storage, [ROOT], SystemClock())
    log, _ = place.open("orders", TOPIC_ID, 0, LogConfig(segment_bytes=3 * len(BATCH)))
    for _ in range(10):
        log.append_as_leader(BATCH, 0, 0)
    outbox = PendingWork(lambda: None, place.checkpoints.log_truncated, place.truncated_records.keep)
    return LocalReplica(
        "orders", (TOPIC_ID.bytes, 0), log, 1, ReplicationSettings(), outbox, high_watermark=10
    )


def kept_offsets(storage: MemoryStorage) -> list[list[int]]:
    paths = (
        f"{each.directory}/{name}"
        for each in StrayCensus(storage).within(ROOT)
        for name in storage.list(each.directory)
    )
    return sorted(
        [each.base_offset for _, each in headers(read_whole(storage, path) or b"")] for path in paths
    )


def test_the_copies_survive_a_power_loss_and_never_pass_for_the_log(storage: MemoryStorage) -> None:
    replica = with_ten_committed(storage)
    replica.truncate_to_agreement(EpochEnd(0, 4))
    replica.restart_at(2)
    storage.crash()
    assert kept_offsets(storage) == [[2, 3], [4, 5, 6, 7, 8, 9]]
    place = LogDirectories(storage, [ROOT], SystemClock())
    log, _ = place.open("orders", TOPIC_ID, 0, LogConfig())
    run(place.stray_steps())
    assert (log.size, len(kept_offsets(storage))) == (0, 2)


def test_the_batches_that_a_recovery_cuts_survive_a_power_loss(storage: MemoryStorage) -> None:
    log = with_ten_committed(storage).log
    storage.sync_volume(ROOT)
    storage.kill()
    storage.flip_bit(f"{log.directory}/{6:020}.log", 8 * 100)
    LogDirectories(storage, [ROOT], SystemClock()).open("orders", TOPIC_ID, 0, LogConfig())
    storage.crash()
    assert kept_offsets(storage) == [[7, 8, 9]]


def test_a_full_disk_takes_no_copy_and_still_truncates(storage: MemoryStorage) -> None:
    replica = with_ten_committed(storage)
    storage.capacity = 10 * len(BATCH)
    replica.truncate_to_agreement(EpochEnd(0, 4))
    assert (any(kept_offsets(storage)), replica.log.end_offset) == (False, 4)


@pytest.mark.parametrize(
    ("limit", "value", "kept"),
    [
        ("MAX_BYTES_PER_COPY", 2 * len(BATCH) + 1, [[2, 3], [6, 7]]),
        ("MAX_BYTES", 5 * len(BATCH), [[2], [6, 7, 8, 9]]),
        ("MAX_COPIES", 1, [[6, 7, 8, 9]]),
    ],
)
def test_a_limit_shortens_the_copy_and_never_holds_the_truncation_up(
    storage: MemoryStorage, monkeypatch: pytest.MonkeyPatch, limit: str, value: int, kept: list[list[int]]
) -> None:
    monkeypatch.setattr(truncated_records, limit, value)
    replica = with_ten_committed(storage)
    for end in (6, 2):
        replica.truncate_to_agreement(EpochEnd(0, end))
    assert (kept_offsets(storage), replica.log.end_offset) == (kept, 2)

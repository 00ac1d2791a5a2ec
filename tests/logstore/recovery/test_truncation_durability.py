"""A truncation is durable before new data replaces the truncated data."""

import random

import pytest

from kafkawire.records import build_batch, headers
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import DirectoryNames
from logstore.invariants import ViolatedInvariantError
from logstore.log import Log
from logstore.truncation import truncate
from tests.rotten_logs import Replica, append


@pytest.mark.parametrize("seed", range(80))
def test_a_power_loss_never_mixes_truncated_and_new_bytes(seed: int) -> None:
    storage = MemoryStorage(random.Random(seed))
    storage.make_directory("data")
    log = Log.open(storage, "data/t-0", LogConfig(), now_ms=1_000)

    def append(epoch: int, value: bytes) -> None:
        log.append_as_leader(build_batch([(1_000, None, value)]), epoch, 1_000)

    for _ in range(4):
        append(0, b"old" * 20)
    for part in log.files_to_sync():
        part.sync()
    log.synced_to(log.end_offset)
    log.truncate_to(1)
    for _ in range(3):
        append(1, b"new" * 20)
    storage.crash()
    after = Log.open(storage, "data/t-0", LogConfig(), now_ms=1_000, recovery_point=log.recovery_point)
    data = after.read(0, 1 << 20, up_to=after.end_offset).bytes()
    epochs = [header.partition_leader_epoch for _, header in headers(data)]
    assert epochs == [0] + [1] * (len(epochs) - 1)


def test_a_removed_torn_write_does_not_cost_later_synced_segments() -> None:
    for seed in range(20):
        replica = Replica(LogConfig(segment_bytes=150), MemoryStorage(random.Random(seed)))
        append(replica.log, 0, 0)
        file = replica.storage.open(replica.segments()[0])
        file.write_at(file.size(), b"torn")
        file.sync()
        replica.log = replica.open(recovery_point=1)
        append(replica.log, 0, 0)
        replica.close_cleanly()
        replica.storage.crash()
        assert replica.open(recovery_point=1).end_offset == 2


def test_the_next_sync_covers_the_removal_of_a_truncations_snapshots() -> None:
    """Below the recovery point, a snapshot that a power loss has restored would pass for the new batches'."""
    log = Replica().log
    for _ in range(2):
        append(log, 0, 0)
    log.sync()
    log.truncate_to(1)
    assert DirectoryNames in map(type, log.files_to_sync())


def test_a_truncation_before_the_first_segment_violates_an_invariant() -> None:
    log = Replica().log
    log.reset_to(5)
    with pytest.raises(ViolatedInvariantError, match="within the segments"):
        truncate(log._content, 4, keeps_holes=False)

"""Recovery keeps the leader epochs of a corrupt batch. A repair accepts only batches of the known epoch."""

import random

import pytest

from kafkawire.records import build_batch
from logstore.checkpoints import write_epochs
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.epochs import EpochStart
from logstore.log import Log

EPOCHS = [0, 0, 1, 1, 1]


@pytest.mark.parametrize(("corrupt", "recovery_point"), [(1, 2), (1, 4), (2, 3), (2, 4)])
def test_a_corrupt_batch_at_the_border_of_an_epoch_keeps_its_epoch(corrupt, recovery_point):
    storage = MemoryStorage(random.Random(1))
    log = Log.open(storage, "/t-0", LogConfig(), now_ms=1_000)
    batch = build_batch([(1_000, None, b"value")])
    for epoch in EPOCHS:
        log.append_as_leader(batch, epoch, 1_000)
    for file in log.files_to_sync():
        file.sync()
    log.close(clean=False)
    storage.flip_bit(f"/t-0/{0:020}.log", 8 * ((corrupt + 1) * len(batch) - 2))
    log = Log.open(storage, "/t-0", LogConfig(), now_ms=1_000, recovery_point=recovery_point)
    assert [log.epoch_at(offset) for offset in range(log.end_offset)] == EPOCHS


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("batches_in_segment", [3, 4, 100])
@pytest.mark.parametrize("old_batches", [2, 3])
def test_the_start_of_an_unsaved_epoch_in_corrupt_bytes_is_not_guessed(
    policy, batches_in_segment, old_batches
):
    storage = MemoryStorage(random.Random(1))
    batch = build_batch([(1_000, b"key", b"value")])
    config = LogConfig(cleanup_policy=policy, segment_bytes=batches_in_segment * len(batch))
    log = Log.open(storage, "/t-0", config, now_ms=1_000)
    epochs = [0] * old_batches + [2] * 3
    for epoch in epochs:
        log.append_as_leader(batch, epoch, 1_000)
    log.close(clean=False)
    write_epochs(storage, "/t-0", [EpochStart(0, 0)], durable=True)  # as after a sync of two batches
    for corrupt in (1, 2):
        storage.flip_bit(f"/t-0/{0:020}.log", 8 * ((corrupt + 1) * len(batch) - 2))
    log = Log.open(storage, "/t-0", config, now_ms=1_000, recovery_point=2)
    assert log.end_offset >= 2
    assert log.view.epochs == [EpochStart(0, 0)]

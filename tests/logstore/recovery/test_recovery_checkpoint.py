"""A recovery from a checkpoint decodes few batches, and has the same result as a full recovery."""

import random
from typing import Any

import pytest

from kafkawire.records import ControlType, build_batch, build_control_batch
from logstore.checkpoints import LEADER_EPOCHS
from logstore.config import LogConfig
from logstore.disk.files import read_whole, write_whole
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.recovery import checkpoint
from logstore.recovery.checkpoint import LARGE_BATCH, RECOVERY_CHECKPOINT
from logstore.rolling import roll
from logstore.segments.segment import Segment
from tests.example_counts import stride
from tests.rotten_logs import DIRECTORY, NOW_MS, Replica

CONFIG = LogConfig(index_interval_bytes=1000, keeps_recovery_checkpoint=True, checksums_epochs=True)
INTERVAL = 3


@pytest.fixture(autouse=True)
def _frequent_checkpoints(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoint, "BATCHES_PER_CHECKPOINT", INTERVAL)


def write(log: Log, epoch: int, size: int = 1) -> None:
    """Append the next batch of a transactional producer. Each fifth batch aborts."""
    timestamp = NOW_MS - 1000 + log.end_offset
    producer: dict[str, Any] = {"producer_id": 7, "producer_epoch": 0}
    if log.end_offset % 5 == 4:
        marker = build_control_batch(ControlType.ABORT, timestamp=timestamp, coordinator_epoch=0, **producer)
        log.append_as_leader(marker, epoch, NOW_MS, origin=Origin.COORDINATOR)
        return
    log.producers.verifications.grant(log.producers.verifications.start(7, 0))
    sequence = log.end_offset - log.end_offset // 5
    batch = build_batch(
        [(timestamp, None, bytes(size))], transactional=True, base_sequence=sequence, **producer
    )
    log.append_as_leader(batch, epoch, NOW_MS)


def recovered_state(replica: Replica, without: str = "") -> object:
    """Recover a copy of the replica's files."""
    storage = MemoryStorage(random.Random(0))
    storage.make_directory(DIRECTORY)
    for name in replica.storage.list(DIRECTORY):
        if name != without:
            path = f"{DIRECTORY}/{name}"
            write_whole(storage, path, read_whole(replica.storage, path) or b"")
    log = Log.open(storage, DIRECTORY, CONFIG, now_ms=NOW_MS, recovery_point=replica.log.recovery_point)
    segments = [
        (each.file.read_at(0, each.size), each.next_offset, list(each.aborted), each.largest_timestamp)
        for each in log.view.segments
    ]
    producers = [(list(state.batches)[-1:], state.transaction_start) for state in log.producers]
    return segments, producers, log.is_barred, log.view.epochs, log.recovered


def restarted_once() -> Replica:
    replica = Replica(CONFIG)
    for offset in range(13):
        write(replica.log, offset // 4)
        if offset == 4:
            replica.close_cleanly()
            replica.reopen()
    return replica


def test_only_the_batches_after_the_checkpoint_are_applied(monkeypatch: pytest.MonkeyPatch) -> None:
    replica = restarted_once()
    noted = []
    note = Segment.note
    monkeypatch.setattr(Segment, "note", lambda *arguments: noted.append(note(*arguments)))
    log = replica.open(recovery_point=5)
    assert log.end_offset == 13
    assert len(noted) <= INTERVAL
    assert [len(state.batches) for state in log.producers] == [5]


@pytest.mark.parametrize("name", [f"{0:020}.log", LEADER_EPOCHS, RECOVERY_CHECKPOINT])
def test_a_checkpoint_hides_no_flipped_bit(name: str) -> None:
    replica = restarted_once()
    path = f"{DIRECTORY}/{name}"
    for byte in range(0, replica.storage.open(path).size(), stride()):
        replica.storage.flip_bit(path, 8 * byte + 7)
        assert recovered_state(replica) == recovered_state(replica, without=RECOVERY_CHECKPOINT), byte
        replica.storage.flip_bit(path, 8 * byte + 7)


@pytest.mark.parametrize("seed", range(0, 12, stride()))
def test_an_outdated_checkpoint_changes_no_recovery(seed: int) -> None:
    replica = Replica(CONFIG)
    rng = random.Random(seed)
    epoch = 0
    for step in range(80):
        log = replica.log
        match rng.randrange(25):
            case 0:
                log.truncate_to(max(0, log.end_offset - rng.randrange(8)))
                epoch += 1
            case 1:
                replica.storage.crash()
                replica.log = replica.open(recovery_point=log.recovery_point)
                epoch += 1
            case 2:
                roll(log._content)
            case 3 | 4:
                log.sync()
            case choice:
                write(log, epoch, LARGE_BATCH if choice == 5 else 1)
        assert recovered_state(replica) == recovered_state(replica, without=RECOVERY_CHECKPOINT), step


class ReplacementWatch(MemoryStorage):
    replaced: tuple[str, ...] = ()

    def rename(self, old: str, new: str) -> None:
        if self.exists(new):
            self.replaced += (new.rpartition("/")[2],)
        super().rename(old, new)


def test_a_checkpoint_is_never_renamed_onto_its_predecessor() -> None:
    """ext4 would write the new file to the disk at once."""
    storage = ReplacementWatch(random.Random(1))
    log = Replica(CONFIG, storage).log
    for _ in range(4 * INTERVAL):
        write(log, 0)
    assert RECOVERY_CHECKPOINT in storage.list(DIRECTORY)
    assert RECOVERY_CHECKPOINT not in storage.replaced


@pytest.mark.parametrize("change", ["truncation", "roll"])
def test_checkpoints_go_on_saving_work_after_a_change(change: str, monkeypatch: pytest.MonkeyPatch) -> None:
    replica = Replica(CONFIG)
    log = replica.log
    for _ in range(2):
        write(log, 0)
    if change == "roll":
        roll(log._content)
    else:
        log.truncate_to(1)
    write(log, 0)
    log.sync()
    for _ in range(5 * INTERVAL):
        write(log, 0)
    if change == "roll":
        roll(log._content)
    noted = []
    note = Segment.note
    monkeypatch.setattr(Segment, "note", lambda *arguments: noted.append(note(*arguments)))
    assert replica.open(recovery_point=log.recovery_point).end_offset == log.end_offset
    assert len(noted) <= INTERVAL


def test_a_checkpoint_that_reaches_into_the_next_segment_does_not_count() -> None:
    replica = restarted_once()
    replica.storage.kill()
    write_whole(replica.storage, f"{DIRECTORY}/{7:020}.log", b"")
    assert recovered_state(replica) == recovered_state(replica, without=RECOVERY_CHECKPOINT)

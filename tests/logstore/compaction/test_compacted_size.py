"""The size of a compacted log follows its keys, however its producer writes."""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.records import ControlType, build_batch, build_control_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Log, Origin
from logstore.steps import run

NOW_MS = 1_700_000_000_000
DIRECTORY = "/data/t-0"
CONFIG = LogConfig(cleanup_policy="compact", segment_bytes=1500, delete_retention_ms=0)
PRODUCER = 7


def put(log: Log, number: int, *, epoch: int = 0, **options: Any) -> None:
    record = (NOW_MS, b"k%d" % (number % 3), b"v")
    data = build_batch([record], producer_id=PRODUCER, producer_epoch=epoch, **options)
    log.append_as_leader(data, 1, NOW_MS, origin=Origin.COORDINATOR)


def end_transaction(log: Log, kind: ControlType, *, epoch: int = 0) -> None:
    marker = build_control_batch(
        kind, timestamp=NOW_MS, producer_id=PRODUCER, producer_epoch=epoch, coordinator_epoch=1
    )
    log.append_as_leader(marker, 1, NOW_MS, origin=Origin.COORDINATOR)


def idempotent(log: Log, number: int) -> None:
    put(log, number, base_sequence=number)


def commits(log: Log, number: int) -> None:
    put(log, number, base_sequence=number, transactional=True)
    end_transaction(log, ControlType.COMMIT)


def aborts(log: Log, number: int) -> None:
    put(log, number, base_sequence=number, transactional=True)
    end_transaction(log, ControlType.ABORT)


def commits_with_new_epochs(log: Log, number: int) -> None:
    put(log, number, epoch=number, base_sequence=0, transactional=True)
    end_transaction(log, ControlType.COMMIT, epoch=number + 1)


def commits_nothing(log: Log, _: int) -> None:
    end_transaction(log, ControlType.COMMIT)


def clean(log: Log) -> None:
    """Clean while nothing of the active segment is committed."""
    for file in log.files_to_sync():
        file.sync()
    log.synced_to(log.end_offset)
    committed = log.compaction.cleanable(log.last_stable_offset(log.end_offset), NOW_MS).end
    run(log.compaction.clean(committed, NOW_MS, memory=1_000_000))


def remove_snapshots(memory: MemoryStorage) -> None:
    for name in memory.list(DIRECTORY):
        if name.endswith(".snapshot"):
            memory.remove(f"{DIRECTORY}/{name}")


@pytest.mark.parametrize("has_snapshots", [True, False])
@pytest.mark.parametrize("write", [idempotent, commits, aborts, commits_with_new_epochs, commits_nothing])
def test_a_busy_producer_does_not_make_a_log_grow(
    open_log: Callable[..., Log],
    memory: MemoryStorage,
    write: Callable[[Log, int], None],
    has_snapshots: bool,
) -> None:
    log = open_log(config=CONFIG)
    sizes: list[int] = []
    rolled_at = 0
    segments = 1
    for number in range(300):
        write(log, number)
        if log.segment_count > segments:
            rolled_at = number
            segments = log.segment_count
        if rolled_at and number == rolled_at + 6:  # the last five batches are in the active segment
            if not has_snapshots:
                remove_snapshots(memory)
            clean(log)
            sizes.append(log.size)
            segments = log.segment_count
    assert len(sizes) > 10
    assert max(sizes) < 3 * CONFIG.segment_bytes


def test_a_sequence_survives_the_truncation_of_a_later_epoch(
    open_log: Callable[..., Log], memory: MemoryStorage
) -> None:
    log = open_log(config=CONFIG)
    put(log, 0, base_sequence=0)
    while log.segment_count == 1:
        log.append_as_leader(build_batch([(NOW_MS, b"k0", b"v")]), 1, NOW_MS)
    end_before_marker = log.end_offset
    end_transaction(log, ControlType.ABORT, epoch=1)
    clean(log)
    remove_snapshots(memory)
    log.truncate_to(end_before_marker)
    state = log.producers.get(PRODUCER)
    assert state is not None
    assert (state.epoch, state.last_sequence) == (0, 0)

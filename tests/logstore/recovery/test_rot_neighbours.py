"""A corrupt batch costs neither the records after it nor the broker."""

import contextlib

import pytest

from kafkawire.errors import KafkaError
from kafkawire.records import build_batch
from logstore.config import LogConfig
from tests.rotten_logs import NOW_MS, Replica, append, batches_of

BASE_OFFSET_END = 8
LENGTH_AT = 9
LAST_OFFSET_DELTA_END = 27


def with_rotten_length(count: int, offset: int, recovery_point: int) -> Replica:
    """A recovered log of `count` batches, whose batch at `offset` seems longer than the file."""
    replica = Replica(LogConfig())
    for _ in range(count):
        append(replica.log, 0, 0)
    position = replica.log.read(offset, 1, up_to=count).position
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[0], 8 * (position + LENGTH_AT))
    replica.log = replica.open(recovery_point=recovery_point)
    return replica


def test_recovery_keeps_the_records_after_the_last_synced_batch() -> None:
    assert with_rotten_length(5, 1, recovery_point=2).log.end_offset == 5


def test_records_appended_after_a_truncation_survive_a_kill() -> None:
    replica = with_rotten_length(5, 1, recovery_point=5)
    replica.log.truncate_to(3)
    append(replica.log, 0, 1)
    appended = replica.log.read(3, 1, up_to=4).bytes()
    log = replica.open(recovery_point=replica.log.recovery_point)
    assert (log.end_offset, log.read(3, 1, up_to=4).bytes()) == (4, appended)


def test_a_segment_without_a_readable_batch_expires() -> None:
    log = with_rotten_length(1, 0, recovery_point=1).log
    assert log.apply_retention(NOW_MS, 1) == 0
    assert log.apply_retention(2 * NOW_MS, 1) == 1


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("byte", [BASE_OFFSET_END - 1, LAST_OFFSET_DELTA_END - 1])
@pytest.mark.parametrize("bit", range(8))
def test_a_read_returns_the_batch_of_its_offset_or_fails(bit: int, byte: int, is_killed: bool) -> None:
    replica = Replica(LogConfig())
    for _ in range(8):
        replica.log.append_as_leader(build_batch([(NOW_MS, None, b"x")] * 5), 0, NOW_MS)
    batches = batches_of(replica.log)
    replica.close_cleanly()
    replica.storage.flip_bit(replica.segments()[0], 8 * (4 * len(batches[0]) + byte) + bit)
    log = replica.open(clean=not is_killed, recovery_point=40)
    for offset in range(40):
        with contextlib.suppress(KafkaError):
            assert log.read(offset, 1, up_to=40).bytes() == batches[offset // 5]

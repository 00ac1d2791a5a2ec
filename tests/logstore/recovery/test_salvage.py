"""Intact batches beside damage are found with bounded work, and nothing else passes for a batch."""

import contextlib
from typing import Any

import pytest

from kafkawire.errors import KafkaError
from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.rolling import roll
from logstore.segments.salvage import find_valid_batch
from logstore.segments.segment import Segment
from logstore.segments.segment_files import SegmentFile
from logstore.steps import run
from tests.rotten_logs import NOW_MS, Replica, batches_of, readable

LENGTH = 8
MAGIC = 16
CHECKSUM = 17
"""Positions in a batch."""


def log_of(values: list[bytes], interval: int = 4096) -> tuple[Replica, Segment, list[bytes]]:
    replica = Replica(LogConfig(index_interval_bytes=interval))
    for value in values:
        replica.log.append_as_leader(build_batch([(NOW_MS, None, value)]), 0, NOW_MS)
    content = replica.log._content
    roll(content)
    return replica, content.segments.all[0], batches_of(replica.log)


def salvaged(replica: Replica) -> dict[int, bytes]:
    replica.log.integrity.mark_all_unchecked()
    run(replica.log.integrity.scrub(1 << 20))
    return readable(replica.log)


@pytest.mark.parametrize("kept", [0, 1, 2])
def test_a_short_file_costs_few_reads(kept: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The search runs on the event loop, and a failed read counts as a short read."""
    replica, segment, batches = log_of([bytes(10_000)] * 3)
    segment.file.truncate(kept * len(batches[0]))
    reads = []
    read_at = SegmentFile.read_at

    def counted(*arguments: Any) -> bytes:
        reads.append(None)
        return read_at(*arguments)

    monkeypatch.setattr(SegmentFile, "read_at", counted)
    assert salvaged(replica) == dict(enumerate(batches[:kept]))
    assert find_valid_batch(segment.file, 0, segment.size, after=kept, limit=3) is None
    assert len(reads) < 30


@pytest.mark.parametrize("byte", [LENGTH, MAGIC])
@pytest.mark.parametrize("shift", [0, 1])
def test_a_batch_within_a_record_is_no_batch_of_the_log(byte: int, shift: int) -> None:
    inner = log_of([b"inner"] * 5)[2]
    replica, segment, batches = log_of(inner[shift : shift + 4])
    segment.file.write_at(len(batches[0]) + byte, b"\xff")
    assert salvaged(replica) == {offset: batches[offset] for offset in (0, 2, 3)}


@pytest.mark.parametrize("interval", [0, 150, 4096])
@pytest.mark.parametrize("number", range(7))
def test_a_zeroed_batch_hides_no_other_batch(number: int, interval: int) -> None:
    replica, segment, batches = log_of([b"%d" % offset for offset in range(7)], interval)
    segment.file.write_at(number * len(batches[0]), bytes(len(batches[0])))
    assert salvaged(replica) == {offset: batches[offset] for offset in range(7) if offset != number}


@pytest.mark.parametrize("wrong", [1, 3])
def test_a_batch_with_a_wrong_offset_does_not_pass_for_its_lost_neighbour(wrong: int) -> None:
    replica, segment, batches = log_of([b"%d" % offset for offset in range(5)])
    size = len(batches[0])
    segment.file.write_at(2 * size, bytes(size))
    segment.file.write_at(wrong * size, (2).to_bytes(8))
    assert salvaged(replica) == {offset: batches[offset] for offset in range(5) if offset not in (2, wrong)}


@pytest.mark.parametrize("byte", [MAGIC, CHECKSUM])
@pytest.mark.parametrize(("number", "shift"), [(1, 0), (1, 1), (3, 0)])
def test_a_recovery_never_resumes_at_a_batch_inside_a_record(byte: int, number: int, shift: int) -> None:
    inner = log_of([b"inner"] * 5)[2]
    replica, segment, batches = log_of(inner[shift : shift + 4], interval=0)
    segment.file.write_at(number * len(batches[0]) + byte, b"\xff")
    replica.close_cleanly()
    log = replica.open(clean=False, recovery_point=4)
    served = {}
    for offset in range(log.end_offset):
        with contextlib.suppress(KafkaError):
            served[offset] = log.read(offset, 1, up_to=offset + 1).bytes()
    assert served.items() <= dict(enumerate(batches)).items()
    assert log.end_offset == 4

"""The shapes that Kafka's cleaner and a kill leave in a log, and the node's log that is built from each."""

from itertools import chain
from pathlib import Path
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch, headers
from kraft.server.takeover.linking import link_log
from kraft.server.takeover.logs import examine_log
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from logstore.producers.producers import ProducerState
from logstore.producers.snapshots import decode_snapshot, encode_snapshot
from logstore.segments.aborted import AbortedTransactions
from logstore.steps import run
from tests.takeover.kafka_files import ONE_NODE, unpack


def batches(*offsets: int) -> bytes:
    return b"".join(build_batch([(1000, b"k", b"v")], base_offset=each, leader_epoch=0) for each in offsets)


def linked(folder: Path, segments: dict[int, bytes], *, fills_gaps: bool = True, **offsets: int) -> Path:
    kafkas = folder / "t-0"
    own = folder / "own-0"
    kafkas.mkdir(exist_ok=True)
    for base, data in segments.items():
        (kafkas / f"{base:020}.log").write_bytes(data)
    link_log(replace(examine_log(kafkas), **offsets), UUID(int=1), own, fills_gaps=fills_gaps)
    return own


def opened(folder: Path, recovery_point: int, *, clean: bool) -> Log:
    config = LogConfig(keeps_manifest=True)
    log = Log.open(LocalStorage(), str(folder), config, now_ms=0, recovery_point=recovery_point, clean=clean)
    while log.integrity.needs_scrub:
        run(log.integrity.scrub(1 << 20))
    return log


def offsets_in(log: Log) -> list[int]:
    found = []
    offset = 0
    while offset < log.end_offset:
        for _, header in headers(log.read(offset, 1 << 20, up_to=log.end_offset).bytes()):
            found += [header.base_offset] * header.record_count
            offset = header.next_offset
    return found


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize(
    ("segments", "kept", "end"),
    [
        ({0: batches(0, 1), 2: batches(2)}, [0, 1, 2], 3),
        ({0: batches(3, 5), 9: batches(9)}, [3, 5, 9], 10),
        ({0: b"", 4: b"", 8: batches(9), 20: b""}, [9], 20),
        ({0: batches(0), 2**32: b""}, [0], 2**32),
    ],
)
def test_the_gaps_of_a_compaction_are_no_damage(segments, kept, end, clean, tmp_path: Path) -> None:
    own = linked(tmp_path, segments)
    log = opened(own, end if clean else 0, clean=clean)
    assert (offsets_in(log), log.end_offset, log.recovered, log.integrity.damaged) == (kept, end, None, {})
    assert sum(each.stat().st_nlink == 2 for each in own.glob("*.log")) == sum(map(bool, segments.values()))
    log.close(clean=False)


@pytest.mark.parametrize("rest", [batches(2)[:30], batches(2)[:-1], batches(2)[:-1] + b"!", bytes(5000)])
def test_the_rest_of_a_killed_write_is_left_out(rest: bytes, tmp_path: Path) -> None:
    log = opened(linked(tmp_path, {0: batches(0, 1) + rest}), 0, clean=False)
    assert (offsets_in(log), log.end_offset, log.recovered) == ([0, 1], 2, None)
    log.close(clean=False)


@pytest.mark.parametrize(
    "segments", [{0: batches(0), 2: batches(2)}, {0: batches(0, 1, 2)[:-1] + b"!"}], ids=["lost", "rotten"]
)
def test_damage_in_synced_records_awaits_its_repair(segments, tmp_path: Path) -> None:
    log = opened(linked(tmp_path, segments, fills_gaps=False, recovery_point=3), 3, clean=True)
    assert log.end_offset == 3
    assert log.integrity.damaged
    log.close(clean=False)


def test_only_a_snapshot_behind_the_compacted_part_keeps_an_open_transaction(tmp_path: Path) -> None:
    producer = ProducerState(7, 0)
    producer.transaction_start = 0
    (tmp_path / "t-0").mkdir()
    for offset in (1, 2):
        (tmp_path / f"t-0/{offset:020}.snapshot").write_bytes(encode_snapshot([producer]))
    own = linked(tmp_path, {0: batches(0), 1: batches(1)}, cleaned_to=1)
    snapshots = [decode_snapshot(each.read_bytes()) for each in sorted(own.glob("*.snapshot"))]
    assert [state.transaction_start for (state,) in snapshots] == [None, 0]


def test_a_segment_without_its_indexes_is_searched_for_aborts(tmp_path: Path) -> None:
    def aborted(folder: Path, state: str) -> set[int]:
        own = tmp_path / f"{folder.name} {state}"
        log = examine_log(folder)
        link_log(log, UUID(int=1), own, fills_gaps=True)
        opened(own, log.end, clean=True).close(clean=True)
        stored = (AbortedTransactions.load(LocalStorage(), str(own), each.base) for each in log.segments)
        return {
            header.base_offset
            for each in chain.from_iterable(stored)
            for segment in log.segments
            for _, header in headers(segment.path.read_bytes()[: segment.whole_size])
            if header.producer_id == each.producer_id
            and each.first_offset <= header.base_offset < each.last_offset
        }

    (directory,) = unpack(ONE_NODE, tmp_path)
    folders = {each.parent for each in directory.glob("[!_]*/*.txnindex") if each.stat().st_size}
    of_kafka = {each: aborted(each, "with indexes") for each in folders}
    for path in directory.glob("*/*index"):
        path.unlink()
    assert any(of_kafka.values())
    assert {each: aborted(each, "without") for each in folders} == of_kafka

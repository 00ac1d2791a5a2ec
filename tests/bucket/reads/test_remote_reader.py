"""Readers of a log whose head has left the disk."""

import random

import pytest
from msgspec.structs import replace

from coordinator.share.partition import DeadRecord
from kafkawire.errors import ErrorCode
from kafkawire.records import ControlType, build_batch, stamp
from kraft.server.broker.shares.leader.dead_letters import DeadLetterReader
from kraft.server.broker.shares.leader.oldest import timestamp_at
from logstore.epochs import EpochStart
from logstore.remote.extents import DamagedObjectError, Extent
from logstore.remote.reads.cache import KEPT_FOR, RETRY_BAD_OBJECT_AFTER
from logstore.remote.reads.cached_segment import BATCHES_PER_STEP, find_batches
from logstore.segments.loads import MAX_LOADS, RemoteReadError
from logstore.steps import run
from replication.committed_reader import CommittedReader
from replication.mirrors.comparison import batch_before
from tests.bucket.reads.tiered_log import TieredLog
from tests.replication.conftest import WALL_MS


def write_at_random(tiered: TieredLog, chance: random.Random) -> None:
    begun = set()
    for _ in range(120):
        producer = chance.choice((None, 1, 2, 3))
        if producer in begun and chance.random() < 0.6 / producer**2:
            begun.remove(producer)
            tiered.decide(producer, chance.choice((ControlType.ABORT, ControlType.COMMIT)))
        else:
            begun |= {producer} - {None}
            tiered.write(*chance.sample(range(300), chance.randint(1, 3)), producer=producer)
    for producer in begun:
        tiered.decide(producer)


@pytest.mark.parametrize("seed", range(8))
def test_a_tiered_log_answers_as_it_did_from_the_disk(seed: int) -> None:
    tiered = TieredLog()
    chance = random.Random(seed)
    write_at_random(tiered, chance)
    start = chance.randrange(100)
    end = tiered.log.end_offset
    searches = [(time_ms, chance.randint(start, end)) for time_ms in range(WALL_MS + 270, WALL_MS + 302)]
    searches += [(None, tiered.read(offset, 1).records.next_offset) for offset in range(start, end, 9)]
    local = TieredLog()
    write_at_random(local, random.Random(seed))
    tiered.offload(1 + seed % 4, kept=1 + seed)

    def answers(subject: TieredLog) -> list[object]:
        subject.log.request_start(start)
        reads = (subject.read(offset, 1, read_committed=True) for offset in range(start, end))
        found = [
            subject.finish(CommittedReader(subject.replica).search_by_time(*search)) for search in searches
        ]
        return [
            *((read.records.bytes(), read.aborted) for read in reads),
            *found,
            *subject.offsets_from(start, 700),
        ]

    assert answers(tiered) == answers(local)
    assert tiered.log.has_remote_head
    assert len(set(tiered.requests)) == len(tiered.requests)


def test_a_read_in_a_compaction_gap_goes_on_to_the_next_segment_and_to_the_disk() -> None:
    """KAFKA-15388. The cache has room for one segment."""
    gaps = {2, 4, 5, 6, 7, 8, *range(13, 25)}
    tiered = TieredLog(capacity=1).fill(30).offload(without=gaps)
    assert tiered.log.local_start_offset == 25
    assert list(tiered.offsets_from(0)) == sorted(set(range(30)) - gaps)


def test_read_committed_asks_only_for_the_indexes_that_matter() -> None:
    """KAFKA-16780 and 17801."""
    tiered = TieredLog()
    tiered.write(0, producer=1)
    tiered.fill(2)
    for number in range(60):
        tiered.write(0, producer=2)
        tiered.decide(2)
        if number == 40:
            tiered.decide(1)
    assert tiered.offload().read(0, read_committed=True).aborted == [(1, 0)]
    assert tiered.requested("aborted") == 1


def test_the_truncated_part_of_a_span_has_no_records_aborts_or_timestamps() -> None:
    tiered = TieredLog()
    tiered.write(50, producer=1)
    tiered.write(99)
    tiered.decide(1)
    first, *others = tiered.fill(20).offload().log.remote.spans
    tiered.log.remote = replace(tiered.log.remote, spans=(replace(first, next_offset=1), *others))
    assert list(tiered.offsets_from(0))[:2] == [0, 3]
    assert tiered.read(0, read_committed=True).aborted == []
    assert tiered.finish(CommittedReader(tiered.replica).search_by_time(None, 23)).offset == 0


def test_only_the_first_partition_of_a_fetch_gets_an_oversized_batch() -> None:
    """KAFKA-19795."""
    tiered = TieredLog().fill(20).offload()
    assert not tiered.read(0, 0, at_least_one=False).records.size
    assert not tiered.requests
    assert not tiered.read(0, 100, at_least_one=False).records.size
    assert tiered.read(0, 100).records.next_offset == 1


@pytest.mark.parametrize(
    "change",
    [None, {"end_offset": 4}, {"start_offset": 5}, {"epochs": (EpochStart(0, 0), EpochStart(7, 4))}],
    ids=["not loaded", "stale", "later start", "other lineage"],
)
def test_records_that_the_catalog_lacks_are_neither_skipped_nor_out_of_range(change) -> None:
    tiered = TieredLog().fill(20).offload()
    tiered.log.remote = change and replace(tiered.log.remote, **change)
    offsets = []
    for read in (
        lambda: offsets.extend(tiered.offsets_from(0)),
        lambda: tiered.read(0, read_committed=True),
        lambda: tiered.finish(CommittedReader(tiered.replica).search_by_time(WALL_MS + 4, 20)),
        lambda: tiered.finish(CommittedReader(tiered.replica).search_by_time(None, 20)),
    ):
        with pytest.raises(RemoteReadError, match="REPLICA_NOT_AVAILABLE"):
            read()
    assert offsets in ([], [0, 1, 2, 3])


@pytest.mark.parametrize("kind", ["data", "aborted", "page"])
@pytest.mark.parametrize("harm", ["missing", "truncated", "damaged"])
def test_a_bad_object_is_retriable_and_never_cached(kind: str, harm: str) -> None:
    """KAFKA-15511 and 18787."""
    tiered = TieredLog()
    tiered.transact(b"task", ControlType.ABORT)
    name = next(name for name in tiered.fill(40).offload(1).objects if name.startswith(kind))
    intact = tiered.objects.pop(name)
    if harm != "missing":
        tiered.objects[name] = intact[:-1] if harm == "truncated" else intact[::-1]
    for _ in range(3):
        with pytest.raises(RemoteReadError, match=f"KAFKA_STORAGE_ERROR: {name} is {harm}"):
            tiered.read(0, read_committed=True)
    assert tiered.requests.count(name) == 1
    assert not tiered.log.integrity.has_findings
    tiered.objects[name] = intact
    tiered.cache.tick(RETRY_BAD_OBJECT_AFTER)
    assert tiered.read(0, read_committed=True).aborted == [(7, 0)]


def test_a_malformed_page_with_a_valid_checksum_is_reported() -> None:
    tiered = TieredLog().fill(40).offload(1)
    page = replace(tiered.log.remote.spans[0], content=tiered.add("page", b"junk"))
    tiered.log.remote = replace(tiered.log.remote, spans=(page,))
    with pytest.raises(RemoteReadError, match="malformed index page") as raised:
        tiered.read(0)
    assert tiered.failures == [raised.value.message]


def test_a_read_whose_loads_are_in_vain_never_waits_and_an_unsent_slice_keeps_nothing() -> None:
    tiered = TieredLog().fill(20).offload()
    unsent = tiered.read(0).records
    expected = unsent.bytes()
    for number in range(1, MAX_LOADS + 3):
        tiered.cache.tick(number * KEPT_FOR)
        assert not tiered.cache.size
        tiered.complete(unsent.kept(0, 9) if number == 1 else tiered.replica.read(0, 1).records.awaited)
        assert unsent.kept(0, unsent.size) == expected


def test_only_a_sequential_reader_gets_read_ahead() -> None:
    tiered = TieredLog().fill(100).offload(1)
    requested = []
    for offset in (90, *range(7)):
        tiered.read(offset)
        tiered.serve()
        requested.append(tiered.requested("data"))
    assert requested == [1, 2, 5, 8, 13, 22, 33, 40]


def test_a_search_reads_one_segment_and_a_newer_disk_spares_even_that() -> None:
    """Redpanda 16479."""
    tiered = TieredLog().fill(100).offload(1)
    assert tiered.finish(CommittedReader(tiered.replica).search_by_time(None, 100)).offset == 99
    assert not tiered.requests
    assert tiered.finish(CommittedReader(tiered.replica).search_by_time(WALL_MS + 50, 100)).offset == 50
    assert (tiered.requested("page"), tiered.requested("data")) == (1, 1)


def test_a_search_finds_a_record_that_leaves_the_disk_meanwhile() -> None:
    tiered = TieredLog().fill(20)
    steps = CommittedReader(tiered.replica).search_by_time(WALL_MS + 3, 20)
    next(steps)
    assert tiered.offload().finish(steps).offset == 3


def test_many_tiny_batches_are_found_in_steps() -> None:
    batch = build_batch([(0, None, b"")])
    count = 10 * BATCHES_PER_STEP
    data = bytearray(batch * count)
    extent = Extent("data/1", 0, 0, 0)
    for offset in range(count):
        stamp(data, offset * len(batch), offset, 0)
    assert len(list(find_batches(extent, data))) == 10
    for bad in (data[:-1], data + batch, bytes(99)):
        with pytest.raises(DamagedObjectError, match="data/1 has no batch at byte"):
            run(find_batches(extent, bad))


def test_a_queue_loses_no_task_and_no_dead_letter_while_the_objects_are_missing() -> None:
    tiered = TieredLog()
    tiered.send(b"first")
    tiered.transact(b"aborted", ControlType.ABORT)
    objects = tiered.fill(20).offload().objects
    tiered.objects = {}

    def take_all() -> tuple[list[tuple[int, int]], list[bytes | None]]:
        acquired = []
        for _ in range(20):
            acquired += tiered.fetch()
            if tiered.batches.awaited is not None:
                tiered.complete(tiered.batches.awaited)
        dead = [DeadRecord(0, 1, is_rejected=True)]
        reader = DeadLetterReader(tiered.replica, "g", dead, copies=True, read_committed=True)
        return acquired, [result.value for result in tiered.finish(reader.read())]

    assert take_all() == ([], [])
    tiered.objects = objects
    tiered.cache.tick(RETRY_BAD_OBJECT_AFTER)
    assert take_all() == ([(offset, 1) for offset in (0, *range(3, 23))], [b"first"])


def test_the_age_of_a_queue_needs_its_segment_only_once() -> None:
    tiered = TieredLog().fill(20).offload()
    tiered.complete(timestamp_at(tiered.replica, 4))
    for now in (0.0, KEPT_FOR):
        tiered.cache.tick(now)
        assert timestamp_at(tiered.replica, 4) == WALL_MS + 4


def test_a_mirror_finds_its_last_batch_at_a_later_try() -> None:
    tiered = TieredLog().fill(20).offload()
    with pytest.raises(RemoteReadError, match=ErrorCode.OFFSET_NOT_AVAILABLE.name):
        batch_before(tiered.replica, 5)
    tiered.serve()
    assert batch_before(tiered.replica, 5).base_offset == 4

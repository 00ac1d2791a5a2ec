"""Files that change under an open log: every reader reports the damage, and none passes it on."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.page_cache import CachedFile, PageCache
from logstore.disk.storage import StorageError
from logstore.log import Log
from logstore.moving import ShortSegmentError
from logstore.recovery.repair import Wanted
from logstore.segments.slices import EMPTY_SLICE
from logstore.steps import guarded, run
from tests.rotten_logs import (
    COMPACTED,
    NOW_MS,
    SMALL,
    WITH_ENTRIES,
    DoAll,
    Replica,
    answer,
    append,
    batches_of,
    filled,
    readable,
    repair,
    verify_all,
)

HARMS = ["flip", "shorten", "remove", "bad sector"]


def running(config=SMALL) -> tuple[Replica, Replica]:
    """Two equal, synced and open logs: one to harm, and one to repair it from."""
    harmed, healthy = filled(config, config)
    for replica in (harmed, healthy):
        replica.log.integrity.expect_repairs()
        for file in replica.log.files_to_sync():
            file.sync()
        replica.log.synced_to(replica.log.end_offset)
        replica.log.take_expired_files(NOW_MS)  # closes the closed segments
    return harmed, healthy


def harm(replica: Replica, how: str, number: int) -> None:
    storage = replica.storage
    path = replica.segments()[number]
    if how == "flip":
        storage.flip_bit(path, 8 * 70)
    elif how == "shorten":
        storage.open(path).truncate(70)
    elif how == "remove":
        storage.remove(path)
    else:
        storage.fail_reads(1000, path=path)


def base_of(replica: Replica, number: int) -> int:
    return replica.log.view.segments[number].base_offset


@pytest.mark.parametrize("number", [0, 1, -1])
@pytest.mark.parametrize("how", HARMS)
def test_a_reader_gets_an_error_until_the_repair(do_all: DoAll, how: str, number: int) -> None:
    harmed, healthy = running()
    if (how, number) == ("remove", -1):
        harmed.log._content.segments.active.file.held = None  # as when descriptors are scarce
    harm(harmed, how, number)
    for _ in range(2):
        harmed.log.integrity.age()
    with pytest.raises(KafkaError) as refused:
        batches_of(harmed.log)
    assert refused.value.code == ErrorCode.CORRUPT_MESSAGE
    assert list(harmed.log.integrity.damaged) == [base_of(harmed, number)]
    harmed.storage.fail_reads(0)
    repair(harmed.log, healthy.log, do_all)
    assert batches_of(harmed.log) == batches_of(healthy.log)


def search(log: Log) -> None:
    run(log.offset_for_time(NOW_MS, up_to=log.end_offset))


def clean(log: Log) -> None:
    run(log.compaction.clean(log.end_offset, NOW_MS, memory=1 << 20))


def move(log: Log) -> None:
    log._content.segments.files.storage.make_directory("/other/t-0")
    run(log.copy_to("/other/t-0").steps())


@pytest.mark.parametrize(
    ("reader", "how"),
    [(reader, how) for reader in (search, clean, move) for how in HARMS if (reader, how) != (move, "flip")],
)
def test_every_reader_reports_damage(do_all: DoAll, reader: Callable[[Log], None], how: str) -> None:
    harmed, _ = running(COMPACTED)
    harm(harmed, how, 0)
    with pytest.raises((KafkaError, ShortSegmentError)):
        reader(harmed.log)
    verify_all(harmed.log, do_all)
    assert list(harmed.log.integrity.damaged) == [0]


def test_a_short_slice_is_refused_and_reported() -> None:
    harmed, _ = running()
    found = harmed.log.read(0, 300, up_to=2)
    harm(harmed, "shorten", 0)
    assert not harmed.log.integrity.has_reports
    with pytest.raises(KafkaError, match="damaged"):
        found.bytes()
    assert harmed.log.integrity.has_reports


def test_a_read_that_fails_once_leaves_no_damage_unverified(do_all: DoAll) -> None:
    harmed, _ = running()
    found = harmed.log.read(0, 1, up_to=1)
    harmed.storage.fail_reads(1)
    with pytest.raises(KafkaError):
        found.verified()
    assert harmed.log.integrity.is_suspect
    verify_all(harmed.log, do_all)
    assert not harmed.log.integrity.is_suspect


@pytest.mark.parametrize("number", [0, -1])
@pytest.mark.parametrize("is_flipped", [False, True])
def test_damage_by_failed_reads_ends_when_the_disk_works_again(
    do_all: DoAll, number: int, is_flipped: bool
) -> None:
    harmed, _ = running()
    integrity = harmed.log.integrity
    base_offset = base_of(harmed, number)
    if is_flipped:
        harm(harmed, "flip", number)
    harm(harmed, "bad sector", number)
    integrity.mark_all_unchecked()
    for _ in range(2):
        verify_all(harmed.log, do_all)
        assert not repair(harmed.log, [], do_all)
        assert list(integrity.damaged) == [base_offset]
    harmed.storage.fail_reads(0)
    repair(harmed.log, [], do_all)
    verify_all(harmed.log, do_all)
    assert [each[:2] for each in integrity.ranges] == [(base_offset, base_offset + 1)] * is_flipped


def test_a_truncation_fails_rather_than_drop_unreadable_batches() -> None:
    harmed, _ = running()
    harm(harmed, "bad sector", 1)
    with pytest.raises(StorageError):
        harmed.log.truncate_to(base_of(harmed, 1) + 2)


@pytest.mark.parametrize("how", ["shorten", "remove"])
def test_a_missing_or_short_file_is_noticed_without_a_reader(how: str) -> None:
    harmed, _ = running()
    harm(harmed, how, 1)
    integrity = harmed.log.integrity
    assert not any(integrity.check_file(segment) for segment in integrity._content.segments.all)
    assert list(integrity.damaged) == [base_of(harmed, 1)]


def test_a_missing_file_does_not_stop_retention() -> None:
    harmed, _ = running()
    harm(harmed, "remove", 0)
    harmed.log.request_start(base_of(harmed, 2))
    assert harmed.log.apply_retention(NOW_MS, harmed.log.end_offset) == 2


def test_a_removed_file_that_is_open_is_written_again(do_all: DoAll) -> None:
    harmed, healthy = running()
    integrity = harmed.log.integrity

    def append_to_both() -> None:
        if harmed.log.end_offset < 36:  # more than the segment takes
            for replica in (harmed, healthy):
                append(replica.log, 2, 2)

    harm(harmed, "remove", -1)
    assert integrity.check_file(integrity._content.segments.active)
    assert repair(harmed.log, [], lambda steps: do_all(guarded(steps, append_to_both)))
    harmed.close_cleanly()
    harmed.reopen()
    assert batches_of(harmed.log) == batches_of(healthy.log)


@pytest.mark.parametrize("config", [SMALL, WITH_ENTRIES])
@pytest.mark.parametrize("byte", [7, 9, 15, 70], ids=["offset", "length", "epoch", "record"])
def test_damage_costs_only_its_range(do_all: DoAll, config: LogConfig, byte: int) -> None:
    harmed, healthy = running(config)
    log = harmed.log
    second = base_of(harmed, 1)
    harmed.storage.flip_bit(harmed.segments()[1], 8 * byte)
    log.integrity.mark_all_unchecked()
    verify_all(log, do_all)
    assert [each[:2] for each in log.integrity.ranges] == [(second, second + 1)]
    assert readable(log) == {
        offset: data for offset, data in readable(healthy.log).items() if offset != second
    }
    log.request_start(second + 1)
    assert log.integrity.ranges == []


def test_a_repair_pauses_after_each_batch(do_all: DoAll) -> None:
    harmed, healthy = running(replace(SMALL, segment_bytes=1 << 20))
    harm(harmed, "flip", 0)
    harmed.log.integrity.mark_all_unchecked()
    verify_all(harmed.log, do_all)
    steps: list[int] = []
    assert answer(
        harmed.log.repair_segment(0, 1 << 20), [healthy.log], lambda work: steps.append(do_all(work))
    )
    assert steps[0] > harmed.log.end_offset


def test_a_fruitless_repair_forgets_a_failed_read_of_an_intact_batch(do_all: DoAll) -> None:
    harmed, _ = running()
    harm(harmed, "flip", 0)
    harmed.log.integrity.unreadable(2)
    assert not repair(harmed.log, [], do_all)
    assert 2 in readable(harmed.log)


def test_a_verified_read_that_begins_inside_a_batch_is_marked_as_old() -> None:
    """The shell sends only fresh records without a look at the page cache."""
    log = Replica().log
    log.append_as_leader(build_batch([(NOW_MS, None, b"value")] * 2), 0, NOW_MS)
    found = log.integrity.confirm(EMPTY_SLICE, 1, up_to=2)
    assert (found.next_offset, found.is_old) == (2, True)


def test_a_read_ends_right_before_a_base_offset_that_the_next_batch_refutes() -> None:
    replica = Replica(replace(COMPACTED, segment_bytes=1 << 20))
    for _ in range(10):
        append(replica.log, 0, 0)
    replica.close_cleanly()
    replica.storage.open(*replica.segments()).write_at(3 * replica.log.size // 10, (5).to_bytes(8))
    replica.reopen()
    assert replica.log.read(0, 1 << 20, up_to=10).next_offset == 3


def test_a_read_does_not_pass_over_a_damaged_batch() -> None:
    """An index or a scan may lead to the batch behind it, which is intact."""
    harmed, _ = running()
    behind = harmed.log.read(1, 1, up_to=2)
    harm(harmed, "flip", 0)
    with pytest.raises(KafkaError, match="damaged"):
        harmed.log.integrity.confirm(behind, 0, up_to=2)


def test_a_read_returns_its_own_batch_if_a_scan_has_led_to_the_next() -> None:
    log = running()[0].log
    assert log.integrity.confirm(log.read(1, 1, up_to=2), 0, up_to=2).next_offset == 1


class RottenMedium(PageCache):
    """The cache has the right bytes, and the disk has zeros."""

    def read_medium(self, file: CachedFile, position: int, size: int) -> bytes:
        return bytes(size)


def test_a_verification_finds_damage_that_the_page_cache_hides(do_all: DoAll) -> None:
    harmed, _ = running()
    harmed.storage.cache = RottenMedium()
    harmed.log.integrity.mark_all_unchecked()
    verify_all(harmed.log, do_all)
    assert len(harmed.log.integrity.damaged) == harmed.log.segment_count


def test_batches_that_replace_truncated_ones_stay_fresh_for_a_whole_interval() -> None:
    log = running()[0].log
    log.integrity.age()
    log.truncate_to(log.end_offset - 2)
    end = log.end_offset
    for _ in range(2):
        append(log, 0, 5)
    log.integrity.age()
    assert log.integrity.fresh_from == end


def test_one_offer_serves_all_damaged_batches_that_it_covers(do_all: DoAll) -> None:
    harmed, healthy = running(WITH_ENTRIES)
    harm(harmed, "shorten", 0)
    harmed.log.integrity.mark_all_unchecked()
    verify_all(harmed.log, do_all)
    wanted = []
    for step in harmed.log.repair_segment(0, 1000):
        if isinstance(step, Wanted):
            wanted.append(step.offset)
            assert step.offer(b"".join(batches_of(healthy.log)[step.offset :]))
        else:
            do_all([step])
    assert (wanted, batches_of(harmed.log)) == ([0], batches_of(healthy.log))


def test_an_empty_log_needs_no_scrub() -> None:
    integrity = Replica().log.integrity
    integrity.mark_all_unchecked()
    assert not integrity.needs_scrub

"""A closed segment that is missing or has lost its end counts as damage, and is never skipped."""

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import headers
from logstore.config import LogConfig
from tests.rotten_logs import COMPACTED, NOW_MS, SMALL, DoAll, Replica, batches_of, filled, repair, verify_all


def harm(replica: Replica, how: str, *, clean: bool = True, synced_to: int | None = None) -> None:
    """Harm the second segment of a closed log, then open the log."""
    replica.close_cleanly()
    storage = replica.storage
    (_, second, third, *_) = replica.segments()
    if how.startswith("remove"):
        for path in (second, third) if how == "remove two" else (second,):
            storage.remove(path)
    else:
        file = storage.open(second)
        starts = [position for position, _ in headers(file.read_at(0, file.size()))]
        file.truncate({"empty": 0, "end between batches": starts[2], "end in a batch": starts[2] + 70}[how])
    replica.log = replica.open(clean=clean, recovery_point=synced_to or replica.log.end_offset)


@pytest.mark.parametrize("config", [SMALL, COMPACTED], ids=["delete", "compact"])
@pytest.mark.parametrize("found_by", ["a reader", "the scrubber"])
@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("how", ["remove", "remove two", "empty", "end between batches", "end in a batch"])
def test_missing_batches_are_refused_and_repaired(
    do_all: DoAll, how: str, clean: bool, found_by: str, config: LogConfig
) -> None:
    harmed, healthy = filled(config, config)
    end = healthy.log.end_offset
    harm(harmed, how, clean=clean)
    log = harmed.log
    if found_by == "the scrubber":
        verify_all(log, do_all)
        assert log.integrity.damaged
    with pytest.raises(KafkaError) as refused:
        batches_of(log)
    assert refused.value.code == ErrorCode.CORRUPT_MESSAGE
    repair(log, healthy.log, do_all)
    verify_all(log, do_all)
    assert not log.integrity.damaged
    assert batches_of(log) == batches_of(healthy.log)
    assert log.aborted_transactions(0, end) == healthy.log.aborted_transactions(0, end)


@pytest.mark.parametrize("how", ["remove", "empty", "end between batches", "end in a batch"])
def test_recovery_keeps_the_segments_after_a_hole_at_the_recovery_point(do_all: DoAll, how: str) -> None:
    harmed, healthy = filled(SMALL, SMALL)
    end = healthy.log.end_offset
    harm(harmed, how, clean=False, synced_to=harmed.log.view.segments[2].base_offset)
    log = harmed.log
    assert (log.end_offset, log.recovered) == (end, None)
    verify_all(log, do_all)
    repair(log, healthy.log, do_all)
    assert batches_of(log) == batches_of(healthy.log)
    assert log.aborted_transactions(0, end) == healthy.log.aborted_transactions(0, end)


def test_damage_is_forgotten_when_its_records_are_deleted(do_all: DoAll) -> None:
    (replica,) = filled(SMALL)
    third = replica.log.view.segments[2].base_offset
    harm(replica, "remove")
    log = replica.log
    verify_all(log, do_all)
    assert log.integrity.has_findings
    log.request_start(third)
    log.apply_retention(NOW_MS, log.end_offset)
    assert not log.integrity.has_findings
    assert batches_of(log)


def test_a_hole_below_the_log_start_is_no_damage(do_all: DoAll) -> None:
    (replica,) = filled(SMALL)
    third = replica.log.view.segments[2].base_offset
    harm(replica, "remove")
    replica.log.request_start(third)
    verify_all(replica.log, do_all)
    assert not replica.log.integrity.damaged
    assert batches_of(replica.log)


@pytest.mark.parametrize("how", ["remove", "end between batches"])
def test_a_cleaning_does_not_close_a_hole(do_all: DoAll, how: str) -> None:
    (replica,) = filled(COMPACTED)
    harm(replica, how)
    with pytest.raises(KafkaError, match="damaged"):
        do_all(replica.log.compaction.clean(replica.log.end_offset, NOW_MS, memory=1 << 20))
    verify_all(replica.log, do_all)
    assert replica.log.integrity.damaged

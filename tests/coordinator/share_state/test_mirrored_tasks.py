"""The finished tasks of a mirror's copy, against sets of offsets."""

from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.share_state import mirrored
from coordinator.share_state.mirrored import Finished, SourceTasks, copy_tasks
from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE
from tests.example_counts import scaled

OFFSETS = st.builds(
    lambda start, more: {*range(start), *more}, st.integers(0, 12), st.sets(st.integers(0, 12))
)
LOGS = st.lists(st.integers(0, 13), min_size=2, max_size=2).map(sorted)


def finished(offsets):
    return Finished.of(0, ((offset, offset + 1) for offset in offsets))


def offsets_of(tasks):
    return {*range(tasks.start), *(offset for span in tasks.ranges for offset in range(*span))}


@settings(max_examples=scaled(300))
@given(OFFSETS, OFFSETS, LOGS, st.booleans())
def test_exactly_the_finished_tasks_stay_finished(source, here, log, is_copy):
    deleted = set(range(log[0]))
    stored = set(range(log[1]))
    here &= stored
    copied = copy_tasks(SourceTasks(finished(source), is_exact=True), finished(here), *log, is_copy=is_copy)
    expected = deleted | (source & stored) | (set() if is_copy else here)
    assert offsets_of(copied.finished) == expected
    assert copied.repeated == len(source - expected)
    assert copied.has_own == (not is_copy and not here <= source | deleted)


@settings(max_examples=scaled(300))
@given(OFFSETS, OFFSETS)
def test_without_ranges_no_task_is_skipped_and_the_repeated_tasks_are_counted(earlier, since):
    source = earlier | since
    told = SourceTasks(Finished(finished(source).start), is_exact=False, most=len(source))
    copied = copy_tasks(told, finished(earlier), 0, 13, is_copy=True)
    assert earlier <= offsets_of(copied.finished) <= source
    assert copied.repeated == len(source - offsets_of(copied.finished))


def test_a_late_start_offset_of_apache_kafka_is_no_reset():
    late, reset = (SourceTasks(Finished(0), is_exact=False, most=most) for most in (5, 0))
    assert copy_tasks(late, Finished(5), 0, 9, is_copy=True) == (Finished(5), False, 0)
    assert copy_tasks(reset, Finished(5), 0, 9, is_copy=True) == (Finished(0), False, 0)
    assert copy_tasks(SourceTasks(Finished(2), is_exact=False), None, 0, 9, is_copy=True).repeated is None


def test_a_task_that_awaits_its_dead_letter_is_not_finished():
    states = (AVAILABLE, ACKNOWLEDGED, ARCHIVED, ARCHIVING)
    batches = [(offset, offset, state, 1) for offset, state in enumerate(states)]
    assert Finished.of_batches(0, batches) == Finished(0, ((1, 3),))


def test_the_ranges_have_a_limit(monkeypatch):
    monkeypatch.setattr(mirrored, "MAX_RANGES", 2)
    assert finished({1, 3, 5}) == Finished(0, ((1, 2), (3, 4)))

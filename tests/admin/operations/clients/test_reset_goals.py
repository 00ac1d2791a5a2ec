"""The arithmetic of an offset reset."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.reset_goals import ShiftBy, ToOffset, ToTime, move_offset, parse_goal

OFFSETS = st.integers(0, 20)


@pytest.mark.parametrize(
    ("text", "goal"),
    [
        ("Earliest", ToTime(-2)),
        ("latest", ToTime(-1)),
        ("1700000000", ToOffset(1_700_000_000)),
        ("@1700000000", ToTime(1_700_000_000_000)),
        ("-2", ShiftBy(-2)),
        ("+2", ShiftBy(2)),
        ("-2s", ToTime(8000)),
    ],
)
def test_a_bare_number_is_never_a_time(text, goal):
    assert parse_goal(text, now_ms=10_000) == goal


@given(start=OFFSETS, length=OFFSETS, current=OFFSETS, distance=st.integers(-30, 30))
def test_a_move_stays_in_the_log_and_counts_only_offsets_that_exist(start, length, current, distance):
    log = range(start, start + length)
    change = move_offset(ShiftBy(distance), ("orders", 0), current, (log.start, log.stop))
    unread_before, unread_after = (sum(each >= offset for each in log) for offset in (current, change.new))
    assert log.start <= change.new <= log.stop
    assert change.clamped != (log.start <= current + distance <= log.stop)
    assert (change.lag, change.distance) == (unread_after, unread_before - unread_after)


def test_a_future_time_is_refused_because_it_would_skip_all_records():
    with pytest.raises(OperationError, match="in the future"):
        parse_goal("23:59:59", now_ms=1_738_281_600_000)

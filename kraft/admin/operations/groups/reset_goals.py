"""The goals of an offset reset, and the offset that a goal gives in one partition."""

import re
from typing import Final

import msgspec

from kafkawire.versions.offset_positions import EARLIEST, LATEST
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.units import format_time, is_meant_as_time, parse_time_ms

_ENDS: Final = {
    "beginning": EARLIEST,
    "start": EARLIEST,
    "earliest": EARLIEST,
    "end": LATEST,
    "latest": LATEST,
}
_BEYOND_MILLISECONDS: Final = 10**15
"""Such a number counts microseconds or nanoseconds. As milliseconds, it would skip all records."""


class ToTime(msgspec.Struct, frozen=True):
    """The first record at or after a time in milliseconds, EARLIEST or LATEST."""

    timestamp: int


class ToOffset(msgspec.Struct, frozen=True):
    """The same offset in each partition."""

    offset: int


class ShiftBy(msgspec.Struct, frozen=True):
    """A distance from each committed offset. A negative distance goes back."""

    distance: int


class ToSaved(msgspec.Struct, frozen=True):
    """An offset for each (topic, partition), from a file or from another group.

    In `whole_topics`, the saved group has read nothing of a partition without an offset.
    """

    offsets: dict[tuple[str, int], int]
    whole_topics: frozenset[str] = frozenset()


ResetGoal = ToTime | ToOffset | ShiftBy | ToSaved


class OffsetChange(msgspec.Struct, frozen=True):
    """The move of one partition's offset. `clamped` marks a goal outside the log's `start` and `end`.

    `current` is None if the group has no offset yet. `lag` is the lag after the reset.
    """

    topic: str
    partition: int
    current: int | None
    new: int
    start: int
    end: int
    lag: int
    clamped: bool

    @property
    def distance(self) -> int:
        """The offsets in the log that are skipped or, if negative, read again."""
        return 0 if self.current is None else self.new - min(max(self.current, self.start), self.end)


def parse_goal(text: str, now_ms: int) -> ResetGoal:
    """Read `beginning`, `end`, an offset, a shift such as `-100` or `+5`, or a time such as `2h ago`."""
    words = text.strip().lower()
    if words in _ENDS:
        return ToTime(_ENDS[words])
    if re.fullmatch(r"[+-]?[0-9]{1,19}", words):
        return ToOffset(int(words)) if words.isdigit() else ShiftBy(int(words))
    try:
        timestamp = parse_time_ms(text, now_ms)
    except OperationError:
        if is_meant_as_time(text):
            raise
        advice = "Write it like beginning, end, 1500, -100, '2h ago' or 2025-01-31T14:30:00Z."
        raise invalid(f"{text!r} is not an offset, a shift or a time", advice) from None
    if timestamp >= _BEYOND_MILLISECONDS:
        raise invalid(
            f"{text!r} is not a time", "A Unix time has 10 digits as seconds, or 13 as milliseconds."
        )
    if timestamp > now_ms and not words.startswith("@"):
        advice = (
            f"Add the day or the zone, as in 'yesterday 23:00'. To use this time anyway, write @{timestamp}."
        )
        raise invalid(f"{format_time(timestamp)} is in the future, and would skip all records", advice)
    return ToTime(timestamp)


def refuse_unix_time(goal: ResetGoal, highest_end: int) -> None:
    """Raise OperationError for an offset beyond every log that has the digits of a Unix time.

    The nearest offset would skip all records, although the caller wants to go back.
    """
    if isinstance(goal, ToOffset) and goal.offset > highest_end and len(str(goal.offset)) in (10, 13):
        advice = f"For a Unix time, write @{goal.offset:0<13}. To skip all records, write end."
        raise invalid(f"no partition has reached offset {goal.offset}", advice)


def move_offset(
    goal: ResetGoal, key: tuple[str, int], current: int | None, log: tuple[int, int], at_time: int = -1
) -> OffsetChange | None:
    """The change in a partition whose `log` is (start, end); None if the goal gives no offset there.

    `at_time` is the leader's offset for a ToTime, or -1 if all records are older.
    """
    start, end = log
    wanted: int | None
    match goal:
        case ToTime():
            wanted = end if at_time < 0 else at_time
        case ToOffset(offset):
            wanted = offset
        case ShiftBy(distance):
            wanted = None if current is None else current + distance
        case ToSaved(offsets):
            wanted = offsets.get(key)
    if wanted is None:
        return None
    new = min(max(wanted, start), end)
    return OffsetChange(*key, current, new, start, end, end - new, clamped=new != wanted)

"""Turns successive descriptions of a group into its rates. Time is passed in.

A consumer commits in steps, by default every five seconds. A window of six seconds then holds one step or
two, and a rate over that window could be wrong by half. So a window begins and ends with a commit, if it can.
"""

from collections import deque
from itertools import pairwise
from typing import Final, NamedTuple

from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.progress import GroupDetails, GroupRates
from kraft.admin.operations.groups.stalls import SHORTEST_WATCH_MS
from kraft.admin.operations.topics.lookup import PartitionKey

SHORTEST_WINDOW_MS: Final = 4500
"""The default interval between commits, less the error of one look."""
LONGEST_WINDOW_MS: Final = 60_000
_EQUAL_WITHIN: Final = 0.05
"""The share by which two rates may differ, and count as equal."""


class _Totals(NamedTuple):
    """The records that were written and committed since the first sample."""

    time_ms: int
    written: int
    committed: int


class _Offsets(NamedTuple):
    end: int
    committed: int | None


def has_backlog(group: GroupDetails) -> bool:
    """Whether the lag may be more than the records since the last commit."""
    return bool(group.lag) and (group.lag_ms is None or group.lag_ms >= SHORTEST_WATCH_MS)


class RateMeter:
    """Follows the offsets of one group."""

    def __init__(self) -> None:
        self._offsets: dict[PartitionKey, _Offsets] = {}
        self._totals: deque[_Totals] = deque()

    def take(self, group: GroupDetails, now_ms: int) -> None:
        """Add a sample. `now_ms` is monotonic. An incomplete sample, or a reset, begins a new window."""
        before = self._offsets
        self._offsets = _offsets_of(group)
        growth = _growth(before, self._offsets)
        if growth is None:
            self._totals = deque([_Totals(now_ms, 0, 0)])
            return
        last = self._totals[-1]
        written, committed = growth
        self._totals.append(_Totals(now_ms, last.written + written, last.committed + committed))
        while len(self._totals) > 2 and now_ms - self._totals[1].time_ms >= LONGEST_WINDOW_MS:
            self._totals.popleft()

    def rates(self, group: GroupDetails) -> GroupRates | None:
        """The rates, and what they mean for the group's present lag. None if the samples say too little."""
        if group.lag is None or group.gaps or (window := self._window()) is None:
            return None
        first, last = window
        window_ms = last.time_ms - first.time_ms
        rate_in = 1000 * (last.written - first.written) / window_ms
        rate_out = 1000 * (last.committed - first.committed) / window_ms
        is_behind = has_backlog(group)
        differs = abs(rate_out - rate_in) > _EQUAL_WITHIN * max(rate_in, rate_out)
        if not is_behind:
            catch_up_ms = 0
        elif differs and rate_out > rate_in:
            catch_up_ms = max(1, round(1000 * group.lag / (rate_out - rate_in)))
        else:
            catch_up_ms = None
        return GroupRates(
            records_in=round(rate_in, 2),
            records_out=round(rate_out, 2),
            window_ms=window_ms,
            catch_up_ms=catch_up_ms,
            is_falling_behind=is_behind and differs and rate_in > rate_out,
        )

    def _window(self) -> tuple[_Totals, _Totals] | None:
        """From the first commit to the last one, or all samples if the group has not committed of late."""
        if not self._totals:
            return None
        newest = self._totals[-1]
        commits = [later for earlier, later in pairwise(self._totals) if later.committed > earlier.committed]
        quiet_ms = newest.time_ms - (commits[-1] if commits else self._totals[0]).time_ms
        if quiet_ms >= SHORTEST_WATCH_MS:
            return self._totals[0], newest
        if commits and commits[-1].time_ms - commits[0].time_ms >= SHORTEST_WINDOW_MS:
            return commits[0], commits[-1]
        return None


def _offsets_of(group: GroupDetails) -> dict[PartitionKey, _Offsets]:
    """Empty for a group with a gap, and for a queue, whose start offset does not count its finished tasks."""
    if group.gaps or group.type == SHARE:
        return {}
    return {
        (partition.topic, partition.partition): _Offsets(partition.end, partition.committed)
        for partition in group.offsets
        if partition.end is not None
    }


def _growth(
    before: dict[PartitionKey, _Offsets], after: dict[PartitionKey, _Offsets]
) -> tuple[int, int] | None:
    """The records that were written and committed between two samples. None if an offset has gone back."""
    pairs = [(before[key], offsets) for key, offsets in after.items() if key in before]
    written = [new.end - old.end for old, new in pairs]
    committed = [
        new.committed - old.committed
        for old, new in pairs
        if old.committed is not None and new.committed is not None
    ]
    if not pairs or min(written + committed) < 0:
        return None
    return sum(written), sum(committed)

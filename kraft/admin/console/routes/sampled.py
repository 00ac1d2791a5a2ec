"""Parts of the routes that answer from the shared samples."""

from collections.abc import Iterable, Reversible
from itertools import islice
from typing import Annotated, Final

from msgspec import Meta, Struct

from kraft.admin.console.api.advice import without_flags
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import RouteArguments
from kraft.admin.operations.watching.traffic import LagPoint, RatePoint
from kraft.admin.operations.watching.watcher import ClusterView
from kraft.process.clock import SystemClock

TREND_POINTS: Final = 20
SHORTEST_GAP_MS: Final = 20_000
"""A measurement may wait for several silent brokers, and still be the next measurement."""
GAP_INTERVALS: Final = 4


class SampleChoice(RouteArguments, frozen=True):
    """The choice between the latest sample and a new sample."""

    fresh: Annotated[bool, Meta(description="Wait for a new sample.")] = False


class SampleTimes(Struct, frozen=True):
    """The console's clock. Between two points that are more than `gap_ms` apart, nothing was measured."""

    now_ms: int
    gap_ms: int


def sample_times(view: ClusterView) -> SampleTimes:
    """The times for the charts of a view. A large cluster has longer intervals, and so longer gaps."""
    return SampleTimes(SystemClock().wall_ms(), max(SHORTEST_GAP_MS, GAP_INTERVALS * view.interval_ms))


def trend[PointT: (RatePoint, LagPoint)](points: Reversible[PointT], gap_ms: int) -> list[PointT]:
    """The latest points since a gap, oldest first, for a small chart without a time axis."""
    latest: list[PointT] = []
    for point in islice(reversed(points), TREND_POINTS):
        if latest and latest[-1].time_ms - point.time_ms > gap_ms:
            break
        latest.append(point)
    return latest[::-1]


def list_gaps(view: ClusterView, own: tuple[str, ...], others: tuple[str, ...]) -> list[str | None]:
    """The gaps of a view, without those that concern only the other list."""
    return [
        view.error and without_flags(view.error),
        *(gap for gap in view.gaps if gap in own or gap not in others),
    ]


def visible_gaps(call: ApiCall, gaps: Iterable[str | None]) -> tuple[str, ...]:
    """The reasons for missing numbers. A reason may name any topic or group, so some users get no details."""
    reasons = tuple(filter(None, gaps))
    if not reasons or call.may_know_all_names:
        return reasons
    return ("some numbers are unknown",)

"""Derives an event loop's recent load from samples of the scheduler's totals. This module is pure."""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from kafkawire.private.load import UNCLASSIFIED, LoopLoad
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import ClassUsage

SAMPLE_INTERVAL: Final = 1.0
WINDOW_INTERVALS: Final = 30
OVERLOADED_INTERVALS: Final = 24
"""The congested intervals in a window that mean overload.

Intervals are counted instead of seconds, so that a pause of the process counts once, however long it was.
"""
LONG_WAIT: Final = 0.1
FULL_CORE: Final = 0.9


class LoopSample(NamedTuple):
    """The totals at the monotonic time `at`. `cpu` is the CPU time of the loop's thread, in seconds."""

    at: float
    cpu: float
    usage: Mapping[WorkClass, ClassUsage]
    waits_for_memory: bool = False


def busy_seconds(first: LoopSample, last: LoopSample) -> dict[str, float]:
    """The time of each class between two samples, and the unclassified rest.

    The rest is the CPU time that the classes do not explain. Classes are measured in wall time, so the rest
    is too low if turns had to wait for a core or a disk.
    """
    busy = {
        work_class.value: last.usage[work_class].busy - first.usage[work_class].busy
        for work_class in WorkClass
    }
    return {**busy, UNCLASSIFIED: max(0.0, last.cpu - first.cpu - sum(busy.values()))}


def loop_load(samples: Sequence[LoopSample]) -> LoopLoad | None:
    """The load between the first and the last sample; None without two samples."""
    if len(samples) < 2:
        return None
    first = samples[0]
    last = samples[-1]
    seconds = last.at - first.at
    return LoopLoad(
        window_ms=round(seconds * 1000),
        cpu=(last.cpu - first.cpu) / seconds,
        utilization={name: busy / seconds for name, busy in busy_seconds(first, last).items()},
        delay_ms={
            work_class.value: 1000 * _mean_wait(first.usage[work_class], last.usage[work_class])
            for work_class in WorkClass
        },
        is_overloaded=sum(_is_congested(*pair) for pair in pairwise(samples)) >= OVERLOADED_INTERVALS,
        memory_shortage=sum(sample.waits_for_memory for _, sample in pairwise(samples)) / (len(samples) - 1),
    )


def _mean_wait(first: ClassUsage, last: ClassUsage) -> float:
    return max(0.0, last.waited - first.waited) / max(1, last.queued_turns - first.queued_turns)


def _is_congested(before: LoopSample, after: LoopSample) -> bool:
    """Whether clients are queued at the end of an interval, for memory, for long, or behind a full core.

    Many responses share one lane, whose own wait stays short however many they are. A full core alone proves
    nothing, since background jobs use all idle time.
    """
    if after.waits_for_memory:
        return True
    clients = after.usage[WorkClass.REQUESTS], after.usage[WorkClass.RESPONSES]
    is_core_full = after.cpu - before.cpu >= FULL_CORE * (after.at - before.at)
    return any(usage.waiting_lanes and (is_core_full or usage.longest_wait >= LONG_WAIT) for usage in clients)

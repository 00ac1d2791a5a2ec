"""Warms a JVM on a load until its CPU for each operation stops falling.

A JVM compiles in stages, and its cost can rest for some seconds before it falls again. Comparing two
neighbouring samples would end too early. So the last third of the whole warm-up is compared with the third
before it: the longer the cost has been falling, the longer it must then stay level.
"""

import time
from collections.abc import Callable, Mapping, Sequence

from benchmarks.bench import Bench
from benchmarks.figures import shown

SHORTEST = 15.0
LONGEST = 1200.0
"""Seconds of a warm-up. Three JVMs on two cores still get cheaper after five minutes."""
SHORTEST_FOR_SMALL_REQUESTS = 60.0
"""The cost of small requests can rest for half a minute, and then fall to a third."""
NEGLIGIBLE_FALL = 0.05
FEWEST_TURNS = 3


def has_stopped_falling(costs: Sequence[float]) -> bool:
    """Whether the costs of consecutive turns are level, and were so a turn earlier too."""
    return len(costs) > FEWEST_TURNS and _is_level(costs) and _is_level(costs[:-1])


def _is_level(costs: Sequence[float]) -> bool:
    """A disturbed turn can hide a fall of the mean, but not a fall of the lowest cost."""
    third = len(costs) // 3
    earlier = costs[-2 * third : -third]
    latest = costs[-third:]
    share = 1 - NEGLIGIBLE_FALL
    return sum(latest) >= share * sum(earlier) and min(latest) >= share * min(earlier)


def warm_up(bench: Bench, cost_of_turn: Callable[[], float], shortest: float = SHORTEST) -> None:
    """Repeat a turn that returns its CPU per operation; only once with `--quick`. Raises TimeoutError."""
    began = time.monotonic()
    costs = [cost_of_turn()]
    if bench.quick:
        return
    while (seconds := time.monotonic() - began) < shortest or not has_stopped_falling(costs):
        if seconds > LONGEST:
            raise TimeoutError(f"the CPU per operation still falls after {seconds:.0f} s")
        costs.append(cost_of_turn())
        bench.say(f"warm-up, {time.monotonic() - began:.0f} s: CPU {shown(costs[-1])}")


def warm_up_on(bench: Bench, pids: Mapping[str, int], work: Callable[[], object]) -> None:
    """As `warm_up`, for work that is the same in each turn. The CPU is that of the processes `pids`."""

    def cost_of_turn() -> float:
        with bench.metered("warm-up", pids) as measured:
            work()
        return measured.total_cpu

    warm_up(bench, cost_of_turn)

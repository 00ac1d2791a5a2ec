"""A failing history is made smaller, and fails the same way."""

import pytest

from chaos.cluster.plan import LENGTH, Plan
from chaos.cluster.shrinking import shrink
from chaos.cluster.simulation import ClusterResult

FAULTS = ("kill#0", "pause#0", "pause#1", "cut#0")
CLIENTS = ("writer-0", "reader-1")


def result_of(plan: Plan, problem: str | None, length: float = 12.0) -> ClusterResult:
    """A plan's result, with only its remaining faults and clients."""
    faults = tuple(each for each in FAULTS if plan.has(each) and plan.has(each.split("#")[0]))
    return ClusterResult(plan.seed, problem, 0, 0, 0, length, faults, tuple(filter(plan.has, CLIENTS)))


def needing(*names: str, otherwise: str | None = None) -> tuple[Plan, ClusterResult]:
    """Shrink a history that loses a write within twelve seconds, but only with these parts."""

    def run(plan: Plan) -> ClusterResult:
        result = result_of(plan, None)
        there = all(name in (*result.faults, *result.clients) for name in names) and plan.length >= 12.0
        return result._replace(problem="anomalies: lost write: 1;   why" if there else otherwise)

    return shrink(Plan(1), run, lambda _: None)


def test_shrinking_drops_needless_parts_and_keeps_the_shorter_length() -> None:
    plan, result = needing("pause#1", "writer-0")
    assert (result.faults, result.clients) == (("pause#1",), ("writer-0",))
    assert plan.length == 12.0 < LENGTH
    assert plan.arguments() == "--seed 1 --without cut,kill,pause#0,reader-1 --length 12"


@pytest.mark.parametrize("other", ["anomalies: not copied: 1;   why", "ViolationError: why"])
def test_another_failure_is_not_the_same(other: str) -> None:
    _, result = needing("kill#0", "writer-0", otherwise=other)
    assert (result.faults, result.clients) == (("kill#0",), ("writer-0",))


def test_what_does_not_fail_cannot_be_shrunk() -> None:
    with pytest.raises(ValueError, match="seed 1 does not fail"):
        shrink(Plan(1), lambda plan: result_of(plan, None), lambda _: None)

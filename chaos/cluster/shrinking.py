"""Makes a failing history smaller: leaves out faults and clients for as long as it fails the same way."""

from collections.abc import Callable
from dataclasses import replace

from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterResult

PlanRunner = Callable[[Plan], ClusterResult]


def shrink(plan: Plan, run: PlanRunner, on_shrunk: Callable[[Plan], None]) -> tuple[Plan, ClusterResult]:
    """Return the smallest failing plan found and its result. Calls `on_shrunk` with each smaller plan.

    Raises ValueError if the plan does not fail.
    """
    result = run(plan)
    if result.problem is None:
        raise ValueError(f"seed {plan.seed} does not fail")
    kind = _kind(result)
    for step in (_shorter, _without_kinds, _without_each, _without_each):
        for candidate in step(plan, result):
            smaller = replace(candidate, without=plan.without | candidate.without)
            attempt = run(smaller)
            if attempt.problem is not None and _kind(attempt) == kind:
                plan = smaller
                result = attempt
                on_shrunk(plan)
    return plan, result


def _shorter(plan: Plan, result: ClusterResult) -> list[Plan]:
    return [replace(plan, length=max(0.5, min(plan.length, result.length)))]


def _without_kinds(plan: Plan, result: ClusterResult) -> list[Plan]:
    return [plan.less(kind) for kind in result.kinds]


def _without_each(plan: Plan, result: ClusterResult) -> list[Plan]:
    return [plan.less(name) for name in (*result.clients, *result.faults)]


def _kind(result: ClusterResult) -> str:
    """Classify a failure by its error or its first anomaly."""
    error, _, text = (result.problem or "").partition(":")
    return f"{error}:{text.partition(':')[0]}" if error == "anomalies" else error

"""Long computations that count their cost, so that a core without a clock can split them into steps."""

from collections.abc import Generator
from typing import Final

from kafkawire.steps import Done, Steps, advance

type Work[T] = Generator[int, None, T]
"""Yields the estimated cost of each piece, in microseconds, before computing the piece. Changes no group."""

STEP_COST: Final = 5000
"""Cost that one request or one step of a shard may spend on a computation."""


def at_once[T](work: Work[T]) -> T | None:
    """Return the result if it takes a single step. Otherwise abandon the work and return None."""
    done = advance(in_steps(work))
    return None if done is None else done.result


def in_steps[T](work: Work[T]) -> Steps[T]:
    """Compute the result, and yield between steps."""
    spent = 0
    while not isinstance(cost := advance(work), Done):
        spent += cost
        if spent > STEP_COST:
            spent = cost
            yield
    return cost.result

"""Long computations that count their cost, so that a core without a clock can cut them into steps."""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, TypeVar

T = TypeVar("T")

Work = Generator[int, None, T]
"""Yields the estimated cost of each piece, in microseconds, before computing the piece. Changes no group."""

STEP_COST: Final = 5000
"""Cost that one request or one step of a shard may spend on a computation."""


def at_once(work: Work[T]) -> T | None:
    """Return the result if it takes a single step. Otherwise abandon the work and return None."""
    try:
        next(in_steps(work))
    except StopIteration as end:
        result: T = end.value
        return result
    return None


def without_pause(work: Work[T]) -> T:
    """Compute the result, whatever its cost."""
    while True:
        try:
            next(work)
        except StopIteration as end:
            result: T = end.value
            return result


def in_steps(work: Work[T]) -> Generator[None, None, T]:
    """Compute the result, and yield between steps."""
    spent = 0
    while True:
        try:
            cost = next(work)
        except StopIteration as end:
            result: T = end.value
            return result
        spent += cost
        if spent > STEP_COST:
            spent = cost
            yield

"""The common loops of work that pauses after each short step (see `kafkawire.steps`)."""

from collections.abc import Callable, Iterable
from itertools import islice

from kafkawire.steps import Steps
from kraft.server.stepping.budgets import ITEMS_PER_STEP


def collect[T](items: Iterable[T]) -> Steps[list[T]]:
    """List a lazy iterable, one item in each step."""
    collected = []
    for item in items:
        collected.append(item)
        yield
    return collected


def collect_nested[T](items: Iterable[Steps[T]]) -> Steps[list[T]]:
    """Like `collect`, for items that take steps themselves."""
    collected = []
    for steps in items:
        collected.append((yield from steps))
        yield
    return collected


def in_chunks[Item](work: Callable[[list[Item]], object], items: Iterable[Item]) -> Steps[None]:
    """Pass ITEMS_PER_STEP items to `work` in each step."""
    rest = iter(items)
    while chunk := list(islice(rest, ITEMS_PER_STEP)):
        work(chunk)
        yield


def clear_in_steps[Item](items: list[Item]) -> Steps[None]:
    """Empty a list. Freeing a hundred thousand items at once would block the event loop."""
    while items:
        del items[-ITEMS_PER_STEP:]
        yield

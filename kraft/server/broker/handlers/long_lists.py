"""Processes the groups or ids of a request a few at a time, so that other clients are served meanwhile."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from coordinator.group.parts import first_part
from kafkawire.steps import Steps
from kraft.server.stepping.coroutines import run_in_parents_lane
from kraft.server.stepping.steps import in_chunks
from kraft.server.stepping.turns import RequestOrigin

AT_ONCE: Final = 20
"""Items that are worked on in one pass of the event loop."""
CHARACTERS_AT_ONCE: Final = 8192
"""Total length of the ids of one pass. Finding an id's coordinator takes about 0.1 µs a character."""
OFFSETS_AT_ONCE: Final = 500
"""Offsets that one decision commits or deletes. The record of each offset repeats the group id."""


async def process_each[T, R](
    items: Sequence[T],
    process: Callable[[T], Awaitable[R]],
    client: RequestOrigin | None = None,
    id_of: Callable[[T], str] = str,
) -> list[R]:
    """Compute the result of each item, in order. The work is cancelled when the client disconnects."""
    results: list[R] = []
    while (start := len(results)) < len(items):
        if client is not None and client.closed:
            raise asyncio.CancelledError
        part, _ = first_part(
            items[start : start + AT_ONCE], lambda item: len(id_of(item)), CHARACTERS_AT_ONCE
        )
        results += await asyncio.gather(*[run_in_parents_lane(process, item) for item in part])
    return results


async def process_each_id[R](
    ids: Sequence[str], process: Callable[[str], Awaitable[R]], client: RequestOrigin
) -> list[R]:
    """Like `process_each`, but process a repeated id once: each result may take megabytes."""
    return await process_each(list(dict.fromkeys(ids)), process, client)


async def process_in_parts[T, R](
    items: Sequence[T], size: int, process: Callable[[tuple[T, ...]], Awaitable[Sequence[R]]]
) -> list[R]:
    """Process `size` items in each pass of the event loop, until a part raises. An empty list is one part."""
    results = list(await process(tuple(items[:size])))
    for start in range(size, len(items), size):
        await asyncio.sleep(0)
        results += await process(tuple(items[start : start + size]))
    return results


def count_in_steps[T](items: Iterable[T]) -> Steps[Counter[T]]:
    """Count the occurrences of each item."""
    counts: Counter[T] = Counter()
    yield from in_chunks(counts.update, items)
    return counts


def split_in_steps[T](test: Callable[[T], bool], items: Iterable[T]) -> Steps[tuple[list[T], list[T]]]:
    """The items that fail the test, and the items that pass."""
    split: tuple[list[T], list[T]] = [], []
    for item in items:
        split[test(item)].append(item)
        yield
    return split

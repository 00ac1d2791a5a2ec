"""Turns the values of `send_many` into runs, so that an async iterable is sent in bulk too."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Iterable

_LONGEST_RUN = 256
"""Values that are taken from an async iterable ahead of the send buffer."""


async def in_runs[V](values: Iterable[V] | AsyncIterable[V]) -> AsyncGenerator[Iterable[V]]:
    """Yield a plain iterable whole, and the values of an async iterable as soon as they have arrived.

    One task runs the iterable from start to end, because a generator may hold a timeout or a connection.
    """
    if not isinstance(values, AsyncIterable) or isinstance(values, Iterable):
        yield values
        return
    arrived: list[V] = []
    has_news = asyncio.Event()
    has_room = asyncio.Event()

    async def collect() -> None:
        async for value in values:
            arrived.append(value)
            has_news.set()
            if len(arrived) >= _LONGEST_RUN:
                has_room.clear()
                await has_room.wait()

    task = asyncio.create_task(collect())
    task.add_done_callback(lambda _: has_news.set())
    try:
        while arrived or not task.done():
            await has_news.wait()
            has_news.clear()
            run = arrived
            arrived = []
            has_room.set()
            yield run
        task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

"""The `Library` of this project's SDK."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

import kraft
from benchmarks.libraries.work import Cost, Stopwatch


async def produce(servers: str, topic: str, values: Sequence[bytes]) -> Cost:
    """Use `send_many`."""
    async with kraft.connect(servers) as k:
        await k.topic(topic).send(b"")
        watch = Stopwatch()
        await k.topic(topic).send_many(values)
        return watch.read()


async def produce_singly(servers: str, topic: str, values: Sequence[bytes]) -> Cost:
    """Use `send_soon`. The `produce` of the other libraries already makes a call for each record."""
    async with kraft.connect(servers) as k:
        target = k.topic(topic)
        await target.send(b"")
        watch = Stopwatch()
        for value in values:
            await target.send_soon(value)
        await k.flush()
        return watch.read()


async def consume(servers: str, topic: str, size: int) -> Cost:
    """Use `batches`."""
    async with kraft.connect(servers) as k, k.topic(topic).read() as records:
        watch = Stopwatch()
        async for batch in records.batches():
            for value in batch.values():
                size -= len(value)
            if size <= 0:
                break
        return watch.read()


async def iterate(servers: str, topic: str, size: int) -> Cost:
    """Iterate over the records."""
    async with kraft.connect(servers) as k, k.topic(topic).read() as records:
        watch = Stopwatch()
        async for record in records:
            if (size := size - len(record.value)) <= 0:
                break
        return watch.read()


async def echo(servers: str, topic: str, values: Sequence[bytes]) -> AsyncIterator[None]:
    """Use `send`."""
    async with kraft.connect(servers) as k, k.topic(topic).read() as records:
        target = k.topic(topic)
        for value in values:
            await target.send(value)
            await anext(records)
            yield

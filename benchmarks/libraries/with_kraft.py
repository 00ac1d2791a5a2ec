"""The `Library` of this project's SDK."""

from collections.abc import AsyncIterator, Sequence

import kraft
import kraft.sync
from benchmarks.libraries.work import KEY_BYTES, Cost, Keys, Stopwatch


async def produce(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `send_many`."""
    async with kraft.connect(servers) as k:
        await k.topic(topic).send(b"")
        watch = Stopwatch()
        await k.topic(topic).send_many(values, key=(lambda value: value[:KEY_BYTES]) if keys[0] else None)
        return watch.read()


async def produce_singly(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `send_soon`. The `produce` of the other libraries already makes a call for each record."""
    async with kraft.connect(servers) as k:
        target = k.topic(topic)
        await target.send(b"")
        watch = Stopwatch()
        for value, key in zip(values, keys, strict=True):
            await target.send_soon(value, key=key)
        await k.flush()
        return watch.read()


async def produce_blocking(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `send_soon` of `kraft.sync`."""
    with kraft.sync.connect(servers) as k:
        target = k.topic(topic)
        target.send(b"")
        watch = Stopwatch()
        for value, key in zip(values, keys, strict=True):
            target.send_soon(value, key=key)
        k.flush()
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

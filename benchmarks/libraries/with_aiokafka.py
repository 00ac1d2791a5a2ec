"""The `Library` of aiokafka."""

from collections.abc import AsyncIterator, Sequence

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

from benchmarks.libraries.work import Cost, Keys, Stopwatch


async def produce(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `send` and `flush`."""
    async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
        await producer.send_and_wait(topic, b"")
        watch = Stopwatch()
        for value, key in zip(values, keys, strict=True):
            await producer.send(topic, value, key)
        await producer.flush()
        return watch.read()


async def consume(servers: str, topic: str, size: int) -> Cost:
    """Use `getmany`."""
    async with _consumer(servers, topic) as consumer:
        watch = Stopwatch()
        while size > 0:
            for records in (await consumer.getmany(timeout_ms=1000)).values():
                for record in records:
                    size -= len(record.value)
        return watch.read()


async def iterate(servers: str, topic: str, size: int) -> Cost:
    """Iterate over the records."""
    async with _consumer(servers, topic) as consumer:
        watch = Stopwatch()
        async for record in consumer:
            if (size := size - len(record.value)) <= 0:
                break
        return watch.read()


async def echo(servers: str, topic: str, values: Sequence[bytes]) -> AsyncIterator[None]:
    """Use `send_and_wait` and `getone`."""
    async with AIOKafkaProducer(bootstrap_servers=servers) as producer, _consumer(servers, topic) as consumer:
        for value in values:
            await producer.send_and_wait(topic, value)
            await consumer.getone()
            yield


def _consumer(servers: str, topic: str) -> AIOKafkaConsumer:
    return AIOKafkaConsumer(topic, bootstrap_servers=servers, auto_offset_reset="earliest")

"""The `Library` of confluent-kafka."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition

from benchmarks.clients import quiet
from benchmarks.libraries.work import Cost, Keys, Stopwatch


async def produce(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `produce` and `flush`, without delivery callbacks."""
    producer = _producer(servers, topic)
    producer.produce(topic, b"")
    producer.flush()
    watch = Stopwatch()
    for value, key in zip(values, keys, strict=True):
        while True:
            try:
                producer.produce(topic, value, key)
                break
            except BufferError:
                producer.poll(0.001)
    producer.flush()
    return watch.read()


async def consume(servers: str, topic: str, size: int) -> Cost:
    """Use `consume`, whose short timeout keeps the last call from waiting for a full list."""
    with closing(_consumer(servers, topic)) as consumer:
        watch = Stopwatch()
        while size > 0:
            for message in consumer.consume(500, 0.002):
                size -= len(message.value())
        return watch.read()


async def iterate(servers: str, topic: str, size: int) -> Cost:
    """Use `poll`."""
    with closing(_consumer(servers, topic)) as consumer:
        watch = Stopwatch()
        while size > 0:
            size -= len(consumer.poll().value())
        return watch.read()


async def echo(
    servers: str, topic: str, values: Sequence[bytes], wait: Callable[[Producer], object] = Producer.poll
) -> AsyncIterator[None]:
    """Wait for the delivery report, which takes `linger.ms`."""
    producer = _producer(servers, topic)
    with closing(_consumer(servers, topic)) as consumer:
        for value in values:
            producer.produce(topic, value, on_delivery=lambda *_: None)
            wait(producer)
            consumer.poll()
            yield


def flushed_echo(servers: str, topic: str, values: Sequence[bytes]) -> AsyncIterator[None]:
    """Like `echo`, with a `flush` after each record, which skips `linger.ms`."""
    return echo(servers, topic, values, Producer.flush)


def _producer(servers: str, topic: str) -> Producer:
    producer = Producer(quiet(servers))
    producer.list_topics(topic)
    return producer


def _consumer(servers: str, topic: str) -> Consumer:
    # By default, librdkafka stops fetching for a second whenever its queue is full.
    settings = {"group.id": "unused", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = Consumer(quiet(servers) | settings)
    consumer.get_watermark_offsets(TopicPartition(topic, 0))
    consumer.assign(
        [TopicPartition(topic, each, 0) for each in consumer.list_topics(topic).topics[topic].partitions]
    )
    return consumer

"""The `Library` of kafka-python."""

from collections.abc import AsyncIterator, Sequence
from contextlib import closing

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from benchmarks.libraries.work import Cost, Keys, Stopwatch


async def produce(servers: str, topic: str, values: Sequence[bytes], keys: Keys) -> Cost:
    """Use `send` and `flush`."""
    with closing(KafkaProducer(bootstrap_servers=servers)) as producer:
        producer.send(topic, b"").get()
        watch = Stopwatch()
        for value, key in zip(values, keys, strict=True):
            producer.send(topic, value, key)
        producer.flush()
        return watch.read()


async def consume(servers: str, topic: str, size: int) -> Cost:
    """Use `poll`."""
    with closing(_consumer(servers, topic)) as consumer:
        watch = Stopwatch()
        while size > 0:
            for records in consumer.poll(1000).values():
                for record in records:
                    size -= len(record.value)
        return watch.read()


async def iterate(servers: str, topic: str, size: int) -> Cost:
    """Iterate over the records."""
    with closing(_consumer(servers, topic)) as consumer:
        watch = Stopwatch()
        for record in consumer:
            if (size := size - len(record.value)) <= 0:
                break
        return watch.read()


async def echo(servers: str, topic: str, values: Sequence[bytes]) -> AsyncIterator[None]:
    """Wait for the future of `send`."""
    with (
        closing(KafkaProducer(bootstrap_servers=servers)) as producer,
        closing(_consumer(servers, topic)) as consumer,
    ):
        for value in values:
            producer.send(topic, value).get()
            next(consumer)
            yield


def _consumer(servers: str, topic: str) -> KafkaConsumer:
    consumer = KafkaConsumer(bootstrap_servers=servers, auto_offset_reset="earliest")
    consumer.assign([TopicPartition(topic, each) for each in consumer.partitions_for_topic(topic)])
    consumer.position(TopicPartition(topic, 0))
    return consumer

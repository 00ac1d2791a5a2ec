"""Loads in which confluent-kafka writes or reads as fast as it can."""

import contextlib
import itertools
import os
import random
import time
from collections.abc import Iterator, Mapping

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from benchmarks import clients
from benchmarks.clients import TIMEOUT, ClientFailedError, Setting
from benchmarks.comparison.turns import Outcome, Side, Turn

BULK_RECORDS = 150_000
BULK_SIZE = 1024
TIMED_EVERY = 100
"""One record in so many is timed. A callback for each record would slow the client down."""
READ_AT_ONCE = 1000
BACKLOG_AGE = 2.0
"""Seconds after which kraft-node verifies batches at each read."""
BY_KEY = -1
"""The partition with which the client chooses one by the record's key."""
IDEMPOTENT = {"enable.idempotence": True}
WITHOUT_BATCHES = {
    "linger.ms": 0,
    "batch.num.messages": 1,
    "queue.buffering.max.messages": 500,
}


@contextlib.contextmanager
def _producing(
    side: Side,
    topic: str,
    records: int,
    size: int,
    settings: Mapping[str, Setting],
    *,
    has_keys: bool = False,
    partitions: int = 1,
) -> Iterator[Turn]:
    """The client's queue is short, because the time in that queue counts as a record's wait."""
    producer = Producer({**side.client, "acks": "all", "queue.buffering.max.messages": 20_000, **settings})
    chance = random.Random(0)
    numbers = itertools.count()
    values = [chance.randbytes(size // 2).ljust(size) for _ in range(1000)]  # half of a value compresses
    count = side.scaled(records)
    partition = 0 if partitions == 1 else BY_KEY
    sent = 0
    waits: list[float] = []

    def timed(_error: KafkaError | None, message: Message) -> None:
        waits.append(message.latency() or 0.0)

    def send(number: int) -> None:
        key = b"key-%d" % number if has_keys else None
        value = values[number % len(values)]
        while True:
            try:
                if number % TIMED_EVERY:
                    producer.produce(topic, value, key, partition)
                else:
                    producer.produce(topic, value, key, partition, timed)
                    producer.poll(0)
            except BufferError:
                producer.poll(0.001)
            else:
                return

    def turn() -> Outcome:
        nonlocal sent
        waits.clear()
        os.sync()  # no turn pays for the write-back of the turn before
        with side.metered("produce") as measured:
            for number in itertools.islice(numbers, count):
                send(number)
            producer.flush(TIMEOUT)
        sent += count
        clients.require_stored(side.rival.bootstrap, topic, partitions, sent)
        return Outcome.of(measured, count, "record", waits)

    yield turn


def compacted(codec: str, side: Side) -> contextlib.AbstractContextManager[Turn]:
    """Records of 100 bytes with keys. The cleaner leaves them alone: it has a load of its own."""
    topic = side.new_topic(config={"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"})
    return _producing(side, topic, 250_000, 100, {"compression.type": codec}, has_keys=True)


def request_for_each(side: Side) -> contextlib.AbstractContextManager[Turn]:
    """Records of 100 bytes without batching, with up to 500 requests in flight."""
    settings = WITHOUT_BATCHES | {"queue.buffering.backpressure.threshold": 500}
    return _producing(side, side.new_topic(), 10_000, 100, settings)


def idempotent_request_for_each(side: Side) -> contextlib.AbstractContextManager[Turn]:
    """The same with idempotence, which allows five requests in flight."""
    return _producing(side, side.new_topic(), 1000, 100, WITHOUT_BATCHES | IDEMPOTENT)


def keys_on_many_partitions(side: Side) -> contextlib.AbstractContextManager[Turn]:
    """Records of 100 bytes, which their keys spread over 100 partitions."""
    return _producing(side, side.new_topic(100), 100_000, 100, IDEMPOTENT, has_keys=True, partitions=100)


def idempotent_bulk(side: Side) -> contextlib.AbstractContextManager[Turn]:
    """As `bulk_produce`, with idempotence."""
    return _producing(side, side.new_topic(), BULK_RECORDS, BULK_SIZE, IDEMPOTENT)


def bulk_produce(side: Side) -> contextlib.AbstractContextManager[Turn]:
    """Values of 1 KiB, in the client's default batches of up to 1 MB."""
    return _producing(side, side.new_topic(), BULK_RECORDS, BULK_SIZE, {})


@contextlib.contextmanager
def bulk_consume(side: Side) -> Iterator[Turn]:
    """A cached backlog of such values. A wait is the time for the next READ_AT_ONCE records."""
    topic = side.new_topic()
    count = side.scaled(BULK_RECORDS)
    with _producing(side, topic, BULK_RECORDS, BULK_SIZE, {}) as fill:
        fill()
    time.sleep(BACKLOG_AGE)

    def turn() -> Outcome:
        waits = []
        with contextlib.closing(Consumer({**side.client, **clients.FAST_READER})) as consumer:
            consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT)  # connects
            with side.metered("consume") as measured:
                consumer.assign([TopicPartition(topic, 0, 0)])
                for end in range(READ_AT_ONCE, count + 1, READ_AT_ONCE):
                    began = time.perf_counter()
                    messages = consumer.consume(READ_AT_ONCE, TIMEOUT)
                    waits.append(time.perf_counter() - began)
                    if not messages or messages[-1].offset() != end - 1:
                        raise ClientFailedError(f"records below offset {end} are missing")
        return Outcome.of(measured, count, "record", waits)

    yield turn

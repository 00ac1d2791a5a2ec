"""Loads for the coordinators, in which confluent-kafka waits for each operation before it begins the next."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterator
from functools import partial

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from benchmarks.clients import TIMEOUT
from benchmarks.comparison.turns import Outcome, Side, Turn

OFFSETS = 10
PARTITIONS_OF_TRANSACTION = 2


def _one_by_one(side: Side, operation: Callable[[], None], count: int, noun: str) -> Outcome:
    waits = []
    with side.metered(noun) as measured:
        for _ in range(side.scaled(count)):
            began = time.perf_counter()
            operation()
            waits.append(time.perf_counter() - began)
    return Outcome.of(measured, len(waits), noun, waits)


@contextlib.contextmanager
def offset_commits(side: Side, commits: int = 2000) -> Iterator[Turn]:
    """Commits of a new offset for each of ten partitions."""
    topic = side.new_topic(OFFSETS)
    offsets = itertools.count()

    def commit() -> None:
        positions = [TopicPartition(topic, index, next(offsets)) for index in range(OFFSETS)]
        for committed in consumer.commit(offsets=positions, asynchronous=False):
            if committed.error is not None:
                raise KafkaException(committed.error)

    settings = {**side.client, "group.id": topic, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.committed([TopicPartition(topic, 0)], TIMEOUT)  # waits for the coordinator
        yield partial(_one_by_one, side, commit, commits, "commit")


@contextlib.contextmanager
def transactions(side: Side, count: int = 250) -> Iterator[Turn]:
    """Transactions with one record of 100 bytes for each of two partitions."""
    topic = side.new_topic(PARTITIONS_OF_TRANSACTION)
    producer = Producer({**side.client, "transactional.id": topic, "linger.ms": 0})
    producer.init_transactions(TIMEOUT)

    def transact() -> None:
        producer.begin_transaction()
        for index in range(PARTITIONS_OF_TRANSACTION):
            producer.produce(topic, bytes(100), partition=index)
        producer.commit_transaction(TIMEOUT)

    yield partial(_one_by_one, side, transact, count, "transaction")

"""250 producers write two large records each, and 20 consumers read them all. Prints both counts."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

PRODUCERS = 250
CONSUMERS = 20
PARTITIONS = 12
PATIENCE = 240
SETTINGS = {"bootstrap.servers": sys.argv[1], "log_level": 0}


def write() -> int:
    errors: list[object] = []
    producers = [Producer(SETTINGS | {"enable.idempotence": True}) for _ in range(PRODUCERS)]
    value = os.urandom(900_000)
    deadline = time.monotonic() + PATIENCE
    for number, each in enumerate(producers * 2):
        each.produce(
            "crowd", value, partition=number % PARTITIONS, on_delivery=lambda error, _: errors.append(error)
        )
    for each in producers:
        each.flush(max(0, deadline - time.monotonic()))
    return errors.count(None)


def read(expected: int) -> int:
    consumer = Consumer(SETTINGS | {"group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("crowd", each, 0) for each in range(PARTITIONS)])
    count = 0
    deadline = time.monotonic() + PATIENCE
    while count < expected and time.monotonic() < deadline:
        count += sum(not each.error() for each in consumer.consume(10, 0.5))
    consumer.close()
    return count


if __name__ == "__main__":
    admin = AdminClient(SETTINGS)
    admin.create_topics([NewTopic("crowd", PARTITIONS)])["crowd"].result()
    written = write()
    with ThreadPoolExecutor(CONSUMERS) as threads:
        print(written, sum(threads.map(read, [written] * CONSUMERS)))

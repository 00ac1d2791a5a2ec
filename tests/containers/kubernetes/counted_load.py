"""Writes numbered records through librdkafka, and reads them back. Runs in the rig.

    counted_load.py write|read TOPIC KEY=VALUE...

`write` answers each line of its input with the number of acknowledged records, and flushes at the end.
`read` prints all numbers in the topic.
"""

import json
import select
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

INTERVAL = 0.05
TIMEOUT = 120


def write(topic: str, settings: dict[str, str]) -> None:
    producer = Producer({**settings, "enable.idempotence": True, "message.timeout.ms": 0})
    results: list[KafkaError | None] = []
    sent = 0
    while True:
        producer.produce(topic, str(sent), str(sent), on_delivery=lambda error, _: results.append(error))
        sent += 1
        producer.poll(0)
        if select.select([sys.stdin], [], [], INTERVAL)[0]:
            if not sys.stdin.readline():
                break
            print(results.count(None), flush=True)
    producer.flush(TIMEOUT)
    errors = sorted({str(each) for each in results if each is not None})
    print(json.dumps({"sent": sent, "acknowledged": results.count(None), "errors": errors}))


def read(topic: str, settings: dict[str, str]) -> None:
    reading = {"group.id": "count", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer(settings | reading)
    unread = set(consumer.list_topics(topic, TIMEOUT).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, each, OFFSET_BEGINNING) for each in unread])
    numbers = []
    while unread:
        record = consumer.poll(TIMEOUT)
        assert record is not None, f"no answer for the partitions {unread}"
        if not record.error():
            numbers.append(int(record.value()))
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard(record.partition())
        else:
            raise KafkaException(record.error())
    print(json.dumps(sorted(numbers)))


if __name__ == "__main__":
    verb, topic, *assignments = sys.argv[1:]
    given = dict(each.split("=", 1) for each in assignments)
    {"write": write, "read": read}[verb](
        topic, {"log_level": "0", "allow.auto.create.topics": "false", **given}
    )

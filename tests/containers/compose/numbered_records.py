"""A librdkafka client, which runs beside the engine: `numbered_records.py put|get SERVERS [KEY=VALUE...]`.

`put` writes the numbers below COUNT, and `get` prints all numbers in order.
"""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

TOPIC = "numbers"
COUNT = 100
TIMEOUT = 60


def put(settings: dict[str, str]) -> None:
    errors = []
    producer = Producer({**settings, "enable.idempotence": True, "message.timeout.ms": TIMEOUT * 1000})
    for number in range(COUNT):
        producer.produce(TOPIC, str(number), str(number), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None] * COUNT, set(map(str, errors))


def get(settings: dict[str, str]) -> list[int]:
    consumer = Consumer(
        {**settings, "group.id": TOPIC, "enable.partition.eof": True, "enable.auto.commit": False}
    )
    unread = set(consumer.list_topics(TOPIC, TIMEOUT).topics[TOPIC].partitions)
    numbers = []
    consumer.assign([TopicPartition(TOPIC, each, OFFSET_BEGINNING) for each in unread])
    while unread and (record := consumer.poll(TIMEOUT)) is not None:
        if not record.error():
            numbers.append(int(record.value()))
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard(record.partition())
    consumer.close()
    return sorted(numbers)


if __name__ == "__main__":
    verb, servers, *pairs = sys.argv[1:]
    given = {"bootstrap.servers": servers, **dict(each.split("=", 1) for each in pairs)}
    if verb == "put":
        put(given)
    else:
        print(*get(given))

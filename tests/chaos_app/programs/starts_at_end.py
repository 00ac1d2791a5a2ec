"""Bills each order. Mistake: a partition without a commit starts at its end, by librdkafka's default."""

import os

from confluent_kafka import Consumer, Producer


def delivered(error, _message):
    if error:
        raise SystemExit(f"an invoice was not delivered: {error}")


common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer(common | {"group.id": "billing", "enable.auto.commit": False})
producer = Producer(common | {"enable.idempotence": True})
consumer.subscribe(["orders"])
while True:
    for message in consumer.consume(1, 0.1):
        producer.produce("invoices", message.value(), message.key(), on_delivery=delivered)
        producer.flush()
        consumer.commit(asynchronous=False)

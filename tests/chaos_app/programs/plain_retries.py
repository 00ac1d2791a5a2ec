"""Bills each order. Mistake: the producer retries without idempotence, so a customer's invoices can swap."""

import json
import os

from confluent_kafka import Consumer, Producer


def delivered(error, _message):
    if error:
        raise SystemExit(f"an invoice was not delivered: {error}")


common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
group = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(common | group)
producer = Producer(common | {"batch.num.messages": 1})
consumer.subscribe(["orders"])
while True:
    messages = [message for message in consumer.consume(50, 0.1) if not message.error()]
    for message in messages:
        order = json.loads(message.value())
        invoice = {"id": order["id"], "cents": order["cents"]}
        producer.produce("invoices", json.dumps(invoice), message.key(), on_delivery=delivered)
    if messages:
        producer.flush()
        consumer.commit(asynchronous=False)

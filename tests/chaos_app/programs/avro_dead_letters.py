"""Bills each order in Avro. Correct: an order whose invoice is refused becomes a dead letter."""

import os
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

INVOICE = """{"type": "record", "name": "Invoice", "fields": [
    {"name": "order", "type": "long"}, {"name": "billed_at", "type": "double"}]}"""

registry = SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]})
decode = AvroDeserializer(registry)
encode = AvroSerializer(registry, INVOICE)
common = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
group = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(common | group)
producer = Producer(common)


def is_stored(topic, value, key):
    errors = []
    producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors == [None]


consumer.subscribe(["orders"])
while True:
    for message in consumer.consume(1, 0.1):
        order = decode(message.value(), SerializationContext("orders", MessageField.VALUE))
        invoice = {"order": order["id"], "billed_at": time.time()}
        value = encode(invoice, SerializationContext("invoices", MessageField.VALUE))
        if not is_stored("invoices", value, message.key()):
            assert is_stored("orders.failed", message.value(), message.key())
        consumer.commit(asynchronous=False)

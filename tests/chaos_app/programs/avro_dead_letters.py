"""Bills each order in Avro. Correct: an order whose invoice is refused becomes a dead letter."""

import os
import time

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

INVOICE = """{"type": "record", "name": "Invoice", "fields": [
    {"name": "order", "type": "long"}, {"name": "billed_at", "type": "double"}]}"""

registry = SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]})
decode = AvroDeserializer(registry)
encode = AvroSerializer(registry, INVOICE)
common = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")}
group = {"group_id": "billing", "auto_offset_reset": "earliest", "enable_auto_commit": False}
consumer = KafkaConsumer("orders", **common, **group)
producer = KafkaProducer(**common, acks="all", enable_idempotence=False)
for message in consumer:
    order = decode(message.value, SerializationContext("orders", MessageField.VALUE))
    invoice = {"order": order["id"], "billed_at": time.time()}
    value = encode(invoice, SerializationContext("invoices", MessageField.VALUE))
    try:
        producer.send("invoices", value, message.key).get()
    except KafkaError:
        producer.send("orders.failed", message.value, message.key).get()
    consumer.commit()

"""Publishes each customer's total after every batch. Mistake: the totals are only in memory."""

import json
import os
from collections import Counter

from kafka import KafkaConsumer, KafkaProducer

common = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")}
group = {"group_id": "billing", "auto_offset_reset": "earliest", "enable_auto_commit": False}
consumer = KafkaConsumer("orders", **common, **group)
producer = KafkaProducer(**common, acks="all", enable_idempotence=True)
totals = Counter()
while True:
    messages = [message for batch in consumer.poll(100).values() for message in batch]
    for message in messages:
        totals[message.key] += json.loads(message.value)["cents"]
    for customer in {message.key for message in messages}:
        producer.send("invoices", json.dumps({"total": totals[customer]}).encode(), customer).get()
    if messages:
        consumer.commit()

"""Stores orders in SQLite. Correct: the write is idempotent, and the commit follows it."""

import json
import os
import sqlite3

from kafka import KafkaConsumer

db = sqlite3.connect("billing.db")
db.execute("CREATE TABLE IF NOT EXISTS invoices (id INTEGER PRIMARY KEY, cents INTEGER)")
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
group = {"group_id": "billing", "auto_offset_reset": "earliest", "enable_auto_commit": False}
consumer = KafkaConsumer("orders", bootstrap_servers=servers, **group)
while True:
    if orders := [json.loads(order.value) for batch in consumer.poll(100).values() for order in batch]:
        with db:
            db.executemany("INSERT OR REPLACE INTO invoices VALUES (:id, :cents)", orders)
        consumer.commit()

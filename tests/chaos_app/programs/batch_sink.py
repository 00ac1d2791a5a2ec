"""Stores orders in SQLite, a batch each second. Mistake: auto-commit passes orders that are in memory."""

import json
import os
import sqlite3
import time

from confluent_kafka import Consumer

db = sqlite3.connect("billing.db")
db.execute("CREATE TABLE IF NOT EXISTS invoices (id INTEGER PRIMARY KEY, cents INTEGER)")
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest"})
consumer.subscribe(["orders"])
batch = []
due = time.monotonic() + 1
while True:
    message = consumer.poll(0.1)
    if message is not None and not message.error():
        batch.append(json.loads(message.value()))
    if time.monotonic() >= due:
        with db:
            db.executemany("INSERT OR REPLACE INTO invoices VALUES (:id, :cents)", batch)
        batch = []
        due = time.monotonic() + 1

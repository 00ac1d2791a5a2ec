"""Relays JSON values between two topics until SIGTERM: `relay.py BOOTSTRAP GROUP INPUT OUTPUT`.

kafka-python 2.0.2 hands a transaction's marker to the deserializer, so a marker in INPUT ends the program.
"""

import importlib
import json
import signal
import sys
import threading

# From Python 3.12 on, the library cannot import its own copy of `six.moves`.
sys.modules["kafka.vendor.six.moves"] = importlib.import_module("six.moves")
kafka = importlib.import_module("kafka")


def relay(bootstrap: str, group: str, source: str, destination: str) -> None:
    """Commit each poll's records once the brokers have acknowledged their copies."""
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    connection = {"bootstrap_servers": bootstrap.split(","), "api_version_auto_timeout_ms": 30_000}
    producer = kafka.KafkaProducer(acks="all", **connection)
    consumer = kafka.KafkaConsumer(
        source,
        group_id=group,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        value_deserializer=json.loads,
        **connection,
    )
    print(f"relaying with kafka-python {kafka.__version__}", flush=True)
    while not stopped.is_set():
        records = [record for batch in consumer.poll(timeout_ms=500).values() for record in batch]
        deliveries = [producer.send(destination, json.dumps(record.value).encode()) for record in records]
        for delivery in deliveries:
            delivery.get()
        if records:
            consumer.commit()
    consumer.close()
    producer.close()


if __name__ == "__main__":
    relay(*sys.argv[1:])

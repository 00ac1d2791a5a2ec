"""kafka-python and aiokafka as console tools: `python_clients.py LIBRARY produce|consume SERVERS TOPIC`."""

import asyncio
import logging
import sys

library, action, servers, topic = sys.argv[1:]
LOGIN = {"bootstrap_servers": servers, "security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "GSSAPI"}
READING = {"group_id": library, "auto_offset_reset": "earliest"}


def use_kafka_python() -> None:
    import kafka

    logging.basicConfig()
    logging.getLogger("kafka.net.connection").setLevel(logging.DEBUG)
    if action == "produce":
        producer = kafka.KafkaProducer(**LOGIN)
        for line in sys.stdin:
            producer.send(topic, line.strip().encode()).get()
    else:
        for record in kafka.KafkaConsumer(topic, **LOGIN, **READING):
            print(record.value.decode(), flush=True)


async def use_aiokafka() -> None:
    import aiokafka

    if action == "produce":
        async with aiokafka.AIOKafkaProducer(**LOGIN, enable_idempotence=True) as producer:
            while line := await asyncio.to_thread(sys.stdin.readline):
                await producer.send_and_wait(topic, line.strip().encode())
    else:
        async with aiokafka.AIOKafkaConsumer(topic, **LOGIN, **READING) as consumer:
            async for record in consumer:
                print(record.value.decode(), flush=True)


if library == "aiokafka":
    asyncio.run(use_aiokafka())
else:
    use_kafka_python()

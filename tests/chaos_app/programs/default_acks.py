"""Bills each order. Mistake: aiokafka's default is acks=1, so a failover can lose an acknowledged invoice."""

import asyncio
import json
import os

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def main():
    common = {"bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
    group = {"group_id": "billing", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    async with (
        AIOKafkaProducer(**common) as producer,
        AIOKafkaConsumer("orders", **common, **group) as consumer,
    ):
        async for message in consumer:
            order = json.loads(message.value)
            invoice = {"id": order["id"], "cents": order["cents"]}
            await producer.send_and_wait("invoices", json.dumps(invoice).encode(), message.key)
            await consumer.commit()


asyncio.run(main())

"""A producer's first record creates its topic, although the first Metadata response reports no such topic."""

from uuid import uuid4

import confluent_kafka
import pytest
from aiokafka import AIOKafkaProducer

import kraft

pytestmark = pytest.mark.xdist_group("interop")

TIMEOUT = 30.0


def test_librdkafka(bootstrap: str) -> None:
    offsets: list[int | None] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    producer.produce(f"{uuid4()}", b"v", on_delivery=lambda _, message: offsets.append(message.offset()))
    producer.flush(TIMEOUT)
    assert offsets == [0]


async def test_aiokafka(bootstrap: str) -> None:
    async with AIOKafkaProducer(bootstrap_servers=bootstrap) as producer:
        assert (await producer.send_and_wait(f"{uuid4()}", b"v")).offset == 0


async def test_the_sdk(bootstrap: str) -> None:
    async with kraft.connect(bootstrap) as k:
        topic = k.topic(f"{uuid4()}", value=str)
        await topic.send("v")
        async with topic.read() as records:
            assert (await anext(records)).value == "v"

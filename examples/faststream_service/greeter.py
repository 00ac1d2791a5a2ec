"""Greets each new user with FastStream, until Ctrl-C: `python greeter.py`."""

import asyncio
import os

from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker
from pydantic import BaseModel


class User(BaseModel):
    name: str


def create_app(servers: str) -> FastStream:
    # With FastStream's defaults, a crash or a failover can lose a greeting.
    broker = KafkaBroker(servers.split(","), enable_idempotence=True, ack_policy=AckPolicy.NACK_ON_ERROR)

    @broker.subscriber("users", group_id="greeter", auto_offset_reset="earliest")
    @broker.publisher("greetings")
    async def greet(user: User) -> str:
        return f"Welcome, {user.name}!"

    return FastStream(broker)


if __name__ == "__main__":
    asyncio.run(create_app(os.environ.get("BOOTSTRAP_SERVERS", "localhost:9092")).run())

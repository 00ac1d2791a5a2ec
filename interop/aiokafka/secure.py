"""Runs the cases of a secured run with aiokafka."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from logging.handlers import BufferingHandler
from typing import Any

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider
from aiokafka.errors import KafkaConnectionError
from aiokafka.helpers import create_ssl_context

from interop.shared.cases import Case, walk_cases
from interop.shared.reporting import TIMEOUT, Unexpected, expect


class _Token(AbstractTokenProvider):  # type: ignore[misc]
    def __init__(self, token: str) -> None:
        self._token = token

    async def token(self) -> str:
        return self._token


def _settings(case: Case) -> dict[str, Any]:
    context = create_ssl_context(cafile=case.ca, certfile=case.certificate or None, keyfile=case.key or None)
    return {
        "bootstrap_servers": case.bootstrap,
        "security_protocol": case.protocol,
        "ssl_context": context,
        "sasl_mechanism": case.mechanism or "PLAIN",
        "sasl_plain_username": case.username,
        "sasl_plain_password": case.password,
        "sasl_oauth_token_provider": _Token(case.token) if case.token else None,
    }


async def _metadata(case: Case) -> None:
    async with AIOKafkaProducer(**_settings(case)) as producer:
        expect("partitions", await producer.partitions_for(case.topic), {0})


async def _produce(case: Case) -> None:
    async with AIOKafkaProducer(**_settings(case), acks="all") as producer:
        await producer.send_and_wait(case.topic, case.value.encode())


async def _consume(case: Case) -> None:
    reading = {"group_id": case.group, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 10}
    async with AIOKafkaConsumer(case.topic, **_settings(case), **reading) as consumer:
        expect("value", (await consumer.getone()).value, case.value.encode())
        await consumer.commit()


def _blocking(action: Callable[[Case], Awaitable[None]]) -> Callable[[Case], None]:
    """The library tells why it could not connect only in its log."""

    def run(case: Case) -> None:
        log = BufferingHandler(1000)
        logging.getLogger("aiokafka").handlers = [log]
        try:
            asyncio.run(asyncio.wait_for(action(case), TIMEOUT))
        except KafkaConnectionError as error:
            raise Unexpected(" ".join([str(error), *(each.getMessage() for each in log.buffer)])) from None

    return run


if __name__ == "__main__":
    actions = {
        "metadata": _blocking(_metadata),
        "produce": _blocking(_produce),
        "consume": _blocking(_consume),
    }
    walk_cases(("aiokafka", aiokafka.__version__), actions, lambda error: getattr(error, "errno", None))

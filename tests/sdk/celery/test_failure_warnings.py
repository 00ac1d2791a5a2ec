"""A refused request is reported as a warning, and the same program is silent once the request succeeds."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
from kombu import Connection, Exchange, Queue

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.celery.letters import LetterFeed
from tests.sdk.citizen.gateway import Gateway
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.cluster

Refuse = Callable[[ApiKey, ErrorCode], None]
Program = Callable[[Any, Refuse], object]
"""Gets a connection, and a way to refuse the next request of an API."""


@pytest.fixture
async def check(kraft_bootstrap: str, caplog) -> AsyncIterator[Callable[[str, Program], Awaitable[None]]]:
    """Runs a program with its refusal, and then without. Only the first run may log the words."""

    def run(words: str, program: Program, refuse: Refuse) -> bool:
        caplog.clear()
        url = f"kraft://{gateway.address}/n{uuid.uuid4().hex}"
        options = {"client_id": uuid.uuid4().hex}
        with Connection(url, transport_options=options) as connection:
            program(connection, refuse)
            gateway.edits.clear()
        return words in caplog.text

    async def check(words: str, program: Program) -> None:
        assert await asyncio.to_thread(run, words, program, gateway.fail)
        assert not await asyncio.to_thread(run, words, program, lambda *_: None)

    gateway = Gateway(kraft_bootstrap)
    await gateway.start()
    yield check
    await gateway.stop()


async def test_the_use_of_an_expiring_queue(check) -> None:
    def keep(connection, refuse: Refuse) -> None:
        Queue("jobs", expires=10)(connection.default_channel).declare()
        client = connection.connection.shared
        expiry = client.expiries["jobs"]
        later = client.runtime.clock_ms() + 1000
        client.runtime.clock_ms = lambda: later
        refuse(ApiKey.PRODUCE, ErrorCode.INVALID_RECORD)
        client.call(expiry.keep, iter([True, False]).__next__)

    await check("cannot store the use of queue", keep)


async def test_the_marking_of_dead_letters(check) -> None:
    def mark(connection, refuse: Refuse) -> None:
        async def join() -> None:
            await LetterFeed(client.runtime, client.options, client.options.queue_topic("failed"))._joining

        Queue("failed")(connection.default_channel).declare()
        client = connection.connection.shared
        refuse(ApiKey.FIND_COORDINATOR, ErrorCode.GROUP_AUTHORIZATION_FAILED)
        client.call(join)

    await check("marks no dead letters", mark)


async def test_the_messages_of_an_exchange(check) -> None:
    def listen(connection, refuse: Refuse) -> None:
        queue = Queue("mine", Exchange("all", "fanout"), auto_delete=True)(connection.default_channel)
        queue.declare()
        for number in range(3):
            if number == 1:
                refuse(ApiKey.FETCH, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
            connection.Producer().publish(number, exchange="all")
            assert eventually(queue.get).payload == number

    await check("are delayed", listen)


async def test_a_task_that_is_put_back(check) -> None:
    def put_back(connection, refuse: Refuse) -> None:
        with connection.SimpleQueue("jobs") as jobs:
            jobs.put("only")
            tag = jobs.get(timeout=PATIENCE).delivery_tag
            intake, delivery = jobs.channel._unacknowledged.pop(tag)
            refuse(ApiKey.PRODUCE, ErrorCode.INVALID_RECORD)
            connection.connection.shared.call(intake._copy, delivery, 0, None)

    await check("loses an attempt", put_back)

"""`Topic.request` gets the reply to its own request, or a clear error."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import kraft


async def test_each_request_gets_its_own_reply(bootstrap, orders, invoices, name) -> None:
    async def serve() -> None:
        async with orders.read() as records:
            for request in reversed([await anext(records) for _ in range(3)]):
                await invoices.send(-1)
                await invoices.reply(request, request.value * 10)
                await invoices.reply(request, -2)

    async with kraft.connect(bootstrap) as other:
        their_orders = other.topic(name, value=int)
        their_invoices = other.topic(invoices.name, value=int)
        *replies, _ = await asyncio.gather(
            orders.request(1, replies=invoices, timeout=120),
            orders.request(2, replies=invoices, timeout=120, key="a", headers={"kafka_correlationId": "old"}),
            their_orders.request(3, replies=their_invoices, timeout=120),
            serve(),
        )
    assert replies == [10, 20, 30]


async def test_failures_are_explained(k, orders, invoices, name) -> None:
    with pytest.raises(kraft.ReplyTimeoutError, match="raise timeout="):
        await orders.request(1, replies=invoices, timeout=0.01)
    with pytest.raises(kraft.UnknownTopicError):
        await orders.request(1, replies=k.topic(f"{name}.missing"), timeout=120)
    for wrong in (orders, "invoices"):
        with pytest.raises(kraft.UsageError, match="replies="):
            await orders.request(1, replies=wrong)
    await invoices.send(1)
    await invoices.send(2, headers={"kafka_correlationId": "1", "kafka_replyTopic": "elsewhere"})
    async with invoices.read() as records:
        for problem in ("not a request", "elsewhere"):
            with pytest.raises(kraft.UsageError, match=problem):
                await orders.reply(await anext(records), 0)


async def test_closing_the_client_ends_a_waiting_request(bootstrap, orders, invoices, name) -> None:
    async with kraft.connect(bootstrap) as other:
        waiting = asyncio.create_task(
            other.topic(name).request(b"", replies=other.topic(invoices.name), timeout=600)
        )
        async with orders.read() as records:
            await anext(records)
    with pytest.raises(kraft.ClientClosedError):
        await waiting


def test_the_sync_twins(bootstrap, name) -> None:
    with kraft.sync.connect(bootstrap) as k, ThreadPoolExecutor(1) as thread:
        questions = k.topic(name, value=int)
        answers = k.topic(f"{name}.answers", value=str)
        questions.create()
        answers.create()
        answer = thread.submit(questions.request, 6, replies=answers, timeout=120)
        with questions.read() as records:
            answers.reply(next(records), "six")
        assert answer.result() == "six"

"""`Client.transaction` makes all its records visible, or none."""

import asyncio
from contextlib import suppress

import pytest

import kraft
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.transactions import TransactionalProducer
from kraft.sdk.flows.transactions import MAX_OPEN
from tests.background import running
from tests.sdk.flows.stored import values


async def write(k: kraft.Client, name: str, *contents: object) -> None:
    async with k.transaction() as tx:
        for content in contents:
            await tx.send(k.topic(name, value=type(content)), content)


async def test_a_block_commits_and_an_exception_aborts(k, orders, invoices) -> None:
    for number in range(3):
        with suppress(LookupError):
            async with k.transaction() as tx:
                await tx.send(orders, number)
                await tx.send(invoices, -number)
                if number == 1:
                    raise LookupError
    assert (await values(orders), await values(invoices)) == ([0, 2], [0, -2])
    with pytest.raises(kraft.UsageError, match="has ended"):
        await tx.send(orders, 3)


async def test_more_tasks_than_open_transactions_take_turns(k, orders, name) -> None:
    await asyncio.gather(*(write(k, name, number) for number in range(MAX_OPEN + 2)))
    assert sorted(await values(orders)) == list(range(MAX_OPEN + 2))


async def test_a_refused_record_aborts_only_its_transaction(k, orders, name) -> None:
    with pytest.raises(kraft.RecordTooLargeError, match="aborted"):
        await write(k, name, 1, bytes(1_100_000))
    await write(k, name, 2)
    assert await values(orders) == [2]


async def test_a_fenced_client_stays_fenced(bootstrap, orders, name) -> None:
    async with (
        kraft.connect(bootstrap, transactional_id=name) as old,
        kraft.connect(bootstrap, transactional_id=name) as new,
    ):
        await write(old, name, 1)
        await write(new, name, 2)
        for _ in range(3):
            with pytest.raises(kraft.ProducerFencedError):
                await write(old, name, 3)
        await write(new, name, 4)
    assert await values(orders) == [1, 2, 4]


async def test_a_transactional_id_allows_one_open_transaction(bootstrap, name) -> None:
    async with kraft.connect(bootstrap, transactional_id=name, max_block_ms=1) as k, k.transaction():
        with pytest.raises(kraft.UsageError, match="End a transaction first"):
            await write(k, name)


async def test_closing_the_client_aborts(bootstrap, orders, name) -> None:
    async def close_too_early() -> None:
        async with kraft.connect(bootstrap) as k, k.transaction() as tx:
            await tx.send(k.topic(name, value=int), 1)
            await k.close()

    with pytest.raises(kraft.ClientClosedError):
        await close_too_early()
    assert await values(orders) == []


async def test_no_commit_follows_a_cancelled_abort(k, orders, name) -> None:
    async with TransactionalProducer(k.runtime.cluster, name, ProducerOptions(linger=60)) as producer:
        await producer.init()
        producer.begin()
        await producer.send(name, b"dropped by the abort")
        async with running(producer.abort()):
            await asyncio.sleep(0)
        with pytest.raises(ValueError, match="no transaction is open"):  # only `init` may follow
            await producer.commit()

"""`Processor.handle`: retries and dead letters, with each record's output stored once."""

import pytest

import kraft
from tests.sdk.flows.stored import stored, values


@pytest.mark.parametrize("in_block", [False, True])
async def test_only_the_output_of_a_successful_attempt_is_stored(k, orders, invoices, name, in_block) -> None:
    async def bill(tx) -> None:
        calls.append(tx.record.value)
        await tx.send(invoices, tx.record.value)
        if tx.record.value == 2 or calls == [0]:
            raise LookupError

    calls = []
    failed = k.topic(f"{name}.failed")
    await orders.send_many(range(4))
    await k.topic(name).send(b"not a number")
    processor = orders.process(group=name, retries=1, backoff=0.01, dead_letter=failed.name, until_end=True)
    if in_block:
        async with processor:
            await processor.handle(bill)
    else:
        await processor.handle(bill)
    assert sorted(calls) == [0, 0, 1, 2, 2, 3]
    assert await values(invoices) == [0, 1, 3], "the output has the order of the input"
    reasons = [
        (each.header("kraft.failure.error"), each.header("kraft.failure.attempts"))
        for each in await stored(failed)
    ]
    assert reasons == [(b"LookupError", b"2"), (b"DeserializationError", b"1")]
    assert [tx.record async for tx in orders.process(group=name, until_end=True)] == []


async def test_without_dead_letters_the_last_failure_is_raised(orders, invoices, name) -> None:
    async def bill(tx) -> None:
        await tx.send(invoices, tx.record.value)
        _ = 1 / tx.record.value

    processor = orders.process(group=name, cleanup_timeout_ms=60_000)  # a first transaction may be slow
    await orders.send_many([1, 0, 2])
    with pytest.raises(kraft.HandlerError, match=r"dead_letter= to process\(\)") as failure:
        await processor.handle(bill)
    assert (failure.value.record.offset, failure.value.record.value) == (1, 0)
    assert await values(invoices) == [1]


async def test_stop_commits_the_started_records_and_ends_their_transactions(orders, invoices, name) -> None:
    async def bill(tx) -> None:
        transactions.append(tx)
        if tx.record.value == 1:
            processor.stop()
        await tx.send(invoices, tx.record.value)

    transactions = []
    processor = orders.process(group=name)
    await orders.send_many(range(4))
    await processor.handle(bill)
    assert await values(invoices) == [0, 1]
    with pytest.raises(kraft.UsageError, match="has ended"):
        await transactions[0].send(invoices, 9)


async def test_misuse_is_explained_and_makes_no_dead_letter(k, orders, name) -> None:
    await orders.send(1)
    with pytest.raises(kraft.UsageError, match="its own dead letters"):
        orders.process(group=name, dead_letter=name)
    with pytest.raises(kraft.UsageError, match="concurrency="):
        await orders.process(group=name).handle(print, concurrency=0)
    processor = orders.process(group=name, dead_letter=f"{name}.failed")
    with pytest.raises(kraft.UsageError, match=r"Leave out tx\.commit"):
        await processor.handle(lambda tx: tx.commit())
    assert await stored(k.topic(f"{name}.failed")) == []
    with pytest.raises(kraft.UsageError, match=r"process\(\) again"):
        await processor.handle(print)
    async with orders.process(group=name) as processor:
        assert (await anext(processor)).record.value == 1
        with pytest.raises(kraft.UsageError, match=r"process\(\) again"):
            await processor.handle(print)


def test_the_sync_twins(bootstrap, name) -> None:
    with kraft.sync.connect(bootstrap) as k:
        orders = k.topic(name, value=int)
        shares = k.topic(f"{name}.shares", value=int)
        orders.create(partitions=1)
        shares.create(partitions=1)
        orders.send_many([5, 0, 20])
        processor = orders.process(group=name, dead_letter=f"{name}.failed", until_end=True)
        processor.handle(lambda tx: tx.send(shares, 100 // tx.record.value), concurrency=2)
        with shares.read() as records:
            assert [next(records).value, next(records).value] == [20, 5]
        found = []
        with shares.read() as records:
            records.handle_batches(lambda batch: found.extend(each.value for each in batch), until_end=True)
        assert found == [20, 5]
        with pytest.raises(kraft.UsageError, match=r"handle\(\)"):
            iter(orders.process(group=name, retries=1))

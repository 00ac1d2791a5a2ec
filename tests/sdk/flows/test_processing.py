"""`Topic.process` stores each record's output once, however the loop is left."""

import asyncio
from contextlib import suppress

import pytest

import kraft
from tests.sdk.flows.stored import stored, values


@pytest.fixture(autouse=True)
def patient_last_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    """The commit after a `break` or an exception may be the first of a broker, and therefore slow."""
    monkeypatch.setattr("kraft.sdk.reading.feed.cleanup_timeout", lambda _: 60)


async def bill_the_rest(orders: kraft.Topic, invoices: kraft.Topic) -> list[int]:
    seen = []
    async for tx in orders.process(group=orders.name, until_end=True):
        seen.append(tx.record.value)
        await tx.send(invoices, tx.record.value)
    return seen


async def test_records_share_transactions(orders, invoices) -> None:
    await orders.send_many(range(1000))
    await bill_the_rest(orders, invoices)
    billed = await stored(invoices)
    assert [each.value for each in billed] == list(range(1000))
    assert billed[-1].offset < 1200, "each transaction's marker takes an offset"


@pytest.mark.parametrize(
    ("ending", "repeated"), [("break", [2, 3]), ("commit", [3]), ("raise", [2, 3]), ("cancel", [2, 3])]
)
async def test_a_bare_loop_commits_the_finished_records(orders, invoices, name, ending, repeated) -> None:
    async def bill() -> None:
        async for tx in orders.process(group=name):
            await tx.send(invoices, tx.record.value)
            if tx.record.value == 2:
                match ending:
                    case "commit":
                        await tx.commit()
                    case "raise":
                        raise LookupError
                    case "cancel":
                        asyncio.current_task().cancel()
                        await asyncio.Event().wait()
                break

    await orders.send_many(range(4))
    with suppress(LookupError, asyncio.CancelledError):
        await asyncio.create_task(bill())
    assert await bill_the_rest(orders, invoices) == repeated
    assert await values(invoices) == [0, 1, 2, 3]


@pytest.mark.parametrize(("ending", "billed"), [("break", [0, 1]), ("stop", [0, 1]), ("raise", [0])])
async def test_a_block_tells_a_break_from_an_exception(orders, invoices, name, ending, billed) -> None:
    await orders.send_many(range(4))
    with suppress(LookupError):
        async with orders.process(group=name) as processor:
            async for tx in processor:
                await tx.send(invoices, tx.record.value)
                match tx.record.value, ending:
                    case 1, "break":
                        break
                    case 1, "raise":
                        raise LookupError
                    case 1, "stop":
                        processor.stop()
    assert await values(invoices) == billed
    with pytest.raises(kraft.UsageError, match="has ended"):
        await tx.send(invoices, 9)


async def test_closing_the_client_right_after_a_break_commits(bootstrap, orders, invoices, caplog) -> None:
    await orders.send_many(range(3))
    async with kraft.connect(bootstrap) as other:
        async for tx in other.topic(orders.name, value=int).process(group=orders.name):
            await tx.send(other.topic(invoices.name, value=int), tx.record.value)
            if tx.record.value == 2:
                break
    assert await values(invoices) == [0, 1]
    assert "call tx.commit() first" in caplog.text


async def test_the_end_stays_fixed_while_the_loop_feeds_its_own_topic(orders, name) -> None:
    await orders.send(0)
    for _ in range(2):
        async for tx in orders.process(group=name, until_end=True):
            await orders.send(tx.record.value + 1)
    assert await values(orders) == [0, 1, 2]


async def test_output_that_the_broker_refuses_ends_the_loop(k, orders, invoices, name) -> None:
    async def bill() -> None:
        async for tx in orders.process(group=name):
            await tx.send(k.topic(invoices.name), bytes(1_100_000))

    await orders.send(1)
    with pytest.raises(kraft.RecordTooLargeError):
        await bill()
    assert await bill_the_rest(orders, invoices) == [1]


async def test_misuse_is_explained(bootstrap, orders, name) -> None:
    with pytest.raises(kraft.UsageError, match="group="):
        orders.process()
    with pytest.raises(kraft.UsageError, match=r"retries=.*handle\(\)"):
        aiter(orders.process(group=name, retries=1))
    await orders.send(1)
    other = await kraft.connect(bootstrap, buffer_memory=1000)
    async with other.topic(name).process(group=name) as processor:
        tx = await anext(processor)
        with pytest.raises(kraft.UsageError, match="not a topic of this client"):
            await tx.send(orders, 1)
        with pytest.raises(kraft.BufferFullError):
            await tx.send(other.topic(name), bytes(1000))
        await other.close()
        with pytest.raises(kraft.ClientClosedError):
            await anext(processor)


async def test_a_block_that_outlives_its_client_does_not_pretend_to_commit(bootstrap, orders, name) -> None:
    async def close_too_early() -> None:
        async with kraft.connect(bootstrap) as k, k.topic(name).process(group=name) as processor:
            async for _ in processor:
                break
            await k.close()

    await orders.send(1)
    with pytest.raises(kraft.ClientClosedError):
        await close_too_early()


async def test_a_second_bare_loop_does_not_finish_the_failed_record(orders, name) -> None:
    await orders.send_many([0, 1])
    processor = orders.process(group=name, until_end=True)
    with suppress(ZeroDivisionError):
        async for tx in processor:
            _ = 1 / tx.record.value
    with pytest.raises(kraft.UsageError, match=r"process\(\) again"):
        aiter(processor)
    await processor._flow.close(failing=True)  # a second member would have to wait for a heartbeat
    assert [tx.record.value async for tx in orders.process(group=name, until_end=True)] == [0, 1]

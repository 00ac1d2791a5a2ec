"""A handler sees its attempt, and can refuse further attempts."""

import pytest

import kraft
from tests.waiting import until


@pytest.mark.parametrize("way", ["record", "raising", "process"])
async def test_a_rejected_record_gets_no_retry(k, orders, invoices, name, way) -> None:
    seen = []

    async def charge(record: kraft.Record) -> None:
        seen.append((record.value, record.delivery_count))
        if record.value == 0:
            record.reject(ValueError("declined"))
            assert way != "raising"
        else:
            assert record.delivery_count == 2

    async def bill(tx: kraft.RecordTransaction) -> None:
        await tx.send(invoices, tx.record.value)
        await charge(tx.record)

    await orders.send_many([0, 1], partition=0)
    options = {"group": name, "retries": 5, "backoff": 0, "dead_letter": f"{name}.failed", "until_end": True}
    if way == "process":
        await orders.process(**options).handle(bill)
        assert await until(invoices.values) == [1]
    else:
        async with orders.read(**options) as records:
            await records.handle(charge)
    assert sorted(seen) == [(0, 1), (1, 1), (1, 2)]
    async with k.topic(f"{name}.failed", value=int).read() as letters:
        letter = await anext(letters)
    assert (letter.value, letter.dead_letter_error) == (0, "ValueError: declined")


async def test_a_batch_loses_only_its_rejected_records(k, orders, name) -> None:
    stored = []

    def store(batch: list[kraft.Record]) -> None:
        for record in batch:
            if record.value % 2:
                record.reject("odd")
        assert batch[0].delivery_count == 2
        stored.extend(record.value for record in batch if record.value % 2 == 0)

    await orders.send_many(range(4), partition=0)
    async with orders.read(group=name, retries=1, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle_batches(store, until_end=True)
    assert stored == [0, 2]
    await until(k.topic(f"{name}.failed", value=int).values, lambda values: values == [1, 3])


async def test_a_rejection_never_drops_a_record(orders, name) -> None:
    await orders.send(1)
    async with orders.read(group=name) as records:
        with pytest.raises(kraft.HandlerError, match="was rejected, and is not committed"):
            await records.handle(lambda record: record.reject())
    async with orders.read(group=name) as records:
        with pytest.raises(kraft.UsageError, match="not in a handler"):
            (await anext(records)).reject()

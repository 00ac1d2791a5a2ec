"""`Reader.handle_batches`: a batch is retried as a whole, and only its failing records are set aside."""

import pytest

import kraft
from tests.sdk.flows.stored import stored


async def test_a_batch_is_retried_as_a_whole(orders, name) -> None:
    def insert(batch) -> None:
        calls.append([each.value for each in batch])
        batch.clear()
        assert len(calls) != 2

    calls = []
    await orders.send_many(range(10), key=str)
    async with orders.read(group=name, retries=1, backoff=0) as records:
        await records.handle_batches(insert, max_records=4, concurrency=3, until_end=True)
    assert calls == [[0, 1, 2, 3], [4, 5, 6, 7], [4, 5, 6, 7], [8, 9]]


async def test_only_the_failing_records_become_dead_letters(k, orders, name) -> None:
    def insert(batch) -> None:
        assert not {2, 9} & {each.value for each in batch}
        inserted.extend(each.value for each in batch)

    inserted = []
    await k.topic(name).send_many([b"bad" if n == 5 else orders.encode_value(n) for n in range(12)])
    async with orders.read(group=name, retries=1, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle_batches(insert, until_end=True)
    assert inserted == [0, 1, 3, 4, 6, 7, 8, 10, 11]
    dead_letters = await stored(k.topic(f"{name}.failed"))
    assert [each.header("kraft.failure.offset") for each in dead_letters] == [b"2", b"5", b"9"]


async def test_without_dead_letters_the_failed_batch_stays_uncommitted(orders, name) -> None:
    await orders.send_many([1, 2, 3, 0, 4])
    async with orders.read(group=name) as records:
        with pytest.raises(kraft.UsageError, match="max_records="):
            await records.handle_batches(print, max_records=0)
        with pytest.raises(kraft.HandlerError, match="the batch of 2 records") as failure:
            await records.handle_batches(lambda batch: [1 / each.value for each in batch], max_records=2)
    assert failure.value.record.offset == 2
    async with orders.read(group=name) as records:
        assert (await anext(records)).offset == 2


async def test_a_record_of_the_wrong_type_leaves_its_neighbours_their_retries(k, orders, name) -> None:
    def insert(batch) -> None:
        calls.append([each.value for each in batch])
        assert calls.count(calls[-1]) == 2

    calls = []
    await k.topic(name).send_many([b"bad", *map(orders.encode_value, [1, 2, 3])])
    async with orders.read(group=name, retries=1, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle_batches(insert, until_end=True)
    assert calls == [[1], [1], [2, 3], [2, 3]]
    dead_letters = await stored(k.topic(f"{name}.failed"))
    assert [(each.value, each.header("kraft.failure.attempts")) for each in dead_letters] == [(b"bad", b"1")]

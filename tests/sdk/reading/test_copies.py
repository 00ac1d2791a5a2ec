"""Records and batches without a client: copies for other processes, and those of unit tests."""

import asyncio
import copy
import multiprocessing
import pickle
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime
from operator import attrgetter, methodcaller
from typing import Any

import pytest

import kraft
from tests.sdk.reading.steps import Numbers, Order

FIELDS = attrgetter(
    "key", "value", "raw_key", "raw_value", "headers", "topic", "partition", "offset", "timestamp"
)


def pickled(original: Any) -> Any:
    return pickle.loads(pickle.dumps(original))


@pytest.mark.parametrize("duplicate", [pickled, copy.deepcopy])
async def test_a_copy_has_everything_but_the_client(k: kraft.Client, name: str, duplicate: Any) -> None:
    orders = k.topic(name, value=Order, key=str)
    raw = k.topic(name)
    await orders.create(partitions=1)
    await orders.send_many([Order("x" * 40_000, n) for n in range(3)], key=lambda _: "a", headers={"h": "1"})
    await raw.send(b"junk", key="b")
    *good, bad = [record async for record in orders.read(until_end=True)]
    for record in (*good, *[each async for each in raw.read(until_end=True)]):
        assert FIELDS(duplicate(duplicate(record))) == FIELDS(record)
    assert duplicate(good[0]).value is not good[0].value
    assert (duplicate(bad).key, duplicate(bad).raw_value) == ("b", b"junk")
    with pytest.raises(kraft.DeserializationError, match="offset 3"):
        _ = duplicate(bad).value
    async with orders.read() as records:
        await anext(records)
        batch = await anext(records.batches(2))
    assert list(map(FIELDS, duplicate(batch))) == list(map(FIELDS, batch))
    assert (duplicate(batch).values(), duplicate(batch).offset) == (batch.values(), 1)


async def test_a_process_pool_takes_records_and_batches(numbers: Numbers) -> None:
    run = asyncio.get_running_loop().run_in_executor
    found = []
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:

        async def handler(record: kraft.Record[str, int]) -> None:
            found.append(await run(pool, attrgetter("value"), record))

        async with numbers.read(until_end=True) as records:
            await records.handle(handler)
        async for batch in numbers.read(until_end=True).batches():
            found += await run(pool, methodcaller("values"), batch)
    assert found == [*range(10)] * 2


def test_a_record_for_a_unit_test() -> None:
    at = datetime.fromtimestamp(5, UTC)
    record = kraft.testing.record(
        Order("a", 1), key=7, headers={"h": "1"}, topic="orders", partition=2, offset=3, timestamp=at
    )
    stored = (7).to_bytes(8), b'{"id":"a","cents":1}'
    assert isinstance(record, kraft.Record)
    assert FIELDS(pickled(record)) == (7, Order("a", 1), *stored, (("h", b"1"),), "orders", 2, 3, 5000)
    assert FIELDS(kraft.testing.record(None))[:4] == (None, None, None, None)
    assert FIELDS(kraft.testing.record(1j))[:4] == (None, 1j, None, b"")
    batch = kraft.testing.batch([record, kraft.testing.record(Order("b", 2))])
    assert (batch.values(), batch.topic_partition) == ([Order("a", 1), Order("b", 2)], ("orders", 2))
    assert [(each.offset, each.key, each.header("h")) for each in batch] == [(3, 7, b"1"), (4, None, None)]


def test_a_unit_test_cannot_make_an_impossible_record() -> None:
    with pytest.raises(kraft.SerializationError, match="cents"):
        kraft.testing.record(Order("a", "1"))
    for wrong in (
        {"offset": -1},
        {"partition": -1},
        {"topic": "a b"},
        {"headers": {"a": 1}},
        {"timestamp": 1.5},
    ):
        with pytest.raises(kraft.UsageError):
            kraft.testing.record("a", **wrong)
    for records in ([], ["a"]):
        with pytest.raises(kraft.UsageError):
            kraft.testing.batch(records)


@pytest.mark.long
def test_a_notebook_shows_key_and_value_and_a_log_does_not() -> None:
    from IPython.lib.pretty import pretty

    record = kraft.testing.record(Order("a", 1), key="k")
    assert pretty([record]) == "[<Record test-topic-0 at offset 0: key='k', value=Order(id='a', cents=1)>]"
    assert len(pretty(kraft.testing.record("a" * 10_000))) < 300
    assert repr(record) == "<Record test-topic-0 at offset 0>"
    assert kraft.__version__

"""`Reader.handle`: concurrency, retries, dead letters and their replay."""

import asyncio
import copy
import re
from datetime import timedelta

import pytest

import kraft
from kraft.sdk.flows.failure_policy import FailurePolicy
from tests.background import running
from tests.sdk.flows.stored import stored, values


async def uncommitted(orders: kraft.Topic) -> list[int]:
    seen = []
    async with orders.read(group=orders.name) as records:
        await records.handle(lambda record: seen.append(record.value), until_end=True)
    return seen


async def test_keys_run_together_and_each_key_in_order(orders) -> None:
    together = asyncio.Barrier(3)
    active = set()
    seen = []

    async def handler(record) -> None:
        assert record.key not in active
        active.add(record.key)
        await together.wait()
        seen.append(record.value)
        active.remove(record.key)

    await orders.send_many(range(30), key=lambda number: str(number // 10))
    async with orders.read() as records:
        await records.handle(handler, concurrency=8, until_end=True)
    assert sorted(seen, key=lambda number: number // 10) == list(range(30))


async def test_a_retry_blocks_only_its_key_and_is_not_committed(orders, name) -> None:
    seen = []

    async def handler(record) -> None:
        seen.append(record.value)
        assert record.value != 1
        if record.value == 4:
            await records.close()

    await orders.send_many(range(5), key=lambda number: str(number % 2))
    async with orders.read(group=name, retries=1, backoff=timedelta(hours=1)) as records:
        await records.handle(handler)
    assert seen == [0, 1, 2, 4]
    assert await uncommitted(orders) == [1, 2, 3, 4]


async def test_closing_commits_exactly_the_handled_records(orders, name) -> None:
    async def handler(record) -> None:
        if record.value == 1:
            await records.close()

    await orders.send_many(range(4))
    async with orders.read(group=name) as records:
        await records.handle(handler)
    assert await uncommitted(orders) == [2, 3]


async def test_dead_letters_carry_the_reason(k, orders, name) -> None:
    async def handler(record) -> None:
        if record.value == 2:
            raise asyncio.CancelledError
        raise LookupError("no such customer" + "!" * 1_000_000)

    await orders.send(1, key="a", headers={"trace": "t"}, timestamp=(sent := k.runtime.clock_ms()))
    await orders.send(2)
    await k.topic(name).send(b"not a number")
    async with orders.read(group=name, retries=2, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle(handler, until_end=True)
    raised, died, undecodable = await stored(k.topic(f"{name}.failed"))

    def reason(dead_letter, *names: str) -> list[str]:
        return [dead_letter.header(f"kraft.failure.{each}").decode() for each in names]

    assert (raised.key, raised.header("trace"), undecodable.value) == (b"a", b"t", b"not a number")
    assert reason(raised, "error", "attempts", "group") == ["LookupError", "3", name]
    assert reason(raised, "topic", "partition", "offset", "timestamp") == [name, "0", "0", str(sent)]
    assert reason(raised, "message")[0].startswith("no such customer")
    assert reason(died, "error", "attempts") == ["CancelledError", "3"]
    assert "in handler" in reason(died, "traceback")[0]
    assert reason(undecodable, "error", "attempts") == ["DeserializationError", "1"]


async def test_a_dead_letter_is_replayed_once(k, orders, name) -> None:
    failed = k.topic(f"{name}.failed")
    await orders.send(0, key="a", headers={"trace": "t"})
    async with orders.read(group=name, dead_letter=failed.name) as records:
        await records.handle(lambda record: 1 / record.value, until_end=True)
    async with failed.read() as dead_letters:
        await anext(dead_letters)  # waits for the marker, which follows the commit
    assert [await failed.replay(), await failed.replay()] == [1, 0]
    found = [(each.key, each.value, list(each.headers)) for each in await stored(orders)]
    address = [("kraft.replay.topic", orders.name.encode()), ("kraft.replay.group", name.encode())]
    assert found == [("a", 0, [("trace", b"t")]), ("a", 0, [("trace", b"t"), *address])]


async def test_a_record_without_an_origin_needs_a_target(orders, invoices) -> None:
    await orders.send(1)
    with pytest.raises(kraft.UsageError, match="to="):
        await orders.replay()
    assert await orders.replay(to=invoices.name) == 1
    assert await values(invoices) == [1]


async def test_the_largest_record_fits_into_its_dead_letter(k, name) -> None:
    await k.topic(name).create(config={"max.message.bytes": 1100})
    await k.topic(name).send(bytes(1000))
    async with k.topic(name).read(group=name, dead_letter=f"{name}.failed") as records:
        await records.handle(lambda _: 1 / 0, until_end=True)
    assert await values(k.topic(f"{name}.failed")) == [bytes(1000)]


async def test_without_dead_letters_the_last_failure_is_raised(orders, name) -> None:
    await orders.send_many([1, 0, 2])
    async with orders.read(group=name) as records:
        with pytest.raises(kraft.HandlerError, match=r"offset 1.*dead_letter=") as failure:
            await records.handle(lambda record: 1 / record.value)
    assert isinstance(failure.value.__cause__, ZeroDivisionError)
    assert await uncommitted(orders) == [0, 2]


async def test_a_cancelled_handler_makes_no_dead_letter(k, orders, name) -> None:
    hanging = asyncio.Event()

    async def handler(record) -> None:
        if record.value == 1:
            hanging.set()
            await asyncio.Event().wait()

    await orders.send_many(range(3))
    reader = orders.read(group=name, dead_letter=f"{name}.failed")
    async with reader, running(reader.handle(handler)):
        await hanging.wait()
        for misuse in (reader.commit, reader.poll, lambda: reader.handle(handler)):
            with pytest.raises(kraft.UsageError):
                await misuse()
    assert await uncommitted(orders) == [1, 2]
    assert await stored(k.topic(f"{name}.failed")) == []


async def test_a_seek_restarts_the_partition(orders) -> None:
    seen = []

    async def handler(record) -> None:
        seen.append(record.value)
        if seen == [0, 1, 2]:
            await records.seek(1)

    await orders.send_many(range(3))
    async with orders.read() as records:
        await records.handle(handler, until_end=True)
    assert seen == [0, 1, 2, 1, 2]


async def test_misuse_is_explained(k, orders, name) -> None:
    for wrong in ({"retries": -1}, {"backoff": "soon"}, {"dead_letter": "a b"}, {"dead_letter": name}):
        with pytest.raises(kraft.UsageError):
            orders.read(group=name, **wrong)
    with pytest.raises(kraft.UsageError, match="group="):
        orders.read(dead_letter="failed")
    with pytest.raises(kraft.UsageError, match="its own dead letters"):
        k.read(re.compile("orders.*"), group=name, dead_letter="orders.failed")
    async with orders.read(retries=1) as records:
        with pytest.raises(kraft.UsageError, match=r"records\.handle"):
            await anext(records)
        for wrong in ({"handler": None}, {"concurrency": 0}, {"timeout": -1}):
            with pytest.raises(kraft.UsageError):
                await records.handle(**{"handler": print, **wrong})


@pytest.mark.parametrize(
    ("backoff", "pauses"), [(10, [10, 20, 60]), (100, [100] * 3), (lambda count: count, [1, 2, 5000])]
)
def test_the_backoff_doubles_up_to_a_minute(backoff, pauses) -> None:
    assert list(map(FailurePolicy({"backoff": backoff}, ["t"], None).pause, [1, 2, 5000])) == pauses


async def test_failures_are_logged_as_warnings_and_a_dead_letter_with_its_traceback(
    orders, name, caplog
) -> None:
    await orders.send(0)
    async with orders.read(group=name, retries=1, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle(lambda record: 1 / record.value, until_end=True)
    retried, set_aside = [
        each
        for each in caplog.records
        if each.name == "kraft.sdk.flows.handling" and name in each.getMessage()
    ]
    assert (retried.levelname, retried.getMessage()[:14]) == ("WARNING", "attempt 1 of 2")
    assert (set_aside.levelname, set_aside.exc_info[0]) == ("WARNING", ZeroDivisionError)


async def test_errors_name_their_record(k, orders, name) -> None:
    await orders.send(1)
    await k.topic(name).send(b"not a number")
    async with orders.read() as records:
        with pytest.raises(kraft.HandlerError) as failure:
            await records.handle(id)
    assert (failure.value.record.offset, failure.value.record.raw_value) == (1, b"not a number")
    cause = copy.deepcopy(failure.value.__cause__)
    assert (type(cause), cause.topic, cause.partition, cause.offset) == (
        kraft.DeserializationError,
        name,
        0,
        1,
    )

"""`send(after=...)` on real brokers. The simulations check the times."""

import asyncio
import math
import pickle
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

import kraft


async def first(topic: kraft.Topic, count: int) -> list[kraft.Record]:
    async with topic.read(deliver_delayed=False) as records:
        return [await anext(records) for _ in range(count)]


async def test_records_arrive_unchanged_and_pass_a_longer_delay(k, name) -> None:
    topic = k.topic(name, value=kraft.optional(bytes))
    stamp = k.runtime.clock_ms() - 5
    await topic.create(partitions=2)
    await topic.send(b"later", partition=1, after=timedelta(days=400))
    sent = [(b"a", b"v"), (None, b""), (b"", None)]
    for key, value in sent:
        await topic.send(value, key=key, headers={"h": None}, partition=1, timestamp=stamp, after=0.01)
    assert [
        (each.key, each.value, list(each.headers), each.partition, each.timestamp)
        for each in await first(topic, 3)
    ] == [(*each, [("h", None)], 1, stamp) for each in sent]


async def test_a_delayed_record_belongs_to_its_transaction(k, orders) -> None:
    for number in (0, 1):
        with suppress(ZeroDivisionError):
            async with k.transaction() as tx:
                await tx.send(orders, number, after=0.01)
                _ = 1 / number
    assert (await first(orders, 1))[0].value == 1


async def test_refused_and_foreign_records_do_not_block_the_others(k, name, caplog) -> None:
    topic = k.topic(name)
    await topic.create(partitions=1, config={"cleanup.policy": "compact"})
    waiting = await topic.send(b"later", key="k", after=3600)
    await k.topic(waiting.topic).send(b"foreign", key="k")
    await asyncio.gather(*(topic.send(b"v", key=key, after=0.01) for key in ("a", None, "b")))
    assert [each.key for each in await first(topic, 2)] == [b"a", b"b"]
    assert "is not delivered" in caplog.text
    assert "is skipped" in caplog.text


async def test_a_delay_topic_escapes_patterns_and_goes_with_its_topic(k, orders, name) -> None:
    waiting = await orders.send(1, after=3600)
    async with k.read(re.compile(f".*{name}")) as records:
        assert await records.assigned() == ((name, 0),)
    await orders.delete()
    with pytest.raises(kraft.UnknownTopicError):
        await k.topic(waiting.topic).delete()


async def test_misuse_is_refused_at_send_and_a_past_moment_means_at_once(k, orders, name) -> None:
    for wrong in ("10M", math.nan, math.inf, datetime.max.replace(tzinfo=UTC)):
        with pytest.raises(kraft.UsageError, match="after="):
            await orders.send(1, after=wrong)
    with pytest.raises(kraft.UnknownTopicError):
        await orders.send(1, partition=1, after=1)
    with pytest.raises(kraft.UsageError, match="shorter"):
        await k.topic("t" * 249).send(b"", after=1)
    assert (await orders.send(1, after=-1)).topic == name


async def test_every_way_of_sending_takes_a_delay_or_a_moment(k, orders) -> None:
    soon = datetime.now(UTC) + timedelta(milliseconds=200)
    assert (await orders.send(0, after=datetime(1900, 1, 1, tzinfo=UTC))).topic == orders.name
    await orders.send_many([-1], after=datetime(9000, 1, 1, tzinfo=UTC))
    await orders.send_soon(-2, after=3600)
    await orders.send_soon(1, after=0.01)
    assert await orders.send_many([2, 3], key=str, headers={"h": "v"}, after=0.01) == 2
    await orders.send(4, after=soon)
    found = sorted(await first(orders, 5), key=lambda record: record.value)
    assert [each.value for each in found] == [0, 1, 2, 3, 4]
    assert (found[3].key, list(found[3].headers)) == ("3", [("h", b"v")])
    assert found[4].timestamp >= soon.timestamp() * 1000 - 1


async def test_cancelling_reports_whether_it_came_in_time(k, orders, invoices) -> None:
    waiting = await orders.send(1, after=3600)
    due = await orders.send(2, after=0.01)
    await first(orders, 1)
    assert await orders.cancel_delayed(list(waiting))
    for late in (due, await orders.send(3, after=0), waiting._replace(offset=1000)):
        assert not await orders.cancel_delayed(late)
    for wrong in (waiting, 7, None):
        with pytest.raises(kraft.UsageError, match="result of send"):
            await invoices.cancel_delayed(wrong)


def test_the_sync_twins(bootstrap, name) -> None:
    with kraft.sync.connect(bootstrap) as k:
        orders = k.topic(name, value=int)
        orders.create(partitions=1)
        assert orders.cancel_delayed(orders.send(0, after=3600))
        orders.send_soon(0, after=3600)
        orders.send_many([0], after=3600)
        orders.send_soon(1, after=0.01)
        orders.send_many([2], after=0.01)
        with orders.read() as records:
            assert [next(records).value, next(records).value] == [1, 2]


async def test_a_stored_position_never_cancels_a_record_of_a_later_topic(orders, caplog) -> None:
    old = await orders.send(1, after=3600)
    await orders.delete()
    await orders.create(partitions=1)
    new = await orders.send(2, after=3600)
    assert tuple(old) == tuple(new)
    for stored in (old, old.token, pickle.loads(pickle.dumps(old)), (await orders.send(3, after=0)).token):
        assert not await orders.cancel_delayed(stored)
    with pytest.raises(kraft.UsageError, match="result of send"):
        await orders.cancel_delayed(new.token[:-1])
    assert await orders.cancel_delayed(new.token)
    assert await orders.cancel_delayed(tuple(new))
    assert "cancel" not in caplog.text

# pyright: strict, reportUnnecessaryTypeIgnoreComment=true
"""An application for type checkers. Each `type: ignore` marks a mistake that both checkers must find."""

import re
from dataclasses import dataclass
from datetime import timedelta
from typing import assert_type

import kraft


@dataclass
class Order:
    id: str
    cents: int


@dataclass
class Refund:
    id: str


def charge(record: kraft.Record[str, Order]) -> None:
    print(record.value.cents, record.header("trace"))


async def asynchronous(order: Order) -> None:
    assert_type(await kraft.connect({"bootstrap.servers": "localhost:9092"}), kraft.Client)
    kraft.connect("localhost:9092", linger=1)  # type: ignore[call-arg]
    async with kraft.connect("localhost:9092", linger_ms=1, compression_type="zstd") as k:
        orders = k.topic("orders", value=Order, key=str)
        totals = k.topic("totals", value=int)
        assert_type(k.topic("t"), kraft.Topic[kraft.PlainKey, bytes])
        assert_type(k.topic("t", value=list[Order], key=int), kraft.Topic[int, list[Order]])
        assert_type(k.topic("t", value=kraft.optional(Order), key=str), kraft.Topic[str, Order | None])
        assert_type(k.topic("t", value=Order | None, key=str), kraft.Topic[str, Order | None])
        assert_type(await k.topic("t", value=Order | Refund).values(), list[Order | Refund])
        assert_type(kraft.optional(Order | Refund), kraft.Serializer[Order | Refund | None])
        assert_type(kraft.SchemaRegistry("").avro(Order | Refund), kraft.Serializer[Order | Refund])
        assert_type(k.read("t", value=Order | Refund, key=str), kraft.Reader[str, Order | Refund])
        async with orders.table() as table:
            assert_type(table["a"], Order)
        charge(kraft.testing.record(order, key="a"))
        await k.topic("t", value=kraft.JSON).send({"a": [1, None]}, key=1)
        await k.topic("t", value=kraft.Serializer(str.encode, bytes.decode)).send("text")
        assert_type((await orders.send(order, key=order.id, after=timedelta(minutes=1))).offset, int)
        await orders.send_many([order], key=lambda each: each.id, headers={"trace": "1"})
        await orders.send("order")  # type: ignore[arg-type]
        await orders.send_soon(order, key=1)  # type: ignore[arg-type]
        async with orders.read(group="billing") as records:
            async for record in records:
                assert_type(record.key, str | None)
                assert_type(record.value, Order)
            async for batch in records.batches():
                assert_type(batch.values(), list[Order])
        async with k.read([orders], group="billing", retries=3, dead_letter="failed") as records:
            await records.handle(charge, concurrency=8)
        assert_type(k.read(re.compile("o.*"), value=Order, key=str), kraft.Reader[str, Order])
        async for tx in orders.process(group="billing"):
            await tx.send(totals, tx.record.value.cents, key=tx.record.key)
        try:
            async with k.transaction() as transaction:
                await transaction.send(totals, order)  # type: ignore[misc]
        except kraft.KafkaError as error:
            assert_type(error.code, kraft.ErrorCode)


def synchronous(order: Order) -> None:
    with kraft.testing.Cluster(brokers=1) as cluster, kraft.sync.connect(cluster.bootstrap_servers) as k:
        orders = k.topic("orders", value=Order, key=str)
        totals = k.topic("totals", value=int)
        assert_type(orders.send(order), kraft.RecordMetadata)
        assert_type(cluster.values(orders), list[Order])
        orders.send_many([1])  # type: ignore[list-item]
        with k.read([orders], group="billing") as records:
            assert_type(next(records).value, Order)
            assert_type(next(records.batches()), kraft.Batch[str, Order])
            records.handle(charge)
        for tx in orders.process(group="billing"):
            tx.send(totals, tx.record.value.cents)
        with k.transaction() as transaction:
            transaction.send(totals, order)  # type: ignore[misc]

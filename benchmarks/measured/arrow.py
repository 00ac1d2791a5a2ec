"""A topic read into Arrow, beside the same table built from records.

The topic has 150,000 orders as JSON of varying size, with keys, in three partitions. Both ways read the whole
topic from one broker, and must give equal tables. The ways alternate, and each way's best round counts.
"""

import gc
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import pyarrow as pa

import kraft
from benchmarks.bench import Bench
from benchmarks.figures import Figure, Other, spread_of

_START = datetime(2026, 1, 1, tzinfo=UTC)


@dataclass
class Order:
    """A value of about 130 bytes."""

    id: str
    customer: int
    cents: int
    weight: float
    paid: bool
    placed: datetime
    note: str | None = None


def _order(n: int) -> Order:
    note = "ring twice" if n % 7 == 0 else None
    return Order(
        f"A-{n}", n * 7919 % 5003, n * 31 % 100_000, n % 97 / 8, n % 3 > 0, _START + timedelta(0, n), note
    )


async def measure(bench: Bench) -> Sequence[Figure]:
    """The topic read as a dataclass, and as `kraft.JSON`."""
    count = bench.rounds(150_000, 60_000)
    figures = []
    async with bench.cluster(1, 1) as cluster, kraft.connect(cluster.plan.bootstrap) as k:
        orders = k.topic("orders", value=Order, key=str)
        await orders.create(partitions=3)
        await orders.send_many(map(_order, range(count)), key=lambda order: order.id)
        for label, kind, fields in (
            ("a dataclass", Order, vars),
            ("`kraft.JSON`", kraft.JSON, lambda value: value),
        ):
            topic = k.topic("orders", value=kind, key=str)
            direct, by_records = await _compare(bench, topic, fields)
            own, loop = ([count / seconds for seconds in rounds] for rounds in (direct, by_records))
            beside = (Other("a loop over records", max(loop), spread=spread_of(loop)),)
            name = f"`to_arrow`, {label}"
            figures.append(Figure(name, max(own), "records/s", beside=beside, spread=spread_of(own)))
    return figures


async def _compare(
    bench: Bench, topic: kraft.Topic[str, Any], fields: Callable[[Any], Any]
) -> tuple[list[float], list[float]]:
    """The seconds of each round of `to_arrow`, and of the way through records."""
    schema = (await topic.to_arrow()).schema  # also warms the broker
    direct = []
    by_records = []
    for _ in range(bench.rounds(3, 1)):
        table, seconds = await _timed(topic.to_arrow)
        direct.append(seconds)
        twin, seconds = await _timed(partial(_from_records, topic, fields, schema))
        by_records.append(seconds)
        if not table.equals(twin.sort_by([("_partition", "ascending"), ("_offset", "ascending")])):
            raise AssertionError("the two ways give different tables")
    return direct, by_records


async def _from_records(
    topic: kraft.Topic[str, Any], fields: Callable[[Any], Any], schema: pa.Schema
) -> pa.Table:
    rows = [
        {
            **fields(record.value),
            "_key": record.key,
            "_partition": record.partition,
            "_offset": record.offset,
            "_timestamp": record.timestamp,
        }
        async for record in topic.read(until_end=True)
    ]
    return pa.Table.from_pylist(rows, schema)


async def _timed(build: Callable[[], Awaitable[pa.Table]]) -> tuple[pa.Table, float]:
    gc.collect()
    started = time.perf_counter()
    table = await build()
    return table, time.perf_counter() - started

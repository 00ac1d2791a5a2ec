"""Captures random changes of PostgreSQL with Debezium during faults, and compares every cell."""

import asyncio
import contextlib
import itertools
import json
import random
import re
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import msgspec
import psycopg
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from interop import jvm, targets
from interop.clients import CACHE
from interop.iceberg.source_tables import SETUP, SourceTable
from interop.iceberg.trial import PATIENCE, Faults, cluster_settings
from interop.postgres import postgres_server
from interop.stack.programs import connect_worker
from kraft.admin.operations.iceberg.sql import run_query
from kraft.admin.operations.iceberg.tables import flush_table
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import apply_topic_change, create_topic, plan_topic_change
from kraft.iceberg.results import as_documents
from kraft.launch.local_cluster import LocalCluster, plan_cluster

_HERE: Final = Path(__file__).parent
_PARTITIONS: Final = {"single": 1, "spread": 3}
"""The source tables, with the partitions of their topics."""
_TABLE: Final = {
    "iceberg.enable": "true",
    "iceberg.debezium.enable": "true",
    "iceberg.commit.interval.ms": "2000",
}
_TRANSACTIONS: Final = 30
"""The least number of transactions on each table during a fault."""


def _connector(port: int) -> dict[str, str]:
    """The manual's settings, and the address of the database."""
    (block,) = re.findall(
        r"```properties\n(.*?)```", (_HERE.parents[1] / "docs/cdc.md").read_text(), re.DOTALL
    )
    return dict(line.split("=", 1) for line in block.splitlines()) | {
        "database.hostname": "127.0.0.1",
        "database.port": str(port),
        "database.user": "postgres",
        "database.dbname": "postgres",
        "signal.data.collection": "public.signals",
        "producer.override.compression.type": "lz4",
    }


def _topic_of(name: str) -> str:
    return f"shop.public.{name}"


class _Trial:
    def __init__(self, target: Target, tables: list[SourceTable]) -> None:
        self.is_equal = True
        self._target = target
        self._tables = tables
        self._marks = itertools.count(1000)

    async def change_during(self, fault: Callable[[int], Awaitable[None]], faults: Faults) -> None:
        is_over = threading.Event()
        changing = asyncio.create_task(asyncio.to_thread(self._change, is_over))
        try:
            await fault(await faults.await_commit())
            await faults.await_commit()
        finally:
            is_over.set()
            await changing

    def _change(self, is_over: threading.Event) -> None:
        for number in itertools.count():
            for table in self._tables:
                table.change_rows()
                if number in (5, 15, 25) and table.pending:
                    table.pending.pop()()
            if is_over.wait(0.5) and number >= _TRANSACTIONS:
                return

    async def add_partitions(self, _: int) -> None:
        plan = await plan_topic_change(self._target, _topic_of("spread"), partitions=5)
        await apply_topic_change(self._target, plan)

    def await_event(self, table: SourceTable, holds: Callable[[dict[str, Any]], bool]) -> None:
        topic = _topic_of(table.name)
        deadline = time.monotonic() + 3 * PATIENCE
        settings = {"bootstrap.servers": self._target.address, "group.id": "marks", "log_level": 0}
        with contextlib.closing(Consumer(settings | {"enable.auto.commit": False})) as consumer:
            partitions = consumer.list_topics(topic, PATIENCE).topics[topic].partitions
            consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in partitions])
            while time.monotonic() < deadline:
                message = consumer.poll(1)
                if message and not message.error() and holds(json.loads(message.value())["payload"]):
                    return
        raise TimeoutError(f"Debezium has not caught up with {table.name}")

    async def _catch_up(self, table: SourceTable) -> None:
        table.mark(mark := next(self._marks))
        await asyncio.to_thread(
            self.await_event, table, lambda event: (event["after"] or {}).get("id") == mark
        )
        await flush_table(self._target, _topic_of(table.name), PATIENCE, lambda _: None)

    async def compare(self, occasion: str) -> None:
        for table in self._tables:
            await self._catch_up(table)
            cells = (f"{column.in_duckdb.format(name)} AS {name}" for name, column in table.columns.items())
            query = f'SELECT {", ".join(cells)}, _error FROM "{_topic_of(table.name)}"'
            result = await run_query(self._target, query, allow_incomplete=True)
            found = json.loads(msgspec.json.encode(as_documents(result.table)), parse_float=Decimal)
            expected = table.rows()
            differences = sorted(set(_differences(table, found, expected)))
            verdict = "DIFFERENT" if differences else "all equal"
            print(
                f"{table.name} {occasion}: {len(expected) * len(table.columns):,} cells, {verdict}",
                flush=True,
            )
            for line in (*differences[:30], *result.warnings):
                print(f"    {line}")
            self.is_equal &= not differences

    async def change_silently(self) -> None:
        """A new default and a new name must be reported until a new snapshot has replaced all rows."""
        for table in self._tables:
            table.change_silently()
            before = await self._warnings(table)
            table.request_snapshot()
            await asyncio.to_thread(
                self.await_event, table, lambda event: event["op"] == "r" and "renamed" in event["after"]
            )
            after = await self._warnings(table)
            is_right = all(name in before and name not in after for name in ("filled", "quantity"))
            verdict = (
                "reported until the next snapshot" if is_right else f"MISREPORTED: {before!r}, {after!r}"
            )
            print(f"{table.name}: a new default and a renamed column are {verdict}", flush=True)
            self.is_equal &= is_right

    async def _warnings(self, table: SourceTable) -> str:
        await self._catch_up(table)
        query = f'SELECT count(*) FROM "{_topic_of(table.name)}"'
        return " ".join((await run_query(self._target, query, allow_incomplete=True)).warnings)


def _differences(
    table: SourceTable, found: list[dict[str, Any]], expected: list[dict[str, Any]]
) -> Iterator[str]:
    ids = sorted(row["id"] for row in found)
    by_id = {row["id"]: row for row in expected}
    if ids != sorted(by_id):
        yield f"the ids are {ids}, and not {sorted(by_id)}"
    for row in found:
        # A commit in the middle of a change of the key costs the unchanged values, which the row must name.
        lacking = re.findall(r'unchanged value .*"(\w+)"', row["_error"] or "")
        if lacking and row["id"] in table.changed_keys:
            print(f"{table.name}: the row with the changed key {row['id']} says that it lacks {lacking}")
        elif row["_error"]:
            yield f"a row has an error: {row['_error']!r}"
        for name, cell in by_id.get(row["id"], {}).items():
            if row[name] != cell and name not in lacking:
                yield f"{name} {table.columns[name].kind} is {row[name]!r:.60}, and not {cell!r:.60}"


async def compare_with_postgres(folder: Path, chance: random.Random) -> bool:
    """Whether the tables have equalled their sources at each comparison. Raises Unavailable."""
    jars = jvm.fetch(_HERE / "debezium.xml", CACHE / "debezium" / "jars")
    async with contextlib.AsyncExitStack() as stack:
        port = stack.enter_context(postgres_server(wal_level="logical", timezone="UTC"))
        database = stack.enter_context(
            psycopg.connect(host="127.0.0.1", port=port, user="postgres", autocommit=True)
        )
        database.execute(SETUP)
        tables = [SourceTable(database, name, chance) for name in _PARTITIONS]
        cluster = LocalCluster(plan_cluster(1, 3, folder / "nodes"), cluster_settings(folder / "bucket"))
        await stack.enter_async_context(cluster)
        await cluster.start(PATIENCE)
        target = await stack.enter_async_context(Target(cluster.plan.bootstrap, timeout=PATIENCE))
        await create_topic(target, _topic_of("signals"), partitions=1, replication_factor=3)
        for name, count in _PARTITIONS.items():
            await create_topic(
                target, _topic_of(name), partitions=count, replication_factor=3, configs=_TABLE
            )
        brokers = targets.Target("kraft-node", cluster.plan.bootstrap, 3)
        worker = {"producer.metadata.max.age.ms": "2000", "session.timeout.ms": "60000"}
        await stack.enter_async_context(
            connect_worker(
                jars, folder / "connect", brokers, {"shop": _connector(port)}, worker, jvm.SHORT_LIVED
            )
        )
        trial = _Trial(target, tables)
        faults = Faults(cluster, target, folder / "bucket", _topic_of("spread"))
        await trial.compare("after the snapshot")
        steps: dict[str, Callable[[int], Awaitable[None]]] = {
            "after more partitions": trial.add_partitions,
            "after a killed writer": faults.kill_writer,
            "after a killed broker": faults.kill_broker,
        }
        for occasion, fault in steps.items():
            await trial.change_during(fault, faults)
            await trial.compare(occasion)
        await trial.change_silently()
        await trial.compare("after a second snapshot")
        return trial.is_equal

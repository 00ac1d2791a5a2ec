"""Measures the writer of Iceberg tables: `python -m benchmarks.iceberg DIRECTORY`.

1. Records a CPU second in each format, beside a loop of confluent-kafka's deserializer and PyIceberg.
2. A producer's p99, with and without a table of its topic.
3. The writer's peak memory, with ten times the data, and with 100 tables.
4. The cost of upserts with ten times the keys, in the writer and in `kraft sql`. `--upserts` runs only this.
"""

import asyncio
import io
import json
import random
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import fastavro
import pyarrow as pa
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format, message_factory
from pyiceberg.catalog.memory import InMemoryCatalog

from benchmarks import clients, loads
from benchmarks.figures import percentile
from benchmarks.machine import cpu_of
from kraft.admin.operations.configs.changes import apply_config_change, plan_config_change
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.iceberg.tables import flush_table
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.schemas.protobuf.compiling import compile_registered
from kraft.system import posix

RECORDS = 400_000
LOOP_RECORDS = 50_000
DISTINCT = 50_000
ROUNDS = 5
ROUND_SECONDS = 4.0
RATE = 2000
TABLES = 100

_SCALARS = {"id": "long", "customer": "string", "status": "string", "cents": "long", "ratio": "double"}
_SCALARS |= {"paid": "boolean", "items": "long", "country": "string"}
_PLACE = {"type": "record", "name": "Place", "fields": [{"name": "city", "type": "string"}]}
_NESTED = {"tags": {"type": "array", "items": "string"}, "place": _PLACE}
AVRO = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": k, "type": v} for k, v in (_SCALARS | _NESTED).items()],
}
PROTO = """syntax = "proto3";
message Order { int64 id = 1; string customer = 2; string status = 3; int64 cents = 4; double ratio = 5;
  bool paid = 6; int64 items = 7; string country = 8; repeated string tags = 9; Place place = 10; }
message Place { string city = 1; }"""
_JSON_TYPES = {"long": "integer", "string": "string", "double": "number", "boolean": "boolean"}
JSON_SCHEMA = {"type": "object", "properties": {k: {"type": _JSON_TYPES[v]} for k, v in _SCALARS.items()}}


class Format(NamedTuple):
    """`decode` is the loop's deserializer, which returns a dictionary."""

    name: str
    schema: Schema | None
    encode: Callable[[dict[str, Any]], bytes]
    decode: Callable[[bytes, SerializationContext], Any]


def _orders() -> list[dict[str, Any]]:
    chance = random.Random(0)
    return [
        {
            "id": number,
            "customer": f"customer-{chance.randrange(10**5)}",
            "status": chance.choice(("new", "paid", "sent")),
            "cents": chance.randrange(1, 10**5),
            "ratio": chance.random(),
            "paid": True,
            "items": chance.randrange(1, 9),
            "country": chance.choice(("de", "fr", "us")),
            "tags": ["web", "gift"][: chance.randrange(1, 3)],
            "place": {"city": f"city-{chance.randrange(1000)}"},
        }
        for number in range(1, 1 + DISTINCT)
    ]


def _formats(registry: SchemaRegistryClient) -> list[Format]:
    parsed = fastavro.parse_schema(AVRO)
    pool = compile_registered(PROTO, {}, is_stored=True)[0].pool
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))
    read_message = ProtobufDeserializer(message)

    def as_avro(order: dict[str, Any]) -> bytes:
        fastavro.schemaless_writer(output := io.BytesIO(), parsed, order)
        return output.getvalue()

    def as_json(order: dict[str, Any]) -> bytes:
        return json.dumps(order).encode()

    return [
        Format("avro", Schema(json.dumps(AVRO), "AVRO"), as_avro, AvroDeserializer(registry)),
        Format(
            "protobuf",
            Schema(PROTO, "PROTOBUF"),
            lambda order: b"\0" + message(**order).SerializeToString(),
            lambda data, context: json_format.MessageToDict(read_message(data, context)),
        ),
        Format(
            "json-schema",
            Schema(json.dumps(JSON_SCHEMA), "JSON"),
            as_json,
            JSONDeserializer(json.dumps(JSON_SCHEMA), schema_registry_client=registry),
        ),
        Format("json", None, as_json, lambda data, _: json.loads(data)),
    ]


def _fill(bootstrap: str, topic: str, values: list[bytes], count: int) -> None:
    producer = Producer({**clients.quiet(bootstrap), "linger.ms": 50})
    for number in range(count):
        producer.produce(topic, values[number % len(values)])
        if number % 50_000 == 49_999:
            producer.flush()
    producer.flush()


def _loop_rate(bootstrap: str, form: Format, folder: Path) -> float:
    """Records a CPU second of a user's own loop, with one append."""
    catalog = InMemoryCatalog("own", warehouse=(folder / form.name).as_uri())
    catalog.create_namespace("own")
    consumer = Consumer(
        {**clients.member_settings(bootstrap), "group.id": "loop", "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([form.name])
    context = SerializationContext(form.name, MessageField.VALUE)
    first = form.decode(consumer.poll(60).value(), context) | {"offset": 0}
    table = catalog.create_table("own.table", pa.Table.from_pylist([first]).schema)
    began = time.process_time()
    rows = []
    while len(rows) < LOOP_RECORDS:
        rows += (
            form.decode(it.value(), context) | {"offset": it.offset()} for it in consumer.consume(10_000, 1)
        )
    table.append(pa.Table.from_pylist(rows))
    seconds = time.process_time() - began
    consumer.close()
    catalog.close()
    return len(rows) / seconds


class _Run:
    def __init__(self, cluster: LocalCluster, target: Target) -> None:
        self.cluster = cluster
        self.target = target
        self.bootstrap = cluster.plan.bootstrap

    async def filled(self, topic: str, values: list[bytes], count: int) -> None:
        await create_topic(self.target, topic, partitions=1)
        await asyncio.to_thread(_fill, self.bootstrap, topic, values, count)

    async def tabled(self, *topics: str, **more: str) -> None:
        keys = {"iceberg.enable": "true"} | {name.replace("_", "."): text for name, text in more.items()}
        await apply_config_change(
            self.target, await plan_config_change(self.target, ConfigScope.TOPIC, topics, keys)
        )
        for topic in topics:
            assert not (await flush_table(self.target, topic, 300, lambda _: None)).bad_records

    @property
    def writer(self) -> int:
        return int(
            re.findall(r"iceberg\.writer_started\D+(\d+)", self.cluster.processes[1].log_path.read_text())[-1]
        )

    def print_peak(self, label: str) -> None:
        (kilobytes,) = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{self.writer}/status").read_text())
        print(f"the writer's peak memory {label}: {int(kilobytes) / 1024:.0f} MiB", flush=True)


async def _rates(run: _Run, registry: SchemaRegistryClient, folder: Path) -> list[bytes]:
    orders = _orders()
    for form in _formats(registry):
        prefix = b""
        if form.schema is not None:
            prefix = b"\0" + registry.register_schema(f"{form.name}-value", form.schema).to_bytes(4)
        values = [prefix + form.encode(order) for order in orders]
        await run.filled(f"warm-{form.name}", values, 1000)
        await run.tabled(f"warm-{form.name}")
        await run.filled(form.name, values, RECORDS)
        before = cpu_of(run.writer)
        await run.tabled(form.name)
        ours = RECORDS / (cpu_of(run.writer) - before).total
        loop = await asyncio.to_thread(_loop_rate, run.bootstrap, form, folder)
        print(f"{form.name}: {ours:,.0f} records a CPU second; the loop {loop:,.0f}; {ours / loop:.1f} times")
    return values


async def _latencies(run: _Run) -> None:
    """The topics take turns. A commit falls into each second, and not only into each thirtieth."""
    for topic in ("with", "without"):
        await create_topic(run.target, topic, partitions=1)
    await run.tabled("with", iceberg_commit_interval_ms="1000")
    with (
        loads.single_records(clients.quiet(run.bootstrap), "with") as tabled,
        loads.single_records(clients.quiet(run.bootstrap), "without") as plain,
    ):
        ratios = []
        for _ in range(1 + ROUNDS):
            p99 = [
                percentile(await asyncio.to_thread(it, ROUND_SECONDS, RATE), 0.99) for it in (plain, tabled)
            ]
            await flush_table(run.target, "with", 300, lambda _: None)
            ratios.append(p99[1] / p99[0])
    del ratios[0]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"p99 over p99 without a table: {statistics.median(ratios):.2f} ({spread})")


def _fill_keys(bootstrap: str, topic: str, count: int) -> None:
    """Distinct random keys of 32 bytes, each with two fields. A second call repeats the same keys."""
    producer = Producer({**clients.quiet(bootstrap), "linger.ms": 50})
    chance = random.Random(0)
    for number in range(count):
        producer.produce(topic, b'{"id":%d,"status":"paid"}' % number, b"%032x" % chance.getrandbits(128))
        if number % 50_000 == 49_999:
            producer.flush()
    producer.flush()


def _query_cost(bootstrap: str, topic: str, count: int) -> str:
    """The CPU time and the peak memory of a whole `kraft sql` process."""
    query = f"select count(*) as keys, sum(id) as total from {topic}"
    command = [str(Path(sys.executable).with_name("kraft")), "sql", query, "-b", bootstrap, "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert json.load(process.stdout) == [{"keys": count, "total": count * (count - 1) // 2}]
        _, _, usage = posix.os.wait4(process.pid, 0)
    return f"{usage.ru_utime + usage.ru_stime:.1f} CPU seconds, {usage.ru_maxrss / 1024:.0f} MiB"


async def _upserts(run: _Run) -> None:
    async def filled(count: int) -> str:
        await create_topic(
            run.target, topic := f"keys{count}", partitions=1, configs={"cleanup.policy": "compact"}
        )
        await asyncio.to_thread(_fill_keys, run.bootstrap, topic, count)
        return topic

    await run.tabled(await filled(1000))  # the writer's start is no part of a load
    loads_seconds = []
    for count in (RECORDS, 10 * RECORDS):
        topic = await filled(count)
        cost = await asyncio.to_thread(_query_cost, run.bootstrap, topic, count)
        print(f"{count:,} keys: `kraft sql` without a table takes {cost}", flush=True)
        before = cpu_of(run.writer)
        await run.tabled(topic)
        loaded = cpu_of(run.writer)
        await asyncio.to_thread(_fill_keys, run.bootstrap, topic, 1)
        assert (await flush_table(run.target, topic, 300, lambda _: None)).rows == count
        load = (loaded - before).total
        commit = (cpu_of(run.writer) - loaded).total
        print(
            f"{count:,} keys: the first load takes {load:.1f} CPU seconds, a commit of one row {commit:.1f}"
        )
        run.print_peak(f"after {count:,} keys")
        loads_seconds.append(load)
    print(f"ten times the keys cost {loads_seconds[1] / loads_seconds[0]:.1f} times the CPU")


async def _appends(run: _Run, directory: Path) -> None:
    await _latencies(run)
    registry = SchemaRegistryClient({"url": f"http://127.0.0.1:{run.cluster.plan.nodes[-1].node_port}"})
    values = await _rates(run, registry, directory)
    run.print_peak(f"after {RECORDS:,} records in each format")
    await run.filled("large", values, 10 * RECORDS)
    await run.tabled("large")
    run.print_peak(f"after {10 * RECORDS:,} records")
    for number in range(TABLES):
        await run.filled(f"many-{number}", values, 10_000)
    await run.tabled(*(f"many-{number}" for number in range(TABLES)))
    run.print_peak(f"with {TABLES} further tables")


async def _measure(directory: Path, *, only_upserts: bool) -> None:
    plan = plan_cluster(1, 1, directory / "nodes")
    settings = {"object.storage.url": (directory / "bucket").as_uri()}
    async with LocalCluster(plan, settings) as cluster:
        await cluster.start()
        async with Target(plan.bootstrap, timeout=300) as target:
            run = _Run(cluster, target)
            if not only_upserts:
                await _appends(run, directory)
            await _upserts(run)


if __name__ == "__main__":
    asyncio.run(_measure(Path(sys.argv[1]).resolve(), only_upserts="--upserts" in sys.argv))

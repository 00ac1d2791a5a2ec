"""Lookups by id in a schema registry with 100,000 versions, over one HTTP connection.

The versions are appended to the log of a killed broker, which is faster than registering them.
"""

import json
import random
import statistics
import struct
import time
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure
from benchmarks.machine import memory_of
from coordinator.schemas.formats import Kind, record_of, version_record
from coordinator.schemas.values import Content, Forms, SchemaId, StoredSchema, Version
from kafkawire.records import build_batch, headers
from kraft.launch.local_cluster import HOST
from kraft.server.broker.registry.jobs import digest
from kraft.server.broker.registry.parser import guid_of
from metadata.image import SCHEMAS

SUBJECTS = 10_000
VERSIONS = 10
LOOKUPS = 2000
_FIELDS = ",".join(f'{{"name":"field{each}","type":"long","default":0}}' for each in range(8))


async def measure(bench: Bench) -> Sequence[Figure]:
    """Ask the coordinator, and a broker that forwards."""
    subjects = bench.rounds(SUBJECTS, 500)
    count = subjects * VERSIONS
    async with bench.cluster(1, 2, {"schema.registry.topic.replication.factor": "1"}) as cluster:
        brokers = [each for each in cluster.plan.nodes if each.serves]
        with closing(HTTPConnection(HOST, brokers[0].node_port)) as connection:
            _ask(connection, "PUT", "/config", json.dumps({"compatibility": "FULL"}))
        (segment,) = cluster.plan.directory.glob(f"*/{SCHEMAS}-0/*.log")
        own, other = sorted(brokers, key=lambda each: each.name != segment.parents[1].name)
        process = cluster.processes[own.node_id]
        empty = memory_of(process.pid).rss
        await process.kill()
        _fill(segment, subjects)
        await process.start()
        (loading,) = _lookups(own.node_port, count, 1)
        near, far = (statistics.median(_lookups(each.node_port, count, LOOKUPS)) for each in (own, other))
        memory = memory_of(process.pid).rss - empty
    title = f"registry, {count:,} versions"
    return [
        Figure(f"{title}: lookup by id on the coordinator, p50", near * 1000, "ms"),
        Figure(f"{title}: lookup by id on another broker, p50", far * 1000, "ms"),
        Figure(f"{title}: a new coordinator loads them", loading, "s"),
        Figure(f"{title}: memory", memory / 1e6, "MB"),
    ]


def _fill(segment: Path, subjects: int) -> None:
    *_, (_, last) = headers(segment.read_bytes())
    offset = last.next_offset
    now_ms = time.time_ns() // 1_000_000
    with segment.open("ab") as log:
        for subject in range(subjects):
            records = [record_of(Kind.COUNTER, "", (subject + 1) * VERSIONS)]
            for version in range(1, VERSIONS + 1):
                number = subject * VERSIONS + version
                text = f'{{"type":"record","name":"Order","doc":"{number}","fields":[{_FIELDS}]}}'
                content = Content("AVRO", text)
                forms = Forms(digest(text), digest(text), ("Order",))
                records += [
                    record_of(Kind.SCHEMA, "", StoredSchema(content, guid_of(content), forms), number),
                    version_record(Version(f"orders-{subject}-value", version, SchemaId("", number))),
                ]
            batch = bytearray(build_batch([(now_ms, each.key, each.value) for each in records]))
            struct.pack_into(">qii", batch, 0, offset, len(batch) - 12, 0)  # with the first leader epoch
            log.write(batch)
            offset += len(records)


def _lookups(port: int, ids: int, count: int) -> list[float]:
    with closing(HTTPConnection(HOST, port)) as connection:
        return [_ask(connection, "GET", f"/schemas/ids/{random.randint(1, ids)}") for _ in range(count)]


def _ask(connection: HTTPConnection, method: str, path: str, body: str | None = None) -> float:
    """Returns the seconds of a request."""
    began = time.perf_counter()
    connection.request(method, path, body)
    response = connection.getresponse()
    data = response.read()
    if response.status != 200:
        raise ClientFailedError(f"{method} {path}: {data.decode()}")
    return time.perf_counter() - began

"""The broker's CPU that the validation of schema ids adds to each record.

One broker gets the same batches in turns for a topic with validation, and for a topic without.
"""

import asyncio
import statistics
import time
from collections.abc import Sequence

import aiohttp

from benchmarks import clients
from benchmarks.bench import Bench, node_pids
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure
from benchmarks.machine import cpu_of
from benchmarks.parts.wire import Wire
from kafkawire.compression import Compression
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST

VERSION = 9
REQUESTS_PER_TURN = 50
BATCHES = {
    "batches of 500": (500, Compression.NONE),
    "batches of 500 with lz4": (500, Compression.LZ4),
    "single records": (1, Compression.NONE),
}


def added_seconds(wire: Wire, pid: int, batch: bytes, rounds: int) -> float:
    """The median of the CPU seconds that validation adds to a batch."""

    def turn(topic: str) -> float:
        request = ProduceRequest(None, -1, 30_000, [ProducePartition(topic, 0, memoryview(batch))])
        frame = encode_produce_request(VERSION, 0, request, "benchmark")
        before = cpu_of(pid).total
        for _ in range(REQUESTS_PER_TURN):
            wire.socket.sendall(frame)
            if decode_produce_response(VERSION, memoryview(wire.receive())).results[0].error_code:
                raise ClientFailedError(f"{topic} has refused a batch")
        return (cpu_of(pid).total - before) / REQUESTS_PER_TURN

    return statistics.median(turn("validated") - turn("plain") for _ in range(rounds))


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure records with a key, and a value of 80 to 120 bytes."""
    figures = []
    async with bench.cluster(1, 1) as cluster, aiohttp.ClientSession(raise_for_status=True) as http:
        (node,) = cluster.plan.nodes
        (pid,) = node_pids(cluster).values()
        for topic, config in (("plain", {}), ("validated", {"confluent.value.schema.validation": "true"})):
            await asyncio.to_thread(clients.create_topic, cluster.plan.bootstrap, topic, config=config)
        url = f"http://{HOST}:{node.node_port}/subjects/validated-value/versions"
        async with http.post(url, json={"schema": '"bytes"'}) as response:
            tag = (await response.json())["id"].to_bytes(5)
        now_ms = round(time.time() * 1000)
        with Wire(HOST, node.kafka_port) as wire:
            for name, (count, codec) in BATCHES.items():
                records = [(now_ms, b"key-%d" % n, tag + b"%5d" % n * (15 + n % 9)) for n in range(count)]
                batch = build_batch(records, compression=codec)
                seconds = await asyncio.to_thread(added_seconds, wire, pid, batch, bench.rounds(21, 7))
                figures.append(Figure(f"{name}: CPU added to a record", seconds / count * 1e6, "µs"))
    return figures

"""Measures single records beside large appends: `python -m benchmarks.large_appends DIRECTORY [PYTHON]`.

PYTHON is the interpreter of an earlier kraft-node to compare with. The first part also runs Apache Kafka, and
the products take turns. The second part lets one write of the bulk partition hang on a FUSE volume.
"""

from __future__ import annotations

import asyncio
import contextlib
import multiprocessing
import os
import statistics
import sys
from collections.abc import Callable
from concurrent.futures import Executor, ProcessPoolExecutor
from pathlib import Path

from benchmarks import clients, loads, rivals
from benchmarks.bench import CACHE
from benchmarks.clients import Load
from benchmarks.figures import percentile
from benchmarks.machine import CpuMeter
from benchmarks.warm_pages import warm_pages
from chaos.harness.power.mounting import enter_private_mounts
from chaos.launch import module_command
from interop import apache_kafka
from kraft.launch.children import ManagedProcess

ROUNDS = 5
BULK = Load(5000, 100_000)
PARTITIONS = 8
SMALL_RATE = 2000
KAFKA_WARM_UP = 10.0
HANG = 2.0
NOW, EARLIER, KAFKA = "now", "earlier", "Kafka"

Send = Callable[[float, int], list[float]]


def _bulk(bootstrap: str, load: Load, partitions: int) -> float:
    return clients.produce(bootstrap, "bulk", load, partitions, queue_buffering_max_kbytes=64 * 1024)


def _beside(bulk_process: Executor, node: rivals.Rival, send: Send, load: Load) -> tuple[list[float], float]:
    """The latencies of single records during a bulk load, and the seconds of that load."""
    bulk = bulk_process.submit(_bulk, node.bootstrap, load, PARTITIONS if load is BULK else 1)
    latencies: list[float] = []
    while not bulk.done():
        latencies += send(0.1, loads.SINGLE_RATE)
    return latencies, bulk.result()


def _round(bulk_process: Executor, node: rivals.Rival, send: Send, logs: Path) -> dict[str, float]:
    os.sync()
    meter = CpuMeter(node.pids)
    requests = len(send(0.5, SMALL_RATE))
    small_cpu = sum(cpu.total for cpu in meter.read().values())
    with warm_pages(logs.parent, logs, int(BULK.gigabytes * 1e9)):
        meter = CpuMeter(node.pids)
        latencies, seconds = _beside(bulk_process, node, send, BULK)
        bulk_cpu = sum(cpu.total for cpu in meter.read().values())
    return {
        "p50, ms": percentile(latencies, 0.5) * 1000,
        "p99, ms": percentile(latencies, 0.99) * 1000,
        "bulk, MB/s": BULK.gigabytes * 1000 / seconds,
        "CPU, us/small request": small_cpu / requests * 1e6,
        "CPU, s/GB": bulk_cpu / BULK.gigabytes,
    }


def _connect(stack: contextlib.AsyncExitStack, node: rivals.Rival) -> Send:
    clients.create_topic(node.bootstrap, "steady")
    clients.create_topic(node.bootstrap, "bulk", PARTITIONS)
    return stack.enter_context(loads.single_records(clients.quiet(node.bootstrap), "steady"))


def _summary(values: list[float]) -> str:
    return f"{statistics.median(values):.3g} ({min(values):.3g} to {max(values):.3g})"


async def _beside_bulk(directory: Path, pythons: dict[str, str], bulk_process: Executor) -> None:
    async with contextlib.AsyncExitStack() as stack:
        products = {}
        for name, python in {**pythons, KAFKA: sys.executable}.items():
            jars = apache_kafka.download(CACHE) if name == KAFKA else None
            node = await stack.enter_async_context(rivals.running(directory / name, 1, None, jars, python))
            products[name] = node, _connect(stack, node)
        products[KAFKA][1](KAFKA_WARM_UP, 4 * loads.SINGLE_RATE)
        rounds = [
            {
                name: _round(bulk_process, node, send, directory / name)
                for name, (node, send) in products.items()
            }
            for _ in range(1 + ROUNDS)
        ][1:]  # the first round warms up
    for figure in rounds[0][NOW]:
        for name in products:
            line = f"{figure}: {name} {_summary([turn[name][figure] for turn in rounds])}"
            if name != NOW:
                line += (
                    f"; now / {name} {_summary([turn[NOW][figure] / turn[name][figure] for turn in rounds])}"
                )
            print(line, flush=True)


async def _beside_hanging_write(directory: Path, name: str, python: str, bulk_process: Executor) -> None:
    volume = directory / f"volume-{name}"
    volume.mkdir()
    command = module_command("chaos.harness.power.server", str(volume), "--write-hang", str(HANG))
    disk = ManagedProcess("disk", command, directory / f"disk-{name}.log")
    await disk.start()
    try:
        async with contextlib.AsyncExitStack() as stack:
            node = await stack.enter_async_context(rivals.running(volume, 1, None, None, python))
            send, longest, seconds = _connect(stack, node), [], []
            for _ in range(ROUNDS):
                send(HANG / 2, loads.SINGLE_RATE)
                latencies, bulk_seconds = _beside(bulk_process, node, send, Load(9, BULK.size))
                longest.append(max(latencies) * 1000)
                seconds.append(bulk_seconds)
    finally:
        await disk.kill()
    print(f"beside a hanging write: {name} {_summary(longest)} ms; the bulk took {_summary(seconds)} s")


async def _measure(directory: Path, pythons: dict[str, str]) -> None:
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as bulk_process:
        await _beside_bulk(directory, pythons, bulk_process)
        for name, python in pythons.items():
            await _beside_hanging_write(directory, name, python, bulk_process)


if __name__ == "__main__":
    enter_private_mounts()
    asyncio.run(
        _measure(Path(sys.argv[1]), dict(zip((NOW, EARLIER), (sys.executable, *sys.argv[2:]), strict=False)))
    )

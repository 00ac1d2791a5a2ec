"""Time until three nodes are fully replicated, and a producer's latency while the autopilot moves data.

One node is founded with `--init` and gets small topics. Two nodes join. The three are then loaded with large
topics, and a fourth node joins. A paced producer (`acks=all`, linger 0) runs before and during the moves.
"""

import asyncio
import contextlib
import os
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from benchmarks import clients, loads
from benchmarks.bench import Bench
from benchmarks.clients import Load
from benchmarks.figures import Figure, percentile
from kafkawire.private.autopilot import AutopilotStatus
from kraft.admin.operations.cluster.autopilot import describe_autopilot, pause_autopilot
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.target import Target
from kraft.launch.children import ManagedProcess, reserve_port
from kraft.launch.local_cluster import HOST

TIMEOUT = 120.0
SMALL = Load(10_000, 1024)
LARGE_TOPICS = 8
POLL_INTERVAL = 0.2


async def measure(bench: Bench) -> Sequence[Figure]:
    """The medians of several clusters."""
    runs = [await _grow(bench) for _ in range(bench.rounds(5, 1))]
    return [
        replace(same[0], value=statistics.median(each.value for each in same))
        for same in zip(*runs, strict=True)
    ]


async def _grow(bench: Bench) -> Sequence[Figure]:
    """Grow from one node to three, and then to four."""
    async with contextlib.AsyncExitStack() as stack:
        directory = stack.enter_context(bench.directory())

        async def start(number: int) -> str:
            node, address = _node(directory, number)
            stack.push_async_callback(node.kill)
            await node.start(TIMEOUT)
            return address

        bootstrap = await start(1)
        target = await stack.enter_async_context(Target(bootstrap, timeout=TIMEOUT))
        for topic, partitions in (("small", 12), ("paced", 1)):
            await asyncio.to_thread(clients.create_topic, bootstrap, topic, partitions, -1)
        await asyncio.to_thread(clients.produce, bootstrap, "small", SMALL)
        await commit_offsets(target, "readers", {("small", 0): 1})
        await start(2)
        began = time.perf_counter()
        await start(3)
        await _until(target, _is_replicated)
        took = time.perf_counter() - began
        note = "63 partitions, 10 MB; three voters, min.insync.replicas=2, leaders spread"
        growth = Figure("third node's start until fully replicated", took, "s", note=note)

        load = Load(bench.rounds(100_000, 50_000), 1024)
        bench.say(f"{LARGE_TOPICS} topics of {load.gigabytes * 1000:.0f} MB")
        for number in range(LARGE_TOPICS):
            await asyncio.to_thread(clients.create_topic, bootstrap, f"large-{number}", 1, -1)
            await asyncio.to_thread(clients.produce, bootstrap, f"large-{number}", load)
        await pause_autopilot(target, paused=True)
        await start(4)
        await asyncio.to_thread(os.sync)  # the writeback of the load would raise the p99 before the moves
        with loads.single_records(clients.quiet(bootstrap), "paced") as send:
            return [growth, *await _latencies(bench, target, send)]


def _node(directory: Path, number: int) -> tuple[ManagedProcess, str]:
    port = reserve_port()
    name = f"node-{number}"
    entry = ["--init"] if number == 1 else ["--join", str(directory / "node-1" / "join-token")]
    arguments = [sys.executable, "-P", "-m", "kraft", "run", *entry, "--log-dirs", str(directory / name)]
    arguments += ["--host", HOST, "--port", str(port), "--node-listener", f"{HOST}:{reserve_port()}"]
    return ManagedProcess(name, arguments, directory / f"{name}.log"), f"{HOST}:{port}"


def _is_replicated(status: AutopilotStatus) -> bool:
    voters = [each for each in status.nodes if each.vote == "voter"]
    is_even = len({each.replicas for each in voters}) == 1
    return len(voters) == 3 and is_even and not (status.running or status.planned or status.steps)


async def _until(target: Target, holds: Callable[[AutopilotStatus], bool]) -> AutopilotStatus:
    async with asyncio.timeout(TIMEOUT):
        while not holds(status := await describe_autopilot(target)):  # noqa: ASYNC110 - another process changes it
            await asyncio.sleep(POLL_INTERVAL)
    return status


async def _latencies(bench: Bench, target: Target, send: Callable[[float, int], list[float]]) -> list[Figure]:
    """Measure while the autopilot is paused, and then for as long as its moves are expected to take."""
    await asyncio.to_thread(send, 1, loads.SINGLE_RATE)
    await _until(target, lambda now: any(each.to_copy for each in now.planned))
    before = await asyncio.to_thread(send, 4, loads.SINGLE_RATE)
    status = await describe_autopilot(target)
    to_copy = sum(each.to_copy for each in status.planned)
    seconds = max(1, int(to_copy / status.bytes_per_second))
    bench.say(f"moving {to_copy / 1e6:.0f} MB, for about {seconds} s")
    await pause_autopilot(target, paused=False)
    began = time.perf_counter()
    during = await asyncio.to_thread(send, seconds, loads.SINGLE_RATE)
    await _until(target, lambda now: not now.running and not now.planned)
    note = f"{to_copy / 1e6:.0f} MB to a fourth node; at rest after {time.perf_counter() - began:.0f} s"
    calm = percentile(before, 0.99) * 1000
    moving = percentile(during, 0.99) * 1000
    return [
        Figure("acknowledgement before the moves, p99", calm, "ms"),
        Figure("acknowledgement during the moves, p99", moving, "ms", note=note),
        Figure("p99 during the moves, against before: median of the clusters' ratios", moving / calm, "x"),
    ]

"""Small produce requests a second with `--processes 2`, over those with one process.

The generator shares the cores with the brokers, so it does almost nothing: it writes prebuilt requests 512 at
a time, and wakes when all their responses have arrived. Both nodes get two connections and two partitions.
"""

import asyncio
import contextlib
import os
import socket
import sys
import time
from collections.abc import AsyncIterator, Sequence

from confluent_kafka.admin import AdminClient

from benchmarks import clients
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError
from benchmarks.figures import Figure, compared
from benchmarks.machine import CpuMeter
from benchmarks.measured.small_requests import TOPIC, VERSION, request
from benchmarks.parts.wire import Wire
from kafkawire.errors import ErrorCode
from kafkawire.frequent.produce_client import decode_produce_response
from kraft.launch.children import ManagedProcess, reserve_pair
from kraft.launch.local_cluster import HOST
from kraft.server.processes.layout import PORT_STEP

BURST = 512
PARTITIONS = 2
ROUND_SECONDS = 0.5


class Load:
    """One connection to the leader of one partition."""

    def __init__(self, wire: Wire, partition: int) -> None:
        self._wire = wire
        self._one = request(0, partition)
        self._sent = 0
        self._response_size = 0

    def check(self) -> None:
        """Send one request, whose offset shows that the broker has stored all earlier requests."""
        deadline = time.monotonic() + clients.TIMEOUT
        self._wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
        while True:
            self._wire.socket.sendall(self._one)
            payload = self._wire.receive()
            (result,) = decode_produce_response(VERSION, memoryview(payload)).results
            if result.error_code == ErrorCode.NONE or self._sent or time.monotonic() > deadline:
                break  # else the leader has not opened the new partition yet
        if result.error_code or result.base_offset != self._sent:
            raise ClientFailedError(f"request {self._sent} has got {result}")
        self._sent += 1
        self._response_size = len(payload) + 4

    def run(self, seconds: float) -> int:
        """Keep two bursts in flight for this time; returns the number of requests."""
        line = self._wire.socket
        burst = self._one * BURST
        responses = memoryview(bytearray(self._response_size * BURST))
        end = time.perf_counter() + seconds
        bursts = 1
        line.sendall(burst)
        while True:
            if goes_on := time.perf_counter() < end:
                line.sendall(burst)
                bursts += 1
            self._receive(responses)
            if not goes_on:
                self._sent += bursts * BURST
                return bursts * BURST

    def _receive(self, missing: memoryview) -> None:
        line = self._wire.socket
        while missing:
            line.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, len(missing))
            if not (size := line.recv_into(missing)):
                raise ClientFailedError("the broker closed the connection")
            missing = missing[size:]


@contextlib.asynccontextmanager
async def loaded_node(bench: Bench, processes: int) -> AsyncIterator[list[Load]]:
    """A running node with the topic, and a load for each partition."""
    with bench.directory() as directory, contextlib.ExitStack() as wires:
        bootstrap = f"{HOST}:{reserve_pair(PORT_STEP)}"
        arguments = [sys.executable, "-m", "kraft", "run", "--node-id=1", f"--processes={processes}"]
        arguments += [f"--listeners=PLAINTEXT://{bootstrap}", f"--log-dirs={directory}/data"]
        arguments.append(f"--node-listener={HOST}:{reserve_pair(PORT_STEP)}")
        node = ManagedProcess("node", arguments, directory / "log")
        await node.start()
        try:
            await asyncio.to_thread(clients.create_topic, bootstrap, TOPIC, PARTITIONS)
            leaders = await asyncio.to_thread(_leaders, bootstrap)
            if len(set(leaders)) != processes:
                raise ClientFailedError(f"{processes} processes, and the leaders {leaders}")
            loads = [Load(wires.enter_context(Wire(*at)), number) for number, at in enumerate(leaders)]
            await _check(loads)
            yield loads
            await _check(loads)
        finally:
            await node.terminate()


def _leaders(bootstrap: str) -> list[tuple[str, int]]:
    listed = AdminClient(clients.quiet(bootstrap)).list_topics(TOPIC, timeout=clients.TIMEOUT)
    partitions = listed.topics[TOPIC].partitions
    return [(HOST, listed.brokers[partitions[each].leader].port) for each in range(PARTITIONS)]


async def _check(loads: Sequence[Load]) -> None:
    await asyncio.gather(*(asyncio.to_thread(each.check) for each in loads))


async def _rate(loads: Sequence[Load]) -> float:
    started = time.perf_counter()
    counts = await asyncio.gather(*(asyncio.to_thread(each.run, ROUND_SECONDS) for each in loads))
    return sum(counts) / (time.perf_counter() - started)


async def measure(bench: Bench) -> Sequence[Figure]:
    """Load both nodes in turns."""
    async with loaded_node(bench, 1) as one, loaded_node(bench, 2) as two:
        for warming in (one, two):
            await _rate(warming)
        meter = CpuMeter({"generator": os.getpid()})
        started = time.perf_counter()
        rates = [(await _rate(one), await _rate(two)) for _ in range(bench.rounds(15, 5))]
        share = meter.read()["generator"].total / (time.perf_counter() - started)
    bench.say(f"the generator takes {share:.0%} of a core")
    single, double = zip(*rates, strict=True)
    name = "small produce requests, `--processes 2`"
    return [compared(name, "requests/s", double, "one process", single)]

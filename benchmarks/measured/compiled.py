"""The compiled build beside the default build: pipelined single records for each CPU second.

The builds take short turns, so that a change in the machine's speed affects both alike.
"""

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from confluent_kafka.admin import AdminClient

from benchmarks import clients, rivals
from benchmarks.bench import Bench
from benchmarks.clients import ClientFailedError, Load
from benchmarks.compiled_build import compiled_python
from benchmarks.figures import Figure, compared
from benchmarks.machine import CpuMeter
from benchmarks.measured.small_requests import BURST, TOPIC, pipeline, size_of_response
from benchmarks.parts.wire import Wire
from benchmarks.rivals import Rival

REQUESTS = 100 * BURST
"""Requests of one turn."""


async def measure(bench: Bench) -> Sequence[Figure]:
    """Compare single nodes, then clusters of three. Raises Unavailable without a C compiler."""
    python = await asyncio.to_thread(compiled_python)
    figures = []
    for nodes, size in ((1, "one node"), (3, "3 replicas")):
        with bench.directory() as first, bench.directory() as second:
            async with (
                rivals.running(first, nodes, None, None, python) as compiled,
                rivals.running(second, nodes, None, None, sys.executable) as default,
            ):
                own, other = await asyncio.to_thread(_rates, compiled, default, bench.rounds(15, 3))
        name = f"{size}, pipelined single records, compiled"
        figure = compared(name, "requests/CPU-s", own, "the default build", other)
        figures.append(replace(figure, build="compiled"))
    return figures


def _rates(compiled: Rival, default: Rival, rounds: int) -> list[Sequence[float]]:
    with _turns(compiled) as first, _turns(default) as second:
        _warm_up, *rates = [(first(), second()) for _ in range(1 + rounds)]
    return list(zip(*rates, strict=True))


@contextlib.contextmanager
def _turns(rival: Rival) -> Iterator[Callable[[], float]]:
    """Yield a function that takes a turn, and returns the requests for each CPU second of all nodes."""
    clients.create_topic(rival.bootstrap, TOPIC, 1, len(rival.processes))
    clients.produce(rival.bootstrap, TOPIC, Load(1, 100))  # retries until all replicas are ready
    found = AdminClient(clients.quiet(rival.bootstrap)).list_topics(TOPIC, timeout=clients.TIMEOUT)
    leader = found.brokers[found.topics[TOPIC].partitions[0].leader]
    with Wire(leader.host, leader.port) as wire:
        response_size = size_of_response(wire)
        sent = 2

        def turn() -> float:
            nonlocal sent
            meter = CpuMeter(rival.pids)
            pipeline(wire, REQUESTS, response_size)
            sent += REQUESTS
            return REQUESTS / sum(cpu.total for cpu in meter.read().values())

        yield turn
    if (end := clients.end_offset(rival.bootstrap, TOPIC)) != sent:
        raise ClientFailedError(f"{end} records are in the log, not {sent}")

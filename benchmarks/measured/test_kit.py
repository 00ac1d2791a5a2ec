"""Time until a test cluster is ready, and the kit's cost for each further test.

Each test creates a topic, and commits an offset of a new group. The cost of a further test is the fixture's
reset, which deletes the topic and the group. The creation of the topic has its own figure.
"""

import asyncio
import statistics
import time
from collections.abc import Callable, Sequence
from functools import partial

from confluent_kafka import Consumer, TopicPartition

from benchmarks.bench import Bench
from benchmarks.clients import quiet
from benchmarks.figures import Figure
from kraft.testing import Cluster

SHAPES = ((1, 1), (1, 3), (3, 3))
"""The numbers of controllers and brokers. The fixture's default is 1+3."""


async def measure(bench: Bench) -> Sequence[Figure]:
    """One node, the fixture's default cluster, and six nodes."""
    return [figure for shape in SHAPES for figure in await asyncio.to_thread(_figures, bench, *shape)]


def _figures(bench: Bench, controllers: int, brokers: int) -> list[Figure]:
    name = (
        "one node"
        if brokers == 1
        else f"{controllers} controller{'s' if controllers > 1 else ''} and {brokers} brokers"
    )
    cluster = Cluster(brokers=brokers, controllers=controllers)
    starts = []
    try:
        for _ in range(bench.rounds(7, 3)):
            cluster.stop()
            starts.append(_seconds(cluster.start))
        creations, resets = zip(*(_test(cluster) for _ in range(bench.rounds(50, 15))), strict=True)
        cluster.leader(cluster.topic()).kill()
        restart = _seconds(cluster.reset)
    finally:
        cluster.stop()
    return [
        _median(f"test cluster ready, {name}", starts, "s"),
        _median(f"reset between tests, {name}", resets, "ms"),
        _median(f"creation of a topic, {name}", creations, "ms"),
        Figure(f"reset after a killed broker, {name}", restart, "s"),
    ]


def _test(cluster: Cluster) -> tuple[float, float]:
    """Milliseconds for the creation of the topic, and for the reset."""
    creation = _seconds(partial(cluster.topic, "orders"))
    with Consumer({**quiet(cluster.bootstrap_servers), "group.id": "billing"}) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    return 1000 * creation, 1000 * _seconds(cluster.reset)


def _median(name: str, values: Sequence[float], unit: str) -> Figure:
    return Figure(
        name, statistics.median(values), unit, note=f"median of {len(values)}; best {min(values):.3g}"
    )


def _seconds(action: Callable[[], object]) -> float:
    started = time.perf_counter()
    action()
    return time.perf_counter() - started

"""The rate and the latency of the SDK's queue workers, and share groups in turns with Apache Kafka.

The SDK's workers use three nodes and three replicas. The comparison uses one node of each product, and
confluent-kafka's ShareConsumer on both. Apache Kafka needs Java 25 and Maven; without them, the comparison is
left out.
"""

import asyncio
import contextlib
import statistics
import time
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Any

import kraft
from benchmarks import clients, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.comparison.warming import warm_up
from benchmarks.figures import Figure, compared, percentile
from benchmarks.rivals import Rival
from benchmarks.share_consumers import Shape, ShareGroup, share_group
from interop import apache_kafka

WORKERS = 50
TASK_SECONDS = 0.1
PAUSE = 0.01
"""Seconds between the tasks whose start is timed."""

SHAPES = {
    "queue, fetches of 500 records": Shape(members=2, fetch=500, batch=100, turn=300_000),
    "queue, fetches of 1 record": Shape(members=8, fetch=1, batch=1, turn=6000),
}


async def measure(bench: Bench) -> Sequence[Figure]:
    """Measure the SDK's workers, then compare the brokers."""
    async with bench.combined(3) as cluster:
        figures = [
            each for members in (1, WORKERS) for each in await _sdk(bench, cluster.plan.bootstrap, members)
        ]
    with bench.attempt("queues beside Apache Kafka"), bench.directory() as directory:
        jars = await asyncio.to_thread(apache_kafka.download, CACHE)
        run = partial(rivals.running, directory, 1, None)
        async with run(None) as own, run(jars) as kafka:
            title = f"Apache Kafka {apache_kafka.version(jars)}"
            figures += await asyncio.to_thread(_compare, bench, (own, kafka), title)
    return figures


# -- the SDK --------------------------------------------------------------------------------------


class _Workers:
    """The handlers of a queue. A task's value is the seconds for which the task sleeps."""

    def __init__(self, topic: kraft.Topic[Any, float]) -> None:
        self.topic = topic
        self.busy_members: set[int] = set()
        self.started_at = 0.0
        self._left = 0
        self._finished = asyncio.Event()

    async def handle(self, member: int, task: kraft.Task[Any, float]) -> None:
        self.started_at = time.perf_counter()
        self.busy_members.add(member)
        await asyncio.sleep(task.value)
        self._left -= 1
        if not self._left:
            self._finished.set()

    async def run(self, count: int, seconds: float) -> float:
        """Send tasks and wait for their end. Returns the time at which the sending began."""
        self._left = count
        sent_at = time.perf_counter()
        self._finished.clear()
        async with asyncio.timeout(clients.TIMEOUT):
            await (self.topic.send(seconds) if count == 1 else self.topic.send_many([seconds] * count))
            await self._finished.wait()
        return sent_at


@contextlib.asynccontextmanager
async def _workers(bootstrap: str, members: int) -> AsyncIterator[_Workers]:
    """WORKERS slots in some members, each of which has run a task."""
    name = f"tasks-of-{members}"
    await asyncio.to_thread(clients.create_topic, bootstrap, name, 1, 3)
    async with kraft.connect(bootstrap) as k, asyncio.TaskGroup() as handlers:
        workers = _Workers(k.topic(name, value=float))
        queues = [await workers.topic.queue(name).open() for _ in range(members)]
        for number, queue in enumerate(queues):
            handlers.create_task(
                queue.handle(partial(workers.handle, number), concurrency=WORKERS // members)
            )
        async with asyncio.timeout(clients.TIMEOUT):
            while len(workers.busy_members) < members:
                await workers.run(WORKERS, TASK_SECONDS)
        yield workers
        for queue in queues:
            queue.stop()


async def _sdk(bench: Bench, bootstrap: str, members: int) -> list[Figure]:
    who = f"one member with concurrency={WORKERS}" if members == 1 else f"{members} members"
    bench.say(who)
    count = WORKERS * bench.rounds(50, 20)
    waits = []
    async with _workers(bootstrap, members) as workers:
        sent_at = await workers.run(count, TASK_SECONDS)
        rate = count / (time.perf_counter() - sent_at)
        for _ in range(bench.rounds(300, 100)):
            await asyncio.sleep(PAUSE)
            sent_at = await workers.run(1, 0.0)
            waits.append((workers.started_at - sent_at) * 1000)
    return [
        Figure(f"{who}: tasks of {TASK_SECONDS * 1000:g} ms", rate, "tasks/s"),
        Figure(f"{who}: from send to start, p50", statistics.median(waits), "ms"),
        Figure(f"{who}: from send to start, p99", percentile(waits, 0.99), "ms"),
    ]


# -- beside Apache Kafka --------------------------------------------------------------------------


def _compare(bench: Bench, pair: Sequence[Rival], kafka: str) -> list[Figure]:
    with contextlib.ExitStack() as stack:
        groups = {
            name: [
                stack.enter_context(share_group(each.bootstrap, f"by-{shape.fetch}", shape)) for each in pair
            ]
            for name, shape in SHAPES.items()
        }
        return [each for name in SHAPES for each in _in_turns(bench, name, pair, groups[name], kafka)]


def _in_turns(
    bench: Bench, name: str, pair: Sequence[Rival], groups: Sequence[ShareGroup], kafka: str
) -> list[Figure]:
    """Warm both sides up, and measure the rounds."""
    bench.say(name)
    count = SHAPES[name].turn // bench.rounds(1, 4)

    def turn(index: int) -> tuple[float, float]:
        """The records a second, and the microseconds of CPU for each."""
        groups[index].fill(count)
        for each in pair:
            each.settle()
        with bench.metered(f"{pair[index].title} {name}", pair[index].pids) as measured:
            accepted = groups[index].work(count)
        return accepted / measured.seconds, measured.total_cpu / accepted * 1e6

    turn(0)
    warm_up(bench, lambda: turn(1)[1])
    rounds = [(*turn(0), *turn(1)) for _ in range(bench.rounds(5, 2))]
    own_rates, own_costs, rates, costs = zip(*rounds, strict=True)
    return [
        compared(f"{name}: acknowledged records", "records/s", own_rates, kafka, rates),
        compared(f"{name}: broker's CPU for a record", "µs", own_costs, kafka, costs),
    ]

"""A mirror beside MirrorMaker 2, both from one Apache Kafka broker to a node each; and a large promotion.

Each copier has topics of its own, and stands still while its backlog is produced. The CPU is that of the
destination, and of MirrorMaker in its turns. The first rounds warm the JVMs up, and do not count.
"""

import asyncio
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial

from confluent_kafka import Consumer, KafkaException, TopicPartition

from benchmarks import clients, rivals
from benchmarks.bench import CACHE, Bench, Measured
from benchmarks.clients import ClientFailedError, Load, quiet
from benchmarks.comparison.warming import warm_up, warm_up_on
from benchmarks.figures import Figure, Other
from benchmarks.loads import tailed_records, wait_until
from benchmarks.rivals import Rival
from interop import apache_kafka
from interop.stack import programs
from interop.targets import Target

BACKLOG = Load(300_000, 1024)
PARTITIONS = 3
RATE = 1000
PROMOTED = 1000
TIMEOUT = 120.0


async def measure(bench: Bench) -> Sequence[Figure]:
    """Copy backlogs in turns, follow single records, and promote."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    stack = await asyncio.to_thread(programs.download)
    with bench.directory() as directory:
        async with rivals.running(directory, 1, None, jars) as source:
            for topic in ("mirror.bulk", "mirror.tail", "maker.bulk", "maker.tail"):
                await asyncio.to_thread(clients.create_topic, source.bootstrap, topic, PARTITIONS)
            async with (
                rivals.running(directory / "own", 1, None, None) as node,
                rivals.running(directory / "other", 1, None, None) as other,
            ):
                old, new = (Target(each.title, each.bootstrap, 1) for each in (source, other))
                settings = {"old->new.topics": "maker[.].*"}
                async with programs.mirror_maker(
                    stack, directory / "maker", old, new, settings, rivals.JVM_OPTIONS
                ) as pid:
                    title = f"MirrorMaker {programs.version(stack)}"
                    figures = await asyncio.to_thread(_compare, bench, source, node, other, title, pid)
            async with bench.combined(3) as cluster:
                seconds = await asyncio.to_thread(_promote, source.bootstrap, cluster.plan.bootstrap)
    return [*figures, Figure(f"mirror: promotion of {PROMOTED:,} partitions, 3 replicas", seconds, "s")]


def _compare(
    bench: Bench, source: Rival, node: Rival, other: Rival, title: str, maker_pid: int
) -> list[Figure]:
    _kraft(node.bootstrap, f"create old mirror.* --source {source.bootstrap} --execute")
    copiers = {
        "mirror": (node.processes[1].pid, node.pids),
        "maker": (maker_pid, {**other.pids, title: maker_pid}),
    }
    destinations = {"mirror": node.bootstrap, "maker": other.bootstrap}
    written = dict.fromkeys(copiers, 0)

    def copy_backlog(name: str) -> Measured:
        pid, pids = copiers[name]
        written[name] += BACKLOG.records
        with _watching(destinations[name], f"{name}.bulk") as watcher:
            with _standing_still(pid):
                clients.produce(source.bootstrap, f"{name}.bulk", BACKLOG, PARTITIONS)
            with bench.metered(name, pids) as measured:
                _await_records(watcher, f"{name}.bulk", written[name])
        bench.say(f"{name}: {measured.seconds:.2f} s, {measured.total_cpu:.2f} CPU-s")
        return measured

    copy_backlog("mirror")
    warm_up(bench, lambda: copy_backlog("maker").total_cpu)
    rounds = [{name: copy_backlog(name) for name in copiers} for _ in range(bench.rounds(3, 1))]
    rates = []
    costs = []
    delays = []
    for name, (_, pids) in copiers.items():
        rates.append(BACKLOG.gigabytes * 1000 / statistics.median(each[name].seconds for each in rounds))
        costs.append(statistics.median(each[name].total_cpu for each in rounds) / BACKLOG.gigabytes)
        with tailed_records(quiet(source.bootstrap), f"{name}.tail", 1, quiet(destinations[name])) as send:
            warm_up_on(bench, source.pids | pids, partial(send, 1, RATE))
            delays.append(statistics.median(send(5, RATE)) * 1000)
    return [
        Figure("mirror, backlog: rate", rates[0], "MB/s", beside=(Other(title, rates[1]),)),
        Figure("mirror, backlog: CPU", costs[0], "CPU-s/GB", beside=(Other(title, costs[1]),)),
        Figure("mirror, single records: delay, p50", delays[0], "ms", beside=(Other(title, delays[1]),)),
    ]


@contextlib.contextmanager
def _standing_still(pid: int) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def _watching(bootstrap: str, topic: str) -> Iterator[Consumer]:
    with contextlib.closing(Consumer({**quiet(bootstrap), "group.id": "benchmark"})) as consumer:
        wait_until(lambda: topic in consumer.list_topics(timeout=TIMEOUT).topics, f"{topic} was not created")
        yield consumer


def _await_records(watcher: Consumer, topic: str, count: int) -> None:
    deadline = time.monotonic() + TIMEOUT
    partitions = [TopicPartition(topic, each) for each in range(PARTITIONS)]
    while time.monotonic() < deadline:
        with contextlib.suppress(KafkaException):  # librdkafka may not know the partitions yet
            if sum(watcher.get_watermark_offsets(each, TIMEOUT)[1] for each in partitions) >= count:
                return
        time.sleep(0.02)
    raise ClientFailedError(f"{topic} was not copied")


def _promote(source: str, destination: str) -> float:
    """The seconds of the whole command, for a mirror that has caught up."""
    clients.create_topic(source, "wide", PROMOTED)
    clients.produce(source, "wide", Load(10 * PROMOTED, 100), PROMOTED)
    _kraft(destination, f"create old wide --source {source} --replication-factor 3 --execute")
    with _watching(destination, "wide") as reader:
        reader.assign([TopicPartition("wide", each, 0) for each in range(PROMOTED)])
        if len(reader.consume(10 * PROMOTED, TIMEOUT)) < 10 * PROMOTED:
            raise ClientFailedError("the wide topic was not copied")
    began = time.perf_counter()
    _kraft(destination, "promote old --execute")
    return time.perf_counter() - began


def _kraft(bootstrap: str, line: str) -> None:
    command = [sys.executable, "-m", "kraft", "mirrors", *line.split(), "-b", bootstrap]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT)

"""Fifty small tests in each of seven clients, under `kraft-node dev` and on Apache Kafka, with the start.

`benchmarks.suites` describes the tests. Each run has a new cluster. Needs Java 25, Maven, Go and Node.js.
"""

import asyncio
import contextlib
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from benchmarks import clients, rivals
from benchmarks.bench import CACHE, Bench
from benchmarks.figures import Figure, compared
from interop import apache_kafka
from interop import clients as installed
from interop.jvm import java, serving, tail
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST

TESTS: Final = 50
TIMEOUT: Final = 600.0
_INSTALLED: Final = {"Java": "java", "kafkajs": "kafkajs", "franz-go": "franz_go", "Sarama": "sarama"}
_IN_PYTHON: Final = ("confluent-kafka", "kafka-python", "aiokafka")

Work = Callable[[str], Awaitable[float]]
"""Takes the bootstrap address, and returns the seconds of the measured part."""


async def measure(bench: Bench) -> AsyncIterator[Sequence[Figure]]:
    """Both products run each suite in turns. Raises Unavailable without Java."""
    jars = await asyncio.to_thread(apache_kafka.download, CACHE)
    kafka = f"Apache Kafka {apache_kafka.version(jars)}"

    async def in_turns(name: str, work: Work, rounds: int, *, with_start: bool) -> Figure:
        own: list[float] = []
        theirs: list[float] = []
        for _ in range(rounds):
            for times, cluster in ((own, _dev), (theirs, partial(_kafka, jars))):
                address = f"{HOST}:{reserve_port()}"
                with bench.directory() as directory:
                    async with cluster(directory, address) as started_in, asyncio.timeout(TIMEOUT):
                        times.append(await work(address) + (started_in if with_start else 0.0))
        bench.say(f"{name}: {own[-1]:.2f} s and {theirs[-1]:.2f} s")
        return compared(name, "s", own, kafka, theirs)

    for title in (*_INSTALLED, *_IN_PYTHON):
        with bench.attempt(title):
            suite = partial(_run_suite, *await asyncio.to_thread(_prepared, title))
            yield [
                await in_turns(f"{TESTS} small tests, {title}", suite, bench.rounds(3, 1), with_start=True)
            ]
    joining = partial(asyncio.to_thread, _second_member)
    yield [
        await in_turns("a second member joins a KIP-848 group", joining, bench.rounds(3, 1), with_start=False)
    ]


def _prepared(title: str) -> tuple[list[str], Path]:
    """The command and the working directory of a suite. Raises Unavailable or InstallError."""
    if title in _IN_PYTHON:
        return [sys.executable, "-m", f"benchmarks.suites.with_{title.replace('-', '_')}"], installed.ROOT
    client = installed.load(installed.ROOT / "benchmarks" / "suites" / f"suite_{_INSTALLED[title]}")
    installed.prepare(client)
    return client.command(), client.home


@contextlib.asynccontextmanager
async def _dev(directory: Path, address: str) -> AsyncIterator[float]:
    command = [sys.executable, "-P", "-m", "kraft", "dev", "--port", address.partition(":")[2]]
    began = time.perf_counter()
    async with serving(command, directory / "dev.log", b"bootstrap: "):
        yield time.perf_counter() - began


@contextlib.asynccontextmanager
async def _kafka(jars: Path, directory: Path, address: str) -> AsyncIterator[float]:
    """One node without the delay of a group's first rebalance. Its formatting is not counted."""
    settings = apache_kafka.single_broker_settings(directory / "data")
    file = apache_kafka.write_properties(
        directory, settings | apache_kafka.quorum_settings(f"PLAINTEXT://{address}")
    )
    await apache_kafka.format_storage(jars, file, apache_kafka.new_cluster_id())
    command = java(jars, "kafka.Kafka", str(file), options=rivals.JVM_OPTIONS)
    began = time.perf_counter()
    async with serving(command, directory / "kafka.log", b"Kafka Server started"):
        yield time.perf_counter() - began


async def _run_suite(command: Sequence[str], home: Path, address: str) -> float:
    began = time.perf_counter()
    process = await asyncio.create_subprocess_exec(
        *command,
        address,
        str(TESTS),
        cwd=home,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    try:
        output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    if process.returncode != 0:
        raise RuntimeError(f"the suite has failed: {tail(output)}")
    return time.perf_counter() - began


def _second_member(address: str) -> float:
    """The seconds from the creation of a second consumer until both members have partitions."""
    admin = AdminClient(clients.quiet(address))
    admin.create_topics([NewTopic("orders", 4, 1)])["orders"].result(clients.TIMEOUT)
    settings = {**clients.quiet(address), "group.id": "shop", "group.protocol": "consumer"}
    members: list[Consumer] = []
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            began = time.perf_counter()
            members.append(stack.enter_context(Consumer(settings)))
            members[-1].subscribe(["orders"])
            while not all(each.assignment() for each in members):
                if time.perf_counter() - began > clients.TIMEOUT:
                    raise TimeoutError("a member has got no partition")
                for each in members:
                    each.poll(0.005)
        return time.perf_counter() - began

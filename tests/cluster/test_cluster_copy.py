"""Exactly once: a topic is copied in transactions while brokers, coordinators and copiers get SIGKILL.

`COPY_RECORDS=100000 COPY_KILLS=20` runs the full-size test.
"""

import asyncio
import contextlib
import os
import random
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from kafkawire import messages
from kafkawire.apis import ApiKey
from kafkawire.coordinator_keys import partition_of
from tests.waiting import eventually

pytestmark = [
    pytest.mark.xdist_group("cluster"),
    pytest.mark.asyncio(loop_scope="session"),
]

RECORDS = int(os.environ.get("COPY_RECORDS", "12000"))
KILLS = int(os.environ.get("COPY_KILLS", "6"))
PARTITIONS = 3
COPIERS = ("one", "two")
SEED = 20_261_122
TRANSACTION_TIMEOUT = 10.0
"""The copiers' transaction timeout in seconds."""
TIMEOUT = 120.0
SCRIPT = Path(__file__).with_name("copying_process.py")


def log_line(*what: object) -> None:
    """Print a line for diagnosing failures."""
    print(f"{time.monotonic():.2f}", *what)


class Copying:
    """Runs the copiers, restarts them after early exits, and limits their progress."""

    def __init__(self, bootstrap: str, source: str, target: str) -> None:
        self._arguments = (bootstrap, source, target)
        self.copied = 0
        self.failures: list[str] = []
        self.allowed = 0
        self._processes: dict[str, asyncio.subprocess.Process] = {}
        self._waiting: set[str] = set()
        self._progress = asyncio.Event()
        self._tasks = [asyncio.create_task(self._keep(name)) for name in COPIERS]

    async def _keep(self, name: str) -> None:
        status = None
        while status != 0:
            status = await self._run(name)

    async def _run(self, name: str) -> int:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            str(SCRIPT),
            *self._arguments,
            name,
            str(RECORDS),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        self._processes[name] = process
        assert process.stdout is not None
        async for line in process.stdout:
            log_line(name, line.decode().strip())
            word, _, rest = line.decode().strip().partition(" ")
            if word == "ready":
                self._waiting.add(name)
                self._grant()
            elif word == "copied":
                self.copied += int(rest)
                self._progress.set()
            else:
                self.failures.append(rest)
        self._waiting.discard(name)
        return await process.wait()

    def _grant(self) -> None:
        if self.copied < self.allowed:
            for name in self._waiting:
                stdin = self._processes[name].stdin
                assert stdin is not None
                stdin.write(b"\n")
            self._waiting.clear()

    async def until(self, copied: int) -> None:
        """Run the copiers until the given number of records is copied."""
        self.allowed = copied
        self._grant()
        async with asyncio.timeout(TIMEOUT):
            while self.copied < min(copied, RECORDS):
                self._progress.clear()
                await self._progress.wait()

    def begin_another(self) -> None:
        """Let ready copiers begin one more transaction."""
        self.allowed = self.copied + 1
        self._grant()

    def kill(self, name: str) -> None:
        """Kill a copier with SIGKILL; a new process replaces it."""
        with contextlib.suppress(ProcessLookupError):
            self._processes[name].kill()

    async def finish(self) -> None:
        """Run the copiers to completion."""
        self.allowed = RECORDS + 1
        self._grant()
        async with asyncio.timeout(2 * TIMEOUT):
            await asyncio.gather(*self._tasks)

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
        for name in self._processes:
            self.kill(name)
        await asyncio.gather(*(process.wait() for process in self._processes.values()))


class StableOffsets:
    """Measures how long a last stable offset stalls while later records exist."""

    def __init__(self, cluster: Any, topic: str) -> None:
        self._cluster = cluster
        self._topic = topic
        self._since: dict[int, tuple[int, float]] = {}
        self.longest = 0.0
        self.samples = 0

    async def watch(self) -> None:
        """Watch until cancelled."""
        while True:
            for partition in range(PARTITIONS):
                stable = await self._latest(partition, 1)
                latest = await self._latest(partition, 0)
                now = time.monotonic()
                known, since = self._since.get(partition, (stable, now))
                if stable != known or stable == latest:
                    since = now
                self._since[partition] = (stable, since)
                self.longest = max(self.longest, now - since)
                self.samples += 1

    async def _latest(self, partition: int, isolation: int) -> int:
        request = messages.request_class(ApiKey.LIST_OFFSETS)
        part = request.ListOffsetsTopic.ListOffsetsPartition(
            partition_index=partition, current_leader_epoch=-1, timestamp=-1
        )
        topic = request.ListOffsetsTopic(name=self._topic, partitions=[part])
        asked = request(replica_id=-1, isolation_level=isolation, topics=[topic], timeout_ms=1000)

        async def answered() -> int | None:
            leader = await self._cluster.leader(self._topic, partition)
            response = await self._cluster.client.call(leader, ApiKey.LIST_OFFSETS, asked, 2.0)
            result = response.topics[0].partitions[0]
            return result.offset + 1 if result.error_code == 0 else None

        return int(await self._cluster.until(answered)) - 1


def fill(bootstrap: str, topic: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
    for number in range(RECORDS):
        producer.produce(topic, b"%d" % number, partition=number % PARTITIONS)
        if number % 1000 == 0:
            producer.poll(0)
    assert producer.flush(TIMEOUT) == 0


def committed_values(bootstrap: str, topic: str) -> list[list[int]]:
    """The values of each partition, in order, as a consumer of committed records sees them."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "judge",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
            "log_level": 0,
        }
    )
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])
    found: list[list[int]] = [[] for _ in range(PARTITIONS)]
    ended: set[int] = set()

    def read_on() -> set[int]:
        for message in consumer.consume(1000, 1.0):
            if message.error() is None:
                found[message.partition()].append(int(message.value()))
            else:
                ended.add(message.partition())
        return ended

    eventually(read_on, lambda ended: len(ended) == PARTITIONS)
    consumer.close()
    return found


async def victim(cluster: Any, source: str, target: str, rng: random.Random) -> int | str:
    """A copier, or the leader of a partition that the copiers need."""
    kind = rng.choice(["group", "transactions", "source", "target", "copier"])
    if kind == "copier":
        return rng.choice(COPIERS)
    topic, key = {
        "group": ("__consumer_offsets", f"{source}-copiers"),
        "transactions": ("__transaction_state", f"{source}-{rng.choice(COPIERS)}"),
        "source": (source, None),
        "target": (target, None),
    }[kind]
    partition = rng.randrange(PARTITIONS)
    if key is not None:
        partition = partition_of(key, len((await cluster.topic(topic)).partitions))
    return int(await cluster.leader(topic, partition))


@contextlib.asynccontextmanager
async def watched(stable: StableOffsets) -> AsyncIterator[None]:
    watching = asyncio.create_task(stable.watch())
    try:
        yield
    finally:
        watching.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await watching


async def test_a_copy_in_transactions_survives_kills_exactly_once(cluster: Any) -> None:
    rng = random.Random(SEED)
    source = await cluster.create_topic(PARTITIONS)
    target = await cluster.create_topic(PARTITIONS)
    await asyncio.to_thread(fill, cluster.bootstrap, source)
    copying = Copying(cluster.bootstrap, source, target)
    stable = StableOffsets(cluster, target)
    killed: list[int | str] = []
    try:
        async with watched(stable):
            for number in range(KILLS):
                await copying.until((number + 1) * RECORDS // (KILLS + 2))
                hurt = await victim(cluster, source, target, rng)
                copying.begin_another()
                killed.append(hurt)
                log_line("kill", hurt)
                if isinstance(hurt, str):
                    copying.kill(hurt)
                else:
                    await cluster.faults.kill(hurt)
                    await cluster.faults.restart(hurt)
                    log_line("restarted", hurt)
            await copying.finish()
    finally:
        await copying.close()
    values = await asyncio.to_thread(committed_values, cluster.bootstrap, target)
    for partition, copied in enumerate(values):
        assert copied == list(range(partition, RECORDS, PARTITIONS)), (killed, copying.failures)
    assert len(killed) == KILLS
    assert stable.samples > KILLS
    assert stable.longest < TRANSACTION_TIMEOUT + 5, (killed, copying.failures)
    print(f"killed {killed}; the last stable offset stood for {stable.longest:.2f} s at most")
    print("copiers that gave up:", *copying.failures, sep="\n  ")

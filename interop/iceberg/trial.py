"""Writes transactions into topics with tables, while writers, brokers, the controller and the store fail."""

import asyncio
import contextlib
import json
import os
import re
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from confluent_kafka import KafkaException, Producer

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.iceberg.tables import find_table, flush_table
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.launch.local_cluster import LocalCluster
from kraft.system import posix

EVENTS: Final = "shop.events"
LATEST: Final = "latest"
"""A compacted topic, whose table has upserts."""
PATIENCE: Final = 120.0
_KEYS: Final = 37
_PER_TRANSACTION: Final = 20
_TABLE: Final = {"iceberg.enable": "true", "iceberg.commit.interval.ms": "300"}


class Outcome(NamedTuple):
    """The catalog's URL, and the sorted column `n` that each table must have."""

    url: str
    expected: dict[str, list[int]]


def cluster_settings(bucket: Path) -> dict[str, str]:
    """The settings of the trial's three brokers."""
    return {
        "object.storage.url": bucket.as_uri(),
        "http.api.enable": "true",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
    }


class _Load:
    """Aborts every third transaction. Each fifth record of LATEST is a tombstone."""

    def __init__(self, bootstrap: str) -> None:
        self.events: list[int] = []
        self.latest: dict[bytes, int | None] = {}
        self.stopping = threading.Event()
        # With the default timeout, a paused coordinator can end this producer; see docs/clients.md.
        settings = {"transactional.id": "load", "socket.timeout.ms": 5000, "log_level": 0}
        self._producer = Producer({"bootstrap.servers": bootstrap, **settings})

    def run(self) -> None:
        self._producer.init_transactions(PATIENCE)
        first = 0
        while not self.stopping.wait(0.05):
            numbers = range(first, first + _PER_TRANSACTION)
            first = first + _PER_TRANSACTION
            changes = [(b"%d" % (number % _KEYS), number if number % 5 else None) for number in numbers]
            self._producer.begin_transaction()
            for number, (key, latest) in zip(numbers, changes, strict=True):
                self._producer.produce(EVENTS, json.dumps({"n": number}), key)
                self._producer.produce(LATEST, None if latest is None else json.dumps({"n": latest}), key)
            self._producer.flush(PATIENCE)
            if self._end(commits=first // _PER_TRANSACTION % 3 > 0):
                self.events += numbers
                self.latest.update(changes)

    def _end(self, *, commits: bool) -> bool:
        while True:
            try:
                (self._producer.commit_transaction if commits else self._producer.abort_transaction)(PATIENCE)
                return commits
            except KafkaException as failure:
                if failure.args[0].txn_requires_abort():
                    commits = False
                elif not failure.args[0].retriable():
                    raise


class Faults:
    """Each fault takes the id of the broker that writes the table of `topic`."""

    def __init__(self, cluster: LocalCluster, target: Target, bucket: Path, topic: str) -> None:
        self._topic = topic
        self._cluster = cluster
        self._target = target
        self._bucket = bucket

    async def _until(self, holds: Callable[[int, int, str | None], bool]) -> tuple[int, int]:
        """Wait for a state of the table: its writer, its offsets and its problem."""
        async with asyncio.timeout(PATIENCE):
            while True:
                with contextlib.suppress(OperationError):
                    table = await find_table(self._target, self._topic)
                    if (
                        table
                        and table.writer is not None
                        and holds(table.writer, sum(table.offsets), table.problem)
                    ):
                        return table.writer, sum(table.offsets)
                await asyncio.sleep(0.1)

    async def await_commit(self) -> int:
        """Wait until the table has further records, and return its writer's broker."""
        _, before = await self._until(lambda *_: True)
        return (await self._until(lambda _, offsets, problem: offsets > before and not problem))[0]

    async def kill_writer(self, broker_id: int) -> None:
        log = self._cluster.processes[broker_id].log_path.read_text()
        os.kill(int(re.findall(r"iceberg\.writer_started\D+(\d+)", log)[-1]), posix.signal.SIGKILL)

    async def kill_broker(self, broker_id: int) -> None:
        await self._cluster.processes[broker_id].kill()
        await self.await_commit()
        await self._cluster.processes[broker_id].start(PATIENCE)

    async def pause_broker(self, broker_id: int) -> None:
        """The broker's writer stays awake, and comes back with a stale commit."""
        self._cluster.processes[broker_id].pause()
        await self._until(lambda writer, *_: writer != broker_id)
        await self.await_commit()
        self._cluster.processes[broker_id].resume()

    async def kill_controller(self, _: int) -> None:
        controller = self._cluster.processes[self._cluster.plan.nodes[0].node_id]
        await controller.kill()
        await controller.start(PATIENCE)

    async def take_store_away(self, _: int) -> None:
        away = self._bucket.rename(self._bucket.with_name("away"))
        await self._until(lambda _writer, _offsets, problem: problem is not None)
        away.rename(self._bucket)


@contextlib.asynccontextmanager
async def tables_after_faults(cluster: LocalCluster, bucket: Path) -> AsyncIterator[Outcome]:
    """Run the trial on a cluster with `cluster_settings`, which has not started yet."""
    async with cluster:
        await cluster.start(PATIENCE)
        async with Target(cluster.plan.bootstrap, timeout=10) as target:
            for name, configs in ((EVENTS, _TABLE), (LATEST, _TABLE | {"cleanup.policy": "compact"})):
                await create_topic(target, name, partitions=3, replication_factor=3, configs=configs)
            load = _Load(cluster.plan.bootstrap)
            faults = Faults(cluster, target, bucket, EVENTS)
            loading = asyncio.create_task(asyncio.to_thread(load.run))
            try:
                steps: tuple[Callable[[int], Awaitable[None]], ...] = (
                    faults.kill_writer,
                    faults.kill_broker,
                    faults.take_store_away,
                    faults.kill_controller,
                    faults.pause_broker,
                )
                for fault in steps:
                    await fault(await faults.await_commit())
                await faults.await_commit()
            finally:
                load.stopping.set()
                await loading
        async with Target(cluster.plan.bootstrap, timeout=PATIENCE) as target:
            await _await_markers(target)
            for name in (EVENTS, LATEST):
                await flush_table(target, name, PATIENCE, lambda _: None)
        latest = sorted(number for number in load.latest.values() if number is not None)
        url = f"http://127.0.0.1:{cluster.plan.nodes[-1].node_port}/iceberg"
        yield Outcome(url, {EVENTS: load.events, LATEST: latest})


async def _await_markers(target: Target) -> None:
    """A commit returns before its markers are written. The producer's successor waits for them."""
    successor = Producer({"bootstrap.servers": target.address, "transactional.id": "load", "log_level": 0})
    await asyncio.to_thread(partial(successor.init_transactions, PATIENCE))

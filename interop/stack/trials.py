"""Feeds numbers through a program, kills the leader of its output meanwhile, and counts the output."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from interop import apache_kafka
from interop.jvm import SHORT_LIVED
from interop.stack.programs import connect_worker, counting_streams, flink_relay, mirror_maker
from interop.targets import SETTINGS, Target
from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.records.producing import RecordDraft, produce_records
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.requests import repeat_until, retry_while_unavailable
from kraft.admin.operations.target import Target as Client
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.lookup import require_topic, wait_for_topic
from kraft.launch.children import StartError
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from kraft.sdk.queues.task_topics import create_task_topic
from metadata.configs.docs import mirror_maker_exclusions

RECORDS = 6000
_STEP = 100
_STEP_SECONDS = 0.1
_PATIENCE = 120.0
_TOPIC = "numbers"
"""The topic that each program writes."""
_GROUP = "readers"
_MIRRORING = {
    # Connect turns idempotence off, so a retry after the kill could repeat records.
    "new.producer.enable.idempotence": "true",
    "offset.lag.max": "0",
    "sync.group.offsets.enabled": "true",
    "sync.group.offsets.interval.seconds": "1",
    "emit.checkpoints.interval.seconds": "1",
    "refresh.groups.interval.seconds": "1",
}


@dataclass(frozen=True, slots=True)
class Tally:
    """The fed numbers that have arrived, and the number of all further records."""

    arrived: int
    surplus: int

    @property
    def is_exact(self) -> bool:
        """Whether each number has arrived once."""
        return (self.arrived, self.surplus) == (RECORDS, 0)


@dataclass(frozen=True, slots=True)
class _Pipe:
    """The input and the output of a running program."""

    feed: Callable[[range], Awaitable[None]]
    read: Callable[[], Awaitable[list[bytes]]]
    check: Callable[[], Awaitable[None]] | None = None
    """Runs after all numbers have arrived. Raises StartError."""


async def _produce(client: Client, topic: str, numbers: range) -> None:
    await produce_records(client, topic, [RecordDraft(b"%d" % each, b"%d" % each) for each in numbers])


async def _committed(client: Client) -> list[bytes]:
    scan = await retry_while_unavailable(client, lambda: TopicScan.prepare(client, RecordQuery(_TOPIC)))
    return [record.value or b"" async for matches in scan.matches() for _, record in matches]


@contextlib.asynccontextmanager
async def _connect(jars: Path, directory: Path, cluster: Target, client: Client) -> AsyncIterator[_Pipe]:
    lines = directory / "input.txt"
    copy = directory / "output.txt"
    lines.touch()
    copy.touch()

    def append(numbers: range) -> None:
        with lines.open("a") as file:
            file.writelines(f"{each}\n" for each in numbers)

    connectors = {
        "source": {
            "connector.class": "FileStreamSource",
            "exactly.once.support": "required",
            "file": str(lines),
            "topic": _TOPIC,
        },
        "sink": {"connector.class": "FileStreamSink", "file": str(copy), "topics": _TOPIC},
    }
    await create_topic(client, _TOPIC, partitions=1, replication_factor=3)
    async with connect_worker(jars, directory, cluster, connectors):
        yield _Pipe(
            lambda numbers: asyncio.to_thread(append, numbers),
            partial(asyncio.to_thread, lambda: copy.read_bytes().split()),
        )


@contextlib.asynccontextmanager
async def _between_topics(
    run: Callable[[Path, Path, Target, str, str], contextlib.AbstractAsyncContextManager[object]],
    jars: Path,
    directory: Path,
    cluster: Target,
    client: Client,
) -> AsyncIterator[_Pipe]:
    """A program that reads one topic of the cluster, and writes another."""
    for topic in ("input", _TOPIC):
        await create_topic(client, topic, partitions=3, replication_factor=3)
    async with run(jars, directory, cluster, "input", _TOPIC):
        yield _Pipe(partial(_produce, client, "input"), partial(_committed, client))


@contextlib.asynccontextmanager
async def _mirror_maker(
    jars: Path, directory: Path, cluster: Target, client: Client, *, is_to_kafka: bool
) -> AsyncIterator[_Pipe]:
    async with (
        apache_kafka.running(apache_kafka.CACHE, directory / "kafka", SHORT_LIVED) as kafka,
        Client(kafka.bootstrap, timeout=_PATIENCE) as of_kafka,
    ):
        clusters = (cluster, kafka) if is_to_kafka else (kafka, cluster)
        source, copy = (client, of_kafka) if is_to_kafka else (of_kafka, client)
        replicas = clusters[0].replication_factor
        topics = [_TOPIC]
        await create_topic(source, _TOPIC, partitions=3, replication_factor=replicas)
        settings = dict(_MIRRORING)
        if (
            is_to_kafka
        ):  # one topic with a setting that nobody has chosen, and one that needs the manual's line
            await create_task_topic(source.client.runtime, "celery", partitions=3, replicas=replicas)
            own = {"backup.enable": "false"}
            await create_topic(source, "unsaved", partitions=3, replication_factor=replicas, configs=own)
            settings["config.properties.exclude"] = mirror_maker_exclusions()
            topics += "celery", "unsaved"
        async with mirror_maker(jars, directory, *clusters, settings):
            for topic in topics:
                await wait_for_topic(copy, topic, bool)
                if len((await require_topic(copy, topic)).partitions) != 3:
                    raise StartError(f"MirrorMaker could not create {topic}")
            yield _Pipe(
                partial(_produce, source, _TOPIC),
                partial(_committed, copy),
                partial(_move_group, source, copy),
            )


async def _move_group(source: Client, copy: Client) -> None:
    """Let a group read the source to its end, and wait until its offsets have arrived. Raises StartError."""

    async def copied() -> int:
        group = await find_group(copy, _GROUP)
        return 0 if group is None else sum(each.committed or 0 for each in group.offsets)

    async for _ in source.client.topic(_TOPIC).read(group=_GROUP, until_end=True):
        pass
    if (passed := await repeat_until(copied, lambda count: count == RECORDS, _PATIENCE)) != RECORDS:
        raise StartError(f"the copy of the group has passed {passed:,} of {RECORDS:,} records")


PROGRAMS: dict[str, Callable[[Path, Path, Target, Client], contextlib.AbstractAsyncContextManager[_Pipe]]] = {
    "connect": _connect,
    "streams": partial(_between_topics, counting_streams),
    "mirror_maker": partial(_mirror_maker, is_to_kafka=False),
    "mirror_maker_back": partial(_mirror_maker, is_to_kafka=True),
    "flink": partial(_between_topics, flink_relay),
}


async def run_trial(name: str, jars: Path, directory: Path) -> Tally:
    """Run one of PROGRAMS on three new brokers. Raises StartError, Unavailable or OperationError."""
    plan = plan_cluster(1, 3, directory / "cluster")
    async with LocalCluster(plan, {**SETTINGS, "min.insync.replicas": "2"}) as nodes:
        await nodes.start(_PATIENCE)
        async with (
            Client(plan.bootstrap, timeout=_PATIENCE) as client,
            PROGRAMS[name](jars, directory, Target("kraft-node", plan.bootstrap, 3), client) as pipe,
        ):
            await pipe.feed(range(_STEP))
            if (first := await _tally(pipe, _STEP)).arrived < _STEP:
                return first
            for start in range(_STEP, RECORDS, _STEP):
                await pipe.feed(range(start, start + _STEP))
                if start == RECORDS // 2:
                    await nodes.processes[(await require_topic(client, _TOPIC)).partitions[0].leader].kill()
                await asyncio.sleep(_STEP_SECONDS)
            tally = await _tally(pipe, RECORDS)
            if tally.is_exact and pipe.check is not None:
                await pipe.check()
            return tally


async def _tally(pipe: _Pipe, count: int) -> Tally:
    """Wait for the numbers below `count`."""
    wanted = {b"%d" % each for each in range(count)}
    found = await repeat_until(pipe.read, wanted.issubset, _PATIENCE)
    arrived = len(wanted.intersection(found))
    return Tally(arrived, len(found) - arrived)

"""The demo: streams real input through a real cluster while its key processes are killed.

Three controllers and three brokers run as six processes. Every input line goes to a topic with three
replicas, at least two in sync. When half is acknowledged, the leader of partition 0 gets SIGKILL; later the
active controller does. Both are restarted. Finally all records are read back and compared.
"""

import asyncio
import contextlib
import gc
import itertools
import math
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console
from rich.live import Live

from chaos.demo.faults import DemoFaults, Fault
from chaos.demo.view import DemoProgress, ProducerWait, live_view, progress_line, report_lines
from chaos.demo.workload import Line
from chaos.judge.anomalies import Judgement
from chaos.judge.history import encode_value, record_of
from chaos.judge.producer_history import ProducerHistory
from chaos.waits import WaitMeter
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import Backoff, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import EARLIEST, LATEST, Consumer, TopicPartition
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import Acknowledged, ProducerOptions
from kraft.client.producing.partitioning import partition_for_key
from kraft.launch.local_cluster import LocalCluster, plan_cluster

TOPIC = "lines"
PRODUCER = "demo"
LEADER_DIES_AT = 0.5
CONTROLLER_DIES_AT = 0.75
LEADER_DEAD_AT = 0.6
CONTROLLER_DEAD_AT = 0.85
"""Input beyond these fractions is held back until the leader, then the controller, is dead.

That input must still be acknowledged.
"""
READ_TIMEOUT = 60.0


@dataclass(frozen=True, slots=True)
class DemoOptions:
    """Size of the demo."""

    controllers: int = 3
    brokers: int = 3
    partitions: int = 6
    replication_factor: int = 3
    min_insync_replicas: int = 2


@dataclass(slots=True)
class DemoRun:
    """Observations of one demo run."""

    history: ProducerHistory
    progress: DemoProgress
    started: float
    meter: WaitMeter = field(default_factory=WaitMeter)
    faults: list[tuple[str, Fault, Sequence[int]]] = field(default_factory=list)
    half: asyncio.Event = field(default_factory=asyncio.Event)
    late: asyncio.Event = field(default_factory=asyncio.Event)
    leader_dead: asyncio.Event = field(default_factory=asyncio.Event)
    controller_dead: asyncio.Event = field(default_factory=asyncio.Event)

    def on_acknowledged(self, acknowledged: Acknowledged) -> None:
        """Record a batch's acknowledgement and wake tasks that wait for a progress threshold."""
        self.history.acknowledged(acknowledged.partition, acknowledged.count, acknowledged.base_offset)
        self.meter.acknowledged(acknowledged.partition, acknowledged.count, time.monotonic())
        self.progress.acknowledged += acknowledged.count
        share = self.progress.acknowledged / self.progress.total
        if share >= LEADER_DIES_AT:
            self.half.set()
        if share >= CONTROLLER_DIES_AT:
            self.late.set()

    def show_event(self, event: str) -> None:
        """Add a line to the display."""
        self.progress.events.append(f"{time.monotonic() - self.started:6.1f} s  {event}")

    def waits(self) -> list[ProducerWait]:
        """The producer's wait after each fault, in the affected partitions and up to the next fault."""
        ends = [fault.at for _, fault, _ in self.faults[1:]] + [math.inf]
        return [
            ProducerWait(what, 1000 * self.meter.longest(hit, fault.at, end))
            for (what, fault, hit), end in zip(self.faults, ends, strict=True)
        ]


async def run_demo(
    lines: list[Line], directory: Path, console: Console, options: DemoOptions | None = None
) -> int:
    """Run the demo. Returns the exit status: 0 if the guarantees held."""
    options = options or DemoOptions()
    gc.freeze()  # spare the collector from rescanning the long-lived input
    started = time.monotonic()
    run = DemoRun(ProducerHistory(PRODUCER, TOPIC, time.monotonic), DemoProgress(len(lines)), started)
    plan = plan_cluster(options.controllers, options.brokers, directory)
    async with (
        LocalCluster(plan) as nodes,
        ClusterClient(plan.bootstrap) as watcher,
        _watched(run, watcher, console),
    ):
        await nodes.start()
        run.show_event(f"{len(plan.nodes)} processes are ready; bootstrap {plan.bootstrap}")
        await Admin(watcher, timeout=30).create_topic(
            TOPIC,
            partitions=options.partitions,
            replication_factor=options.replication_factor,
            configs={"min.insync.replicas": str(options.min_insync_replicas)},
        )
        await watcher.partition_count(TOPIC)
        faults = DemoFaults(nodes, lambda fault: run.show_event(f"node {fault.node_id} {fault.what}"))
        try:
            async with ClusterClient(plan.bootstrap) as client, asyncio.TaskGroup() as group:
                group.create_task(_inject_faults(run, faults, watcher))
                group.create_task(_stream(run, client, lines, options.partitions))
        except BaseExceptionGroup as failures:
            raise failures.exceptions[0] from None
        run.show_event("everything is acknowledged; reading it back")
        async with ClusterClient(plan.bootstrap) as client:
            await _read_back(run, client, options.partitions)
        await nodes.stop()
    judgement = run.history.judgement()
    for line in report_lines(judgement, run.waits(), time.monotonic() - started):
        console.print(line, highlight=False)
    return exit_status(judgement)


def exit_status(judgement: Judgement) -> int:
    """0 if nothing is wrong and everything was acknowledged, else 1."""
    totals = judgement.totals
    return 0 if judgement.held and totals.acknowledged == totals.sent == totals.read else 1


async def _stream(run: DemoRun, client: ClusterClient, lines: list[Line], partitions: int) -> None:
    options = ProducerOptions(buffer_size=4 * 1024 * 1024)
    partition_of: dict[bytes, int] = {}
    gates = {
        int(len(lines) * LEADER_DEAD_AT): run.leader_dead,
        int(len(lines) * CONTROLLER_DEAD_AT): run.controller_dead,
    }
    async with IdempotentProducer(client, options, on_acknowledged=run.on_acknowledged) as producer:
        for number, line in enumerate(lines):
            if number in gates:
                await gates[number].wait()
            partition = partition_of.get(line.key)
            if partition is None:
                partition = partition_for_key(line.key, partitions)
                partition_of[line.key] = partition
            value = encode_value(run.history.sent(partition), PRODUCER, line.key, line.text)
            run.meter.sent(partition, time.monotonic())
            await producer.send(TOPIC, value, key=line.key, partition=partition)
            run.progress.sent += 1


async def _inject_faults(run: DemoRun, faults: DemoFaults, watcher: ClusterClient) -> None:
    """Kill the leader of partition 0 halfway through, later the active controller; restart both."""
    await run.half.wait()
    await watcher.refresh([TOPIC])
    leader = await watcher.leader(TOPIC, 0)
    led = [
        partition.index
        for partition in watcher.topics[TOPIC].partitions
        if partition.leader == leader.node_id
    ]
    fault = await faults.kill(leader.node_id)
    run.faults.append((f"leader {leader.node_id} killed", fault, led))
    run.leader_dead.set()
    successor = await _until_led_by_another(watcher, leader.node_id)
    run.show_event(f"node {successor} leads partition 0 after {1000 * (time.monotonic() - fault.at):.0f} ms")
    await faults.restart(leader.node_id)
    await run.late.wait()
    admin = Admin(watcher)
    controller = (await admin.quorum()).leader_id
    fault = await faults.kill(controller)
    everything = [partition.index for partition in watcher.topics[TOPIC].partitions]
    run.faults.append((f"active controller {controller} killed", fault, everything))
    run.controller_dead.set()
    successor = await _until_another_is_active(admin, controller)
    run.show_event(f"controller {successor} is active after {1000 * (time.monotonic() - fault.at):.0f} ms")
    await faults.restart(controller)


async def _until_led_by_another(watcher: ClusterClient, node_id: int) -> int:
    backoff = Backoff()
    while True:
        with contextlib.suppress(*CONNECTION_FAILURES):
            await watcher.refresh([TOPIC])
        leader = watcher.known_leader(TOPIC, 0)
        if leader is not None and leader.node_id != node_id:
            return leader.node_id
        await backoff.pause()


async def _until_another_is_active(admin: Admin, node_id: int) -> int:
    backoff = Backoff()
    while (quorum := await admin.quorum()).leader_id in (node_id, -1):
        await backoff.pause()
    return quorum.leader_id


async def _read_back(run: DemoRun, client: ClusterClient, partitions: int) -> None:
    """Read every partition from its start to its current end."""
    names = [TopicPartition(TOPIC, index) for index in range(partitions)]
    async with Consumer(client) as consumer, asyncio.timeout(READ_TIMEOUT):
        consumer.assign(await consumer.offsets(names, EARLIEST))
        ends = await consumer.offsets(names, LATEST)
        while any(consumer.positions[name] < end for name, end in ends.items()):
            for fetched in await consumer.poll():
                index = fetched.partition.partition
                run.history.polled(
                    index,
                    [record.offset for record in fetched.records],
                    [record_of(record.value, record.key or b"") for record in fetched.records],
                )
                run.progress.read += len(fetched.records)
    for name, end in ends.items():
        run.history.read_back(name.partition, end)


@contextlib.asynccontextmanager
async def _watched(run: DemoRun, watcher: ClusterClient, console: Console) -> AsyncIterator[None]:
    """Show progress while the body runs: a live picture on a terminal, a line a second elsewhere."""
    watching = asyncio.create_task(_watch(run, watcher))
    showing = asyncio.create_task(_show(run, console))
    try:
        yield
    finally:
        for task in (watching, showing):
            task.cancel()
        await asyncio.gather(watching, showing, return_exceptions=True)


async def _show(run: DemoRun, console: Console) -> None:
    progress = run.progress
    shown = 0
    before = 0
    with (
        Live(console=console, auto_refresh=False) if console.is_terminal else contextlib.nullcontext() as live
    ):
        for tick in itertools.count():
            await asyncio.sleep(0.25)
            done = progress.read or progress.acknowledged
            progress.elapsed = time.monotonic() - run.started
            progress.rate = max(0, done - before) / 0.25
            before = done
            if live is not None:
                live.update(live_view(progress), refresh=True)
                continue
            for event in progress.events[shown:]:
                console.print(event, highlight=False)
            shown = len(progress.events)
            if tick % 4 == 3:
                console.print(progress_line(progress), highlight=False)


async def _watch(run: DemoRun, watcher: ClusterClient) -> None:
    """Poll leaders and high watermarks a few times a second, tolerating failed requests."""
    async with Consumer(watcher) as consumer:
        while True:
            await asyncio.sleep(0.25)
            topic = watcher.topics.get(TOPIC)
            if topic is None:
                continue
            with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                await watcher.refresh([TOPIC])
                run.progress.partitions = watcher.topics[TOPIC].partitions
                names = [TopicPartition(TOPIC, partition.index) for partition in run.progress.partitions]
                async with asyncio.timeout(0.5):
                    ends = await consumer.offsets(names, LATEST)
                run.progress.high_watermarks = {name.partition: end for name, end in ends.items()}

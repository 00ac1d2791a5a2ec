"""A run: a cluster of real processes, clients at work, and faults; in the end everything is read back."""

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from msgspec.structs import replace
from rich.console import Console
from rich.live import Live

from chaos.demo.faults import DemoFaults, Fault
from chaos.harness.clients.crew import Crew, CrewError
from chaos.harness.clients.observations import Observations
from chaos.harness.clients.tasks import ClientRole
from chaos.harness.clients.workloads import Cast, cast, read_back_task
from chaos.harness.nemeses.behind import SNAPSHOT_BYTES, ControllerBehind
from chaos.harness.nemeses.clocks import ClockSkew
from chaos.harness.nemeses.directories import FailedDirectory
from chaos.harness.nemeses.disks import NoSpace
from chaos.harness.nemeses.neighbours import SMALL_BUDGET, OverQuota, SlowUploads
from chaos.harness.nemeses.power import PowerLoss
from chaos.harness.nemeses.stalls import StalledDirectory, second_disks
from chaos.harness.options import HarnessOptions, Workload
from chaos.harness.picture import Scene, describe, failovers, picture, status_line
from chaos.harness.power.disks import Disks
from chaos.harness.replicas import differing
from chaos.harness.schedule import BOUND, NotRecoveredError, Schedule
from chaos.harness.skewed_node import set_offset
from chaos.harness.small_disks import SmallDisks
from chaos.harness.stage import NodeEndedError, Stage, clock_file
from chaos.harness.stores.bucket import RunBucket, run_bucket
from chaos.harness.watcher import RunWatcher
from chaos.launch import module_command
from chaos.queues.queue import HARNESS_QUEUE, SHORT_LOCKS, prepare_queue
from kafkawire.errors import KafkaError
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import CONNECTION_FAILURES
from kraft.launch.children import StartError, spawn_program
from kraft.launch.local_cluster import ClusterPlan, LocalCluster, NodePlan, kraft_program, plan_cluster
from kraft.testing.network.links import Network, behind_proxies
from kraft.testing.observer import Observer

SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "6",
    "transaction.state.log.num.partitions": "6",
}
"""Use fewer partitions for internal topics, so that most of them hold data."""

QUEUE_SETTINGS = {**SHORT_LOCKS, "share.coordinator.state.topic.num.partitions": "6"}

SEGMENT_BYTES = 1024 * 1024
"""Segment size of the workload topics, small enough for segments to roll during a run."""

GRACE = 120.0
"""Seconds that producers have, after the last fault, to send what is left."""

POLL_INTERVAL = 0.25
POLLS_PER_LINE = 20

FAILURES = (CrewError, NodeEndedError, NotRecoveredError, StartError, KafkaError, *CONNECTION_FAILURES)


@dataclass(slots=True)
class Run:
    """One run and its result. `failure` is a one-line reason if the run did not complete."""

    options: HarnessOptions
    directory: Path
    console: Console
    scene: Scene | None = None
    journals: list[Path] = field(default_factory=list)
    tracebacks: list[str] = field(default_factory=list)
    failure: str | None = None
    started: datetime = field(default_factory=lambda: datetime.now(UTC))
    ended: float = 0.0
    replaced: int = 0
    differing: Sequence[str] = ()
    needless_failovers: Sequence[str] = ()
    starved: Sequence[str] = ()

    async def execute(self) -> None:
        """Execute the run without judging it. Never leaves a process behind."""
        try:
            plan = behind_proxies(
                plan_cluster(self.options.controllers, self.options.brokers, self.directory / "nodes")
            )
        except OSError as error:
            self.failure = f"no free ports: {error.strerror or error}"
            return
        try:
            has_second_disks = not {FailedDirectory.name, StalledDirectory.name}.isdisjoint(
                self.options.nemeses
            )
            await self._on(replace(plan, has_second_disks=has_second_disks))
        except FAILURES as error:
            self.failure = str(error) or type(error).__name__
        except asyncio.CancelledError:
            self.failure = "interrupted"

    async def _on(self, plan: ClusterPlan) -> None:
        (self.directory / "clients").mkdir(parents=True)
        observations = Observations()
        async with (
            self._disks(plan) as disks,
            run_bucket(self.options.store, self.directory / "store", self.options.brokers) as bucket,
            self._cluster(plan, bucket) as nodes,
            Network(plan, self.directory / "proxy.log") as network,
            _own_client(nodes) as client,
            _own_client(nodes) as eye,
            Crew(
                self.directory / "clients", observations, nodes.security.clients if nodes.security else None
            ) as crew,
        ):
            people = cast(self.options, plan.bootstrap, self.directory / "clients")
            stage = Stage(
                nodes, network, Observer(client, BOUND), DemoFaults(nodes, _ignore_fault, BOUND),
                list(people.topics), list(people.groups), disks, bucket, crew,
            )  # fmt: skip
            schedule = Schedule(stage, self.options.nemeses, self.options.seed, self.options.every)
            scene = Scene(time.monotonic(), people.records, observations, RunWatcher(eye), schedule)
            self.scene = scene
            try:
                async with self._shown(scene, crew):
                    await self._act(scene, crew, people, client)
            finally:
                self.ended = time.monotonic()
                self.journals = crew.journals
                self.replaced = crew.replaced
                self.needless_failovers = stage.needless_failovers
                self.starved = stage.starved
                self.tracebacks = _tracebacks(nodes)

    async def _act(self, scene: Scene, crew: Crew, people: Cast, client: ClusterClient) -> None:
        stage = scene.schedule.stage
        await stage.nodes.start(BOUND)
        if stage.nodes.security is not None:
            await stage.nodes.security.grant(people.copier_acls, stage.brokers, BOUND)
        if Workload.QUEUE in self.options.workloads:
            await prepare_queue(client, HARNESS_QUEUE, self.options.replication_factor)
        for topic, partitions in people.topics:
            await stage.observer.admin.create_topic(
                topic,
                partitions=partitions,
                replication_factor=self.options.replication_factor,
                configs={
                    "min.insync.replicas": str(self.options.min_insync_replicas),
                    "segment.bytes": str(SEGMENT_BYTES),
                    **people.configs.get(topic, {}),
                },
            )
        await stage.until_recovered()
        if stage.bucket is not None:
            await stage.back_up()
        await crew.start(people.tasks)
        scene.phase = "hurting"
        wanted = self.options.failovers or math.inf
        await scene.schedule.run(time.monotonic() + self.options.duration, lambda: failovers(scene) >= wanted)
        scene.phase = "finishing"
        stage.check_that_all_run()
        await stage.heal()
        await stage.until_recovered()
        if self.options.failovers is None:  # otherwise the producers have more records than time
            await crew.done(ClientRole.PRODUCE, timeout=GRACE)
        await crew.finish(ClientRole.PRODUCE)
        await crew.finish(ClientRole.GROUP, ClientRole.COPY, ClientRole.READ, ClientRole.WORK)
        scene.phase = "reading back"
        await crew.start([read_back_task(people, stage.nodes.plan.bootstrap, self.directory / "clients")])
        await crew.done(ClientRole.READ_BACK, timeout=BOUND + self.options.records / 5000)
        if crew.running(ClientRole.READ_BACK):
            raise CrewError("reading everything back took too long")
        scene.phase = "judging"
        stage.check_that_all_run()
        await stage.nodes.stop()
        self.differing = await asyncio.to_thread(differing, stage.nodes.plan, people.topics)

    def _cluster(self, plan: ClusterPlan, bucket: RunBucket | None) -> LocalCluster:
        spawn = spawn_program if bucket is None else bucket.spawn
        secure = self.options.secure
        return LocalCluster(plan, self._settings(), self._program(plan), spawn=spawn, secure=secure)

    def _program(self, plan: ClusterPlan) -> Callable[[NodePlan], Sequence[str]]:
        """The nodes' command line, with adjustable clocks if the run skews clocks."""
        if ClockSkew.name not in self.options.nemeses:
            return kraft_program

        def skewed(node: NodePlan) -> Sequence[str]:
            path = clock_file(plan.directory, node)
            return module_command("chaos.harness.skewed_node", str(path))

        plan.directory.mkdir(parents=True, exist_ok=True)
        for node in plan.nodes:
            set_offset(clock_file(plan.directory, node), 0.0)
        return skewed

    @contextlib.asynccontextmanager
    async def _disks(self, plan: ClusterPlan) -> AsyncIterator[Disks | SmallDisks | None]:
        """Provide disks that lose unsynced data, fill up or freeze, if a nemesis needs such disks."""
        if PowerLoss.name in self.options.nemeses:
            async with Disks(plan, self.directory / "volume") as disks:
                yield disks
        elif NoSpace.name in self.options.nemeses:
            with (small := SmallDisks(plan)).mounted():
                yield small
        elif StalledDirectory.name in self.options.nemeses:
            with second_disks(plan):
                yield None
        else:
            yield None

    def _settings(self) -> dict[str, str]:
        factor = str(self.options.replication_factor)
        in_sync = str(self.options.min_insync_replicas)
        flushed = {"log.flush.interval.messages": "1"} if PowerLoss.name in self.options.nemeses else {}
        between = {"metadata.log.max.record.bytes.between.snapshots": str(SNAPSHOT_BYTES)}
        return {
            **SETTINGS,
            **flushed,  # only synced records survive a cluster-wide power loss
            **(between if ControllerBehind.name in self.options.nemeses else {}),
            **(SMALL_BUDGET if {OverQuota.name, SlowUploads.name} & set(self.options.nemeses) else {}),
            **(QUEUE_SETTINGS if Workload.QUEUE in self.options.workloads else {}),
            "offsets.topic.replication.factor": factor,
            "transaction.state.log.replication.factor": factor,
            "transaction.state.log.min.isr": in_sync,
            "min.insync.replicas": in_sync,
        }

    @contextlib.asynccontextmanager
    async def _shown(self, scene: Scene, crew: Crew) -> AsyncIterator[None]:
        """Monitor and display the run inside the block. A client failure ends the block."""
        body = asyncio.current_task()
        watching = asyncio.create_task(scene.watcher.watch())
        showing = asyncio.create_task(self._show(scene, crew))
        failed: list[BaseException] = []

        def ended(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and task.exception() is not None and body is not None:
                failed.append(task.exception() or CrewError("a client failed"))
                body.cancel()

        showing.add_done_callback(ended)
        watching.add_done_callback(ended)
        try:
            yield
        except asyncio.CancelledError:
            if failed:
                raise failed[0] from None
            raise
        finally:
            for task in (watching, showing):
                task.cancel()
            await asyncio.gather(watching, showing, return_exceptions=True)

    async def _show(self, scene: Scene, crew: Crew) -> None:
        console = self.console
        printed = 0
        polls = 0
        live = Live(console=console, auto_refresh=False) if console.is_terminal else None
        with live or contextlib.nullcontext():
            while True:
                await asyncio.sleep(POLL_INTERVAL)
                crew.read_journals()
                if live is not None:
                    live.update(picture(scene, time.monotonic()), refresh=True)
                    continue
                faults = scene.schedule.faults
                while printed < len(faults) and faults[printed].recovered is not None:
                    console.print(describe(faults[printed], scene.began), highlight=False, soft_wrap=True)
                    printed += 1
                polls += 1
                if polls % POLLS_PER_LINE == 0:
                    console.print(status_line(scene, time.monotonic()), highlight=False, soft_wrap=True)


def _own_client(nodes: LocalCluster) -> ClusterClient:
    """A client of the harness itself, which may do everything."""
    options = None if nodes.security is None else ClusterOptions(security=nodes.security.launcher())
    return ClusterClient(nodes.plan.bootstrap, options)


def _ignore_fault(_: Fault) -> None:
    """Do nothing: the schedule records the faults."""


def _tracebacks(nodes: LocalCluster) -> list[str]:
    """Names of nodes whose log contains a traceback."""
    found = []
    for process in nodes.processes.values():
        with contextlib.suppress(OSError):
            if "Traceback" in process.log_path.read_text(errors="replace"):
                found.append(process.name)
    return found

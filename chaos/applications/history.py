"""One history of a simulated test: a cluster starts, then the test runs as a process that is never killed."""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from chaos.applications.faults import TEST_MACHINE, ApplicationFaults, draw_intervals
from chaos.applications.processes import ApplicationLoop, Environment, Service
from chaos.applications.report import FaultTimeline, awaits_of, summary_of, traceback_of
from chaos.applications.traffic import Traffic
from chaos.cluster.checks.committed_metadata import CommittedMetadata
from chaos.cluster.clients.consumer_protocol_members import SETTINGS as CONSUMER_PROTOCOL_SETTINGS
from chaos.cluster.machines.loops import Life
from chaos.cluster.machines.nodes import KAFKA_PORT, host
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import POLL_INTERVAL, ClusterHistory
from chaos.simulation.scenario import Scenario
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import EARLIEST, LATEST, Consumer, ConsumerOptions, TopicPartition
from kraft.sdk.typed_topic import TypedTopic
from kraft.server.broker.cluster.isolation import isolation_timeout
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.testing.virtual.simulation import Simulation, SimulationOptions

Main = Callable[[Simulation], Awaitable[object]]
MAX_SERVICES = 100
_SHARE_SETTINGS = {
    **{key.replace(".consumer.", ".share."): value for key, value in CONSUMER_PROTOCOL_SETTINGS.items()},
    "group.share.min.record.lock.duration.ms": "1000",
    "share.coordinator.state.topic.num.partitions": "2",
}
"""Members of share groups expire as soon as those of consumer groups."""


def _plan(seed: int, options: SimulationOptions) -> Plan:
    shape = {
        "brokers": options.brokers,
        "controllers": options.controllers,
        "min_isr": min(2, options.brokers),
        "flush": False,
        "roll": None,
        "lag": 3.0,
        "rare_clients": (),
    }
    rates = {"every": draw_intervals(options.faults, Plan(seed).chance("kinds"))}
    return Plan(seed, length=options.duration, scenario=Scenario(shape, rates))


class ApplicationHistory(ClusterHistory):
    """Runs a test under one seed, and serves as the test's `Simulation`."""

    faults_class = ApplicationFaults
    _faults: ApplicationFaults

    def __init__(self, seed: int, options: SimulationOptions) -> None:
        self.seed = seed
        self._options = options
        super().__init__(_plan(seed, options))
        self.metadata = CommittedMetadata(self.simulator.checks, lambda *_: None)
        self._began = self.simulator.now
        self.timeline = FaultTimeline(lambda: self.now)
        self._faults.timeline = self.timeline
        session = int(self._settings()["group.consumer.session.timeout.ms"]) / 1000
        self._traffic = Traffic(self.simulator, session, self._faults.aim)
        self._traffic.before_produce = self._faults.strand
        brokers = tuple((host(node_id), KAFKA_PORT) for node_id in self._context.bootstrap)
        self._environment = Environment(
            self._streams, self._traffic, self.timeline, brokers, self.plan.chance, self._fail
        )
        self._instances = Counter[str]()
        self._problem: str | None = None

    def __repr__(self) -> str:
        return f"<Simulation seed={self.seed}>"

    def _settings(self) -> dict[str, str]:
        return {
            **super()._settings(),
            **CONSUMER_PROTOCOL_SETTINGS,
            **_SHARE_SETTINGS,
            "default.replication.factor": str(min(3, self._options.brokers)),
            "log.message.timestamp.after.max.ms": str(2**63 - 1),  # clock skew must not get records rejected
            **self._options.config,
        }

    def run_test(self, main: Main) -> str | None:
        """Run the test. Returns the report if the history fails."""
        random.seed(self.seed)
        try:
            with longer_pauses(), shared_images():
                for machine in self._machines.values():
                    machine.start()
                self._await("the cluster does not come up", 30.0, self._serves)
                self._began = self.simulator.now
                loop = ApplicationLoop(self._environment, "the test", TEST_MACHINE)
                self._follow(loop.start(partial(main, self)))
                for checked_loop in (loop, *(service.loop for service in self._faults.services.values())):
                    checked_loop.report_forgotten_errors()
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the root of all callbacks
            self._fail("a callback", error)
        return None if self._problem is None else self.timeline.report(self._problem)

    def _follow(self, test: asyncio.Task[object]) -> None:
        deadline = self.simulator.now + self._options.timeout
        if not self.simulator.run(deadline, lambda: self._problem is not None or test.done()):
            tasks = {"the test": test} | {
                service.name: service.task for service in self._faults.services.values()
            }
            self._problem = "\n".join(
                [
                    f"the test did not finish in {self._options.timeout:g} virtual seconds\n",
                    *(
                        f"{name} waits at\n{awaits_of(task)}"
                        for name, task in tasks.items()
                        if not task.done()
                    ),
                    *self._unsettled(),
                    *self._pending(),
                ]
            )
        elif test.done():
            try:
                test.result()
            except BaseException as error:  # noqa: BLE001 - `pytest.fail` raises no `Exception`
                self._fail("the test", error)

    def _fail(self, process: str, error: BaseException) -> None:
        if self._problem is None:
            self._problem = f"{process} raised {summary_of(error)}\n\n{traceback_of(error)}"

    def _unsettled(self) -> Iterator[str]:
        """Reasons why the effects of the faults are not over."""
        if not self._faults.are_over:
            yield "the faults are not over"
        yield from self._missing()
        for service in self._faults.services.values():
            if service.is_restarting or service.loop.life in (Life.PAUSED, Life.BUSY):
                yield f"{service.name} does not run"

    def _pending(self) -> Iterator[str]:
        """Reasons why an idle application may still get work."""
        if self._traffic.is_stalled:
            yield "a request waits on a silent connection"
        for entry in self.image.topics.partitions():
            leader = self.replica(entry.partition.leader, (entry.topic.topic_id.bytes, entry.number))
            if leader is None or len(entry.partition.isr) < len(entry.partition.replicas):
                yield f"{entry.topic.name}-{entry.number} is not in sync"
            elif leader.log.first_undecided() is not None:
                yield f"{entry.topic.name}-{entry.number} has an open transaction"
        for machine in self._machines.values():
            broker = None if machine.process is None else machine.process.broker
            if broker is not None:
                for summary in broker.context.shares.manager.summaries():
                    if summary.in_flight or summary.backing_off or summary.awaiting_dead_letter:
                        partition = f"{summary.topic}-{summary.partition}"
                        yield f"queue {summary.group_id} has unfinished tasks in {partition}"

    # -- Simulation -------------------------------------------------------------------------------

    @property
    def now(self) -> float:
        """See `Simulation`."""
        return self.simulator.now - self._began

    def service(self, main: Callable[[], Awaitable[object]], *, instances: int = 1) -> None:
        """See `Simulation`."""
        services = self._faults.services
        if not callable(main):
            raise TypeError(
                "a service is called again at each restart: write service(main), not service(main())"
            )
        if not 1 <= instances <= MAX_SERVICES - len(services):
            raise ValueError(
                f"a service needs an instance, and a history has at most {MAX_SERVICES} instances"
            )
        name = getattr(main.func if isinstance(main, partial) else main, "__name__", "")
        name = name if name.isidentifier() else "service"
        for _ in range(instances):
            self._instances[name] += 1
            machine = TEST_MACHINE + 1 + len(services)
            services[machine] = Service(self._environment, f"{name}-{self._instances[name]}", machine, main)
        self._faults.begin()

    async def elapse(self, seconds: float) -> None:
        """See `Simulation`."""
        await asyncio.sleep(seconds)

    async def until(self, condition: Callable[[], object]) -> None:
        """See `Simulation`."""
        while not condition():  # noqa: ASYNC110 - the condition is arbitrary code
            await asyncio.sleep(0.1)

    async def settle(self, quiet: float = 4.0) -> None:
        """See `Simulation`."""
        self._faults.begin()
        traffic = self._traffic
        healed = self.simulator.now
        idle = healed
        grace = isolation_timeout(BrokerConfiguration(0, self._settings()))
        while (
            self.simulator.now
            < max(healed + grace + traffic.longest_session, idle, traffic.last_work) + quiet
        ):
            await asyncio.sleep(POLL_INTERVAL)
            if any(self._unsettled()):
                healed = self.simulator.now
            elif any(self._pending()):
                idle = self.simulator.now

    async def values[K, V](self, topic: TypedTopic[K, V]) -> list[V]:
        """See `Simulation`."""
        known = self.image.topics.get(topic.name)
        partitions = [
            TopicPartition(topic.name, index) for index in range(len(known.partitions) if known else 0)
        ]
        values: dict[TopicPartition, list[V]] = {partition: [] for partition in partitions}
        options = ConsumerOptions(committed_only=True)
        async with (
            ClusterClient(f"any-broker:{KAFKA_PORT}") as cluster,
            Consumer(cluster, options) as consumer,
        ):
            ends = await consumer.offsets(partitions, LATEST)
            consumer.assign(await consumer.offsets(partitions, EARLIEST))
            while any(consumer.positions[partition] < ends[partition] for partition in partitions):
                for fetched in await consumer.poll():
                    place = fetched.partition
                    records = fetched.records
                    await topic.prepare_decoding((), (record.value for record in records))
                    values[place] += [
                        topic.decode_value(record.value, place.partition, record.offset) for record in records
                    ]
        return [value for partition_values in values.values() for value in partition_values]

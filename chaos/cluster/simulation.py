"""Whole-cluster simulation in virtual time: one seed is one history, from empty disks to a verdict.

Controllers, brokers and clients run the production code.

1. Clients work while machines and links suffer the seed's faults. Invariants are checked after every event.
2. All faults are healed, and the cluster must converge. All replicas are compared.
3. One node may be disconnected, and partitions must take writes (see `availability`). Step 2 repeats.
4. All records are read back and the history is judged.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import NamedTuple, Protocol
from uuid import UUID

from chaos.cluster import full_disks
from chaos.cluster.availability import SECOND_ROUND, WRITE_BOUND, Prober, draw_trial
from chaos.cluster.bit_flips import FREQUENT_SNAPSHOTS
from chaos.cluster.changing_machines import ChangingMachines, autopilot_settings
from chaos.cluster.checks.committed_metadata import CommittedMetadata
from chaos.cluster.checks.convergence import compare_replicas, problems
from chaos.cluster.checks.invariants import ReplicationInvariants, ViolationError
from chaos.cluster.checks.watching import Watch
from chaos.cluster.clients.administrators import Administrator, TopicCreator
from chaos.cluster.clients.clients import (
    ClientContext,
    CopyReader,
    LastReader,
    LastWriter,
    Recorder,
    SimulatedClient,
    SimulatedReader,
    Writer,
)
from chaos.cluster.clients.consumer_protocol_members import SETTINGS as CONSUMER_PROTOCOL_SETTINGS
from chaos.cluster.clients.consumer_protocol_members import ConsumerProtocolMember
from chaos.cluster.clients.group_clients import Copier, LastOffsetFetcher, SimulatedMember, ZombieCopier
from chaos.cluster.clients.group_deleters import GroupDeleter, LastOffsetChecker
from chaos.cluster.clients.key_writers import SETTINGS as COMPACTION_SETTINGS
from chaos.cluster.clients.key_writers import KeyWriter, LastReaderOfKeys
from chaos.cluster.clients.limit_writers import LimitWriter
from chaos.cluster.clients.new_topic_writers import LastReaderOfNewTopics, NewTopicWriter
from chaos.cluster.clients.old_producers import SETTINGS as OLD_PRODUCER_SETTINGS
from chaos.cluster.clients.old_producers import OldWriter
from chaos.cluster.clients.operator_client import OperatorClient
from chaos.cluster.clients.steady_clients import EndOffsetReader, LeaderOnlyWriter, TrickleWriter
from chaos.cluster.clients.topic_recreators import SETTINGS as RECREATION_SETTINGS
from chaos.cluster.clients.topic_recreators import TOPIC as RECREATED
from chaos.cluster.clients.topic_recreators import LastReaderOfIncarnation, TopicRecreator
from chaos.cluster.clients.workers import SETTINGS as QUEUE_SETTINGS
from chaos.cluster.clients.workers import LastReaderOfTasks, LastWorker, QueueCreator, queue_clients
from chaos.cluster.conditions import draw_rates, draw_shape, with_rare_clients, with_rare_faults, with_trial
from chaos.cluster.directories import FailingDirectories, has_several_disks
from chaos.cluster.faults import Faults
from chaos.cluster.follow_ups import (
    DELIBERATION,
    FollowUp,
    leftover_throttles,
    stranded_partitions,
    without_their_disks,
)
from chaos.cluster.machines.disconnects import disconnect_node
from chaos.cluster.machines.loops import Simulator
from chaos.cluster.machines.nodes import Machine, NodeProcess, Site
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.machines.streams import Streams
from chaos.cluster.machines.thread_races import thread_races
from chaos.cluster.operator_faults import OperatorFaults
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.voter_changes import SPARE_CONTROLLERS, VoterChanges
from chaos.judge.anomalies import Judgement, check
from chaos.judge.history import Committed, Ending, OffsetFetched, Outcome, Polled, Sent, Settled
from chaos.simulation.disk import DiskConditions, PowerLossStorage
from chaos.simulation.network import NetworkConditions
from chaos.simulation.page_cache import ForgetfulCache
from chaos.simulation.scenario import RANDOM, Scenario, override
from chaos.simulation.trace import Trace
from kafkawire.aliases import PartitionName, TopicIdPartition
from logstore.invariants import ViolatedInvariantError, watching_invariants
from metadata.image import MetadataImage
from replication.partition import LocalReplica

FIRST_CONTROLLER = 101
CONVERGENCE_TIMEOUT = 30.0
"""Virtual seconds within which a healed cluster must converge."""
POLL_INTERVAL = 0.25
OPERATIONS = (Sent, Polled, Committed, OffsetFetched, Ending)
MAX_CALLBACKS = 2_000_000
COPIES = "copies"
RECREATOR = 90
"""First client number for the clients that delete topics and groups. No other client uses the number."""
NEW_TOPIC_WRITER = 80
OLD_WRITER = 82
MODERN_MEMBER = 84
LIMIT_WRITER = 86
ZOMBIE = 87
STEADY_CLIENT = 70
WORKER = 60
KEY_WRITER = 76
OPERATOR = 78
PROBER = 79
FOLLOW_UP = 94
TRIAL = "cut-trial"
COLD_SHARE = 0.25
"""The share of the histories in which the page caches lack all but the newest records."""


class AllFaults(FailingDirectories, ChangingMachines, full_disks.FullDisks):
    """Every kind of fault of the cluster layer."""


class ClusterResult(NamedTuple):
    """The result of a history."""

    seed: int
    problem: str | None
    trace: int
    """Checksum of everything that happened."""
    operations: int
    """Number of client operations: records sent, non-empty polls, commits and transaction ends."""
    callbacks_run: int
    length: float
    """The virtual time in seconds."""
    faults: tuple[str, ...]
    """Every fault that took place, as `kind#number`."""
    clients: tuple[str, ...]
    exercised: tuple[tuple[str, int], ...] = ()
    """Rare situations and checks, each with its count."""

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of faults that took place."""
        return tuple(dict.fromkeys(fault.split("#")[0] for fault in self.faults))


class PlannedHistory(Protocol):
    """A history that can be traced and shrunk."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None: ...
    def run(self) -> Judgement: ...
    def result(self, problem: str | None) -> ClusterResult: ...


class ClusterHistory:
    """Runs one plan, and serves as the `CheckedCluster` of its invariants."""

    faults_class: type[Faults] = AllFaults
    storage_class: type[PowerLossStorage] = PowerLossStorage
    has_windows_rules = False

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        self.plan = plan
        self.simulator = Simulator()
        self.trace = Trace(self.simulator, printed=printed)
        shape = with_rare_clients(draw_shape(plan.chance("shape")), plan.chance)
        self._shape = override(with_trial(shape, plan.chance("whether trial")), plan.scenario.shape)
        rates = with_rare_faults(draw_rates(plan.chance("climate")), self._shape, plan.chance)
        self._rates = override(rates, plan.scenario.rates)
        self.trace.note(self._shape)
        self.trace.note(self._rates)
        conditions = NetworkConditions(latency=(0.0002, self._shape.latency))
        self._streams = Streams(self.simulator, plan.chance("network"), conditions, on_arrival=self.trace.add)
        self.invariants = self._new_invariants()
        self.metadata = CommittedMetadata(self.simulator.checks, self._image_changed)
        self._machines: dict[int, Machine] = self._build()
        self._faults = self.faults_class(
            self._machines,
            self._streams,
            plan,
            self._shape,
            self._rates,
            self.trace,
            lambda: self.metadata.image,
        )
        self.recorder = Recorder(self.simulator)
        brokers = tuple(range(1, self._shape.brokers + 1))
        self._context = ClientContext(
            simulator=self.simulator,
            streams=self._streams,
            recorder=self.recorder,
            chance=plan.chance,
            bootstrap=brokers,
            topic=TOPIC,
            copies=COPIES,
            partitions=self._shape.partitions,
            replicas=self._shape.replicas,
            compacts_queue=self._shape.compacts and "compacted-queues" in self._shape.rare_clients,
            has_careful_workers="careful-workers" in self._shape.rare_clients,
            meets_corruption="damage-running" in self._rates.every,
        )
        self._clients: list[SimulatedClient] = []
        self._following_up: FollowUp | None = None
        self._without_disk_since: dict[PartitionName, float] = {}

    def _new_invariants(self) -> ReplicationInvariants:
        return ReplicationInvariants(self, self.trace, cleaner_runs=self._shape.compacts)

    def _settings(self) -> dict[str, str]:
        shape = self._shape
        settings = shape.settings() | (
            RECREATION_SETTINGS if "topic-recreators" in self._shape.rare_clients else {}
        )
        if "old-producers" in self._shape.rare_clients:
            settings |= OLD_PRODUCER_SETTINGS
        if "modern-members" in self._shape.rare_clients:
            settings |= CONSUMER_PROTOCOL_SETTINGS
        if "queues" in shape.rare_clients:
            settings |= QUEUE_SETTINGS
        if shape.compacts:
            settings |= COMPACTION_SETTINGS
        if full_disks.KIND in self._rates.every:
            settings |= full_disks.SETTINGS
        autopilot = autopilot_settings(shape, self._rates.every)
        if autopilot and shape.brokers < 3:
            del settings["default.replication.factor"]  # the topics grow with the cluster
        return settings | autopilot

    def _build(self) -> dict[int, Machine]:
        shape = self._shape
        spares = SPARE_CONTROLLERS if self._rates.every.keys() & {"change-voters", "lose-machine"} else 0
        controllers = tuple(range(FIRST_CONTROLLER, FIRST_CONTROLLER + shape.controllers + spares))
        site = Site(
            self.simulator,
            self._streams,
            self.plan.chance,
            controllers,
            self._settings(),
            shape.quorum() | (FREQUENT_SNAPSHOTS if "controller-rot" in self._rates.every else {}),
            lambda process, error: self.simulator.checks.append(partial(self._failed, process, error)),
            self._on_process_start,
            spares=controllers[shape.controllers :],
            has_several_disks=has_several_disks(self._rates),
            process_of=shape.process_of,
            storage_class=self.storage_class,
            has_windows_rules=self.has_windows_rules,
        )
        nodes = (*controllers, *range(1, shape.brokers + 1))
        machines = {node_id: Machine(site, node_id, DiskConditions()) for node_id in nodes}
        rng = self.plan.chance("page caches")
        if rng.random() < COLD_SHARE and self.plan.has("cold-reads"):
            for machine in machines.values():
                machine.storage.cache = ForgetfulCache(rng, rng.choice((0.05, 0.3, 1.0)))
        return machines

    def _on_process_start(self, process: NodeProcess) -> None:
        if process.member is not None:
            self.metadata.follow(process)

    def _image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        self.invariants.image_changed(old, new)
        self._faults.image_changed(old, new)

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        self._faults.failed(process, error)

    # -- CheckedCluster ---------------------------------------------------------------------------

    @property
    def image(self) -> MetadataImage:
        """See `CheckedCluster`."""
        return self.metadata.image

    def replica(self, broker_id: int, key: TopicIdPartition) -> LocalReplica | None:
        """See `CheckedCluster`."""
        machine = self._machines.get(broker_id)
        process = None if machine is None else machine.process
        if process is None or process.broker is None:
            return None
        return process.broker.replicas.by_key(key)

    def lost_power(self, broker_id: int, incarnation: UUID) -> bool:
        """See `CheckedCluster`."""
        del broker_id  # no two processes share an incarnation
        return incarnation in self._faults.lossy

    def _started_after_power_loss(self, partition: LocalReplica) -> bool | None:
        """Whether the partition's process started after a power loss; None if the process is gone."""
        machine = self._machines[partition.local_id]
        if self.replica(partition.local_id, partition.key) is not partition:
            return None
        return machine.power_was_lost

    # -- phases -----------------------------------------------------------------------------------

    def run(self) -> Judgement:
        """Run the history. Raises ViolationError or any unhandled exception."""
        served = TOPIC if "steady-clients" in self._shape.rare_clients else None
        watch = Watch(self.simulator.checks, self.invariants, self._started_after_power_loss, served)
        races = thread_races(self.plan, may_pause=not self.has_windows_rules)
        with watch.watching(), longer_pauses(), shared_images(), races:
            for machine in self._machines.values():
                machine.start()
            self._await("the cluster does not come up", 30.0, self._serves)
            self._create_topics()
            self._create_queue()
            self._start_clients()
            self._faults.begin()
            self._run_for(self.plan.length)
            self._faults.heal()
            for client in self._clients:
                client.stop()
            self._await("a client does not finish", 60.0, self._have_clients_finished)
            self._check_that_nothing_was_refused()
            self._converge()
            writer = LastWriter(self._context, 97)
            writer.start()
            self._await("a healed cluster does not accept a record", 30.0, lambda: writer.done)
            self._run_trial()
            last = self._last()
            for client in last:
                client.start()
            self._await("the final read does not finish", 30.0, lambda: all(client.done for client in last))
        return check(self.recorder.events)

    def _have_clients_finished(self) -> bool:
        self._accept_lost_disks()
        return all(client.done for client in self._clients)

    def _serves(self) -> bool:
        return all(
            machine.process is not None and (machine.is_controller or machine.process.serving)
            for machine in self._machines.values()
        )

    def _run_for(self, seconds: float) -> None:
        self.simulator.run(self.simulator.now + seconds)
        if self.simulator.callbacks_run > MAX_CALLBACKS:
            raise ViolationError(f"more than {MAX_CALLBACKS} callbacks: a process is in a busy loop")

    def _await(self, complaint: str, timeout: float, done: Callable[[], bool]) -> None:
        deadline = self.simulator.now + timeout
        while not done():
            if self.simulator.now >= deadline:
                raise ViolationError(f"{complaint} in {timeout} s")
            self._run_for(POLL_INTERVAL)

    def _create_topics(self) -> None:
        creator = TopicCreator(self._context, 98)
        creator.start()
        self._await("the topic is not created", 30.0, lambda: creator.done)

    def _create_queue(self) -> None:
        if "queues" in self._shape.rare_clients:
            creator = QueueCreator(self._context, WORKER - 1)
            creator.start()
            self._await("the queue is not created", 30.0, lambda: creator.done)

    def _last(self) -> list[SimulatedClient]:
        context = self._context
        last: list[SimulatedClient] = [LastReader(context, 99)]
        if self._shape.members or self._shape.copiers:
            last.append(LastOffsetFetcher(context, 100))
        if "queues" in self._shape.rare_clients:
            last += [LastWorker(context, WORKER - 2), LastReaderOfTasks(context, WORKER - 3)]
        for client in self._clients:
            match client:
                case TopicRecreator(living=incarnation):
                    if incarnation is not None:
                        last.append(LastReaderOfIncarnation(context, RECREATOR + 2, incarnation))
                    if client.groups:
                        recreated = replace(context, topic=RECREATED, partitions=1)
                        last.append(LastOffsetChecker(recreated, RECREATOR + 4, client.groups))
                case GroupDeleter():
                    last.append(LastOffsetChecker(context, RECREATOR + 3, client.deleted))
                case KeyWriter(has_topic=True):
                    last.append(LastReaderOfKeys(context, KEY_WRITER + 1, client.history))
                case NewTopicWriter():
                    last.append(LastReaderOfNewTopics(context, NEW_TOPIC_WRITER + 1, client))
        return last

    def _start_clients(self) -> None:
        shape = self._shape
        kinds: list[type[SimulatedClient]] = [Writer] * shape.producers + [SimulatedReader] * shape.readers
        kinds += (
            [SimulatedMember] * shape.members
            + [Copier] * shape.copiers
            + [CopyReader] * min(1, shape.copiers)
        )
        clients: list[SimulatedClient] = [kind(self._context, number) for number, kind in enumerate(kinds)]
        administrator = Administrator(self._context, len(clients))
        administrator.every = {kind: mean for kind, mean in self._rates.every.items() if self.plan.has(kind)}
        clients.append(administrator)
        clients += self._rare_clients()
        self._clients = [client for client in clients if self.plan.has(client.name)]
        self._faults.clients = [client.loop for client in self._clients]
        if isinstance(self._faults, OperatorFaults) and self._needs_operator():
            self._faults.operator = OperatorClient(self._context, OPERATOR)
            self._clients.append(self._faults.operator)
        for client in self._clients:
            client.start()

    def _needs_operator(self) -> bool:
        return not self._rates.every.keys().isdisjoint(OperatorFaults.KINDS)

    def _rare_clients(self) -> list[SimulatedClient]:
        context = self._context
        clients = list[SimulatedClient]()
        if "topic-recreators" in self._shape.rare_clients:
            recreator = TopicRecreator(context, RECREATOR)
            if "coordinator-kills" in self._shape.rare_clients:
                recreator.before_deletion = partial(self._faults.happen_now, "kill-coordinators")
            clients += [recreator, GroupDeleter(context, RECREATOR + 1)]
        if "new-topic-writers" in self._shape.rare_clients:
            new_topic_writer = NewTopicWriter(context, NEW_TOPIC_WRITER)
            new_topic_writer.before_creation = partial(self._faults.happen_now, "late-coordinator")
            clients.append(new_topic_writer)
        if "old-producers" in self._shape.rare_clients:
            clients.append(OldWriter(context, OLD_WRITER))
        if "zombies" in self._shape.rare_clients and self._shape.copiers:
            clients.append(ZombieCopier(context, ZOMBIE))
        if self._shape.compacts:
            clients.append(KeyWriter(context, KEY_WRITER))
        if "queues" in self._shape.rare_clients:
            clients += queue_clients(context, WORKER, falls_behind="backlogs" in self._shape.rare_clients)
        if "steady-clients" in self._shape.rare_clients:
            kinds = (TrickleWriter, LeaderOnlyWriter, EndOffsetReader)
            clients += [kind(context, number) for number, kind in enumerate(kinds, STEADY_CLIENT)]
        if "limit-writers" in self._shape.rare_clients:
            clients.append(LimitWriter(context, LIMIT_WRITER))
        if "modern-members" in self._shape.rare_clients:
            members = [ConsumerProtocolMember(context, MODERN_MEMBER + number) for number in range(2)]
            members[1].owners = members[0].owners
            clients += members
            for when in (4.0, 14.0):
                self.simulator.call_at(self.simulator.now + when, self._faults.happen_now, "starve")
        return clients

    def result(self, problem: str | None) -> ClusterResult:
        """Build the history's result."""
        return ClusterResult(
            seed=self.plan.seed,
            problem=problem,
            trace=self.trace.checksum,
            operations=sum(isinstance(event, OPERATIONS) for event in self.recorder.events),
            callbacks_run=self.simulator.callbacks_run,
            length=self.simulator.now - self.simulator.began,
            faults=tuple(self._faults.happened),
            clients=tuple(client.name for client in self._clients),
            exercised=tuple(self._faults.exercised.items()),
        )

    def _missing(self) -> list[str]:
        active = {broker.broker_id for broker in self.image.active_brokers()}
        return [
            f"broker {machine.node_id} does not serve"
            for machine in self._machines.values()
            if not machine.is_controller and machine.node_id not in active
        ] + (self._faults.quorum_problems() if isinstance(self._faults, VoterChanges) else [])

    def _check_that_nothing_was_refused(self) -> None:
        """Check that writers gave up no record in a fault-free history."""
        if self._rates.every:
            return
        writers = {client.name for client in self._clients if isinstance(client, Writer)}
        given_up = [
            event.record
            for event in self.recorder.events
            if isinstance(event, Settled)
            and event.client in writers
            and event.outcome is not Outcome.ACKNOWLEDGED
        ]
        if given_up:
            raise ViolationError(f"there was no fault, but {len(given_up)} records were not acknowledged")

    def _run_trial(self) -> None:
        if self._shape.trial_disconnects and self.plan.has(TRIAL):
            self._try_a_disconnect()

    def _try_a_disconnect(self) -> None:
        """Disconnect a node, and check that each partition with a healthy majority takes writes."""
        topic = self.image.topics.get(TOPIC)
        assert topic is not None
        shape = self._shape
        rng = self.plan.chance(TRIAL)
        spare = self._active_controller()
        trial = draw_trial(rng, list(topic.partitions), shape.min_isr, spare, shape.trial_disconnects)
        if not trial.partitions:
            return
        prober = Prober(self._context, PROBER, trial.partitions)
        prober.start()
        self._run_for(rng.uniform(0.1, 1.0))
        prober.probe()
        self._await("a healed cluster does not accept a record", 30.0, prober.is_answered)
        self.trace.note("trial", trial)
        self._faults.happened.append(f"{TRIAL}#0")
        heal = disconnect_node(self._streams, self._machines.values(), trial.node, trial.disconnect)
        began = self.simulator.now
        for when in (began, began + SECOND_ROUND):
            self._run_for(max(0.0, when - self.simulator.now))
            prober.probe()
            complaint = (
                f"{trial.role} {trial.node} is disconnected ({trial.disconnect.value}), "
                "and a healthy majority takes no write"
            )
            self._await(complaint, WRITE_BOUND, prober.is_answered)
        self._faults.exercised[f"writes under a disconnect of a {trial.role}: {trial.disconnect.value}"] += 1
        heal()
        prober.stop()
        self._await("a client does not finish", 60.0, lambda: prober.done)
        self._converge()

    def _active_controller(self) -> int | None:
        """The active controller, if its quorum can spare a voter."""
        processes = (machine.process for machine in self._machines.values())
        active = (
            process.member.driver
            for process in processes
            if process and process.member and process.member.service.active
        )
        return next((driver.node_id for driver in active if len(driver.voters.ids) >= 3), None)

    def _inside(self, broker_id: int) -> AbstractContextManager[None]:
        process = self._machines[broker_id].process
        assert process is not None, "all brokers run"
        return process.loop.as_running()

    def _converge(self) -> None:
        """Wait until the replicas have converged, and compare their answers under `read_committed`."""
        compare = partial(compare_replicas, self, self.invariants, self._faults.exercised, self._inside)
        deadline = self.simulator.now + CONVERGENCE_TIMEOUT
        while found := [*self._missing(), *problems(self, self.invariants)] or compare():
            if self.simulator.now >= deadline:
                raise ViolationError(
                    f"{CONVERGENCE_TIMEOUT} s after all faults were healed: {'; '.join(found)}"
                )
            self._follow_up()
            self._run_for(POLL_INTERVAL)

    def _follow_up(self) -> None:
        """Start the operator's client if the cluster needs it, unless that client is still at work."""
        self._accept_lost_disks()
        stranded = stranded_partitions(self.image, self.invariants, self._machines)
        self._call_operator(stranded, leftover_throttles(self.image))

    def _accept_lost_disks(self) -> None:
        """Have the operator elect leaders for the partitions that have waited a while for a replaced disk."""
        now = self.simulator.now
        waiting = without_their_disks(self.image, self._machines)
        self._without_disk_since = {name: self._without_disk_since.get(name, now) for name in waiting}
        due = [name for name, since in self._without_disk_since.items() if now - since >= DELIBERATION]
        self._call_operator(due, throttles=[])

    def _call_operator(self, stranded: list[PartitionName], throttles: list[str]) -> None:
        if (stranded or throttles) and (self._following_up is None or self._following_up.done):
            self._following_up = FollowUp(self._context, FOLLOW_UP, stranded, throttles)
            self._following_up.start()

    def _check_epochs(self) -> None:
        for topic, index, partition in self.image.topics.partitions():
            for broker_id in partition.replicas:
                replica = self.replica(broker_id, (topic.topic_id.bytes, index))
                assert replica is not None
                self.invariants.check_epochs(replica)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """Run one history. `problem` reports a violated invariant, an anomaly or an unhandled error."""
    return run_plan(Plan(seed, scenario=scenario))


def run_plan(plan: Plan, *, printed: bool = False) -> ClusterResult:
    """Like `run_history`, for a plan that may omit faults or clients."""
    return outcome_of(ClusterHistory(plan, printed=printed))


def outcome_of(history: PlannedHistory) -> ClusterResult:
    """Run this history."""
    problem = None
    violations: list[ViolatedInvariantError] = []
    try:
        with watching_invariants(violations.append):
            judgement = history.run()
        if not judgement.held:
            problem = f"anomalies: {'; '.join(judgement.lines())}"
    except Exception as error:  # noqa: BLE001 - any error is the history's result
        problem = f"{type(error).__name__}: {error}"
    if violations:  # also if a node has swallowed the exception
        problem = str(violations[0])
    return history.result(problem)

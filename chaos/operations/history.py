"""Each seed runs one operator action between two writes to a healthy cluster.

Every acknowledged record must survive.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from chaos.cluster.checks.committed_metadata import CommittedMetadata
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.administrators import REPLICAS
from chaos.cluster.clients.clients import ClientContext, LastReader, LastWriter, SimulatedClient, Writer
from chaos.cluster.machines.nodes import LOG_DIR, Machine, NodeProcess, justifies_exit
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory, ClusterResult, outcome_of
from chaos.judge.anomalies import Judgement, check
from chaos.operations.costly_work import costly_work
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.errors import KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.producer import IdempotentProducer
from metadata.image import MetadataImage

FilesByBroker = Mapping[int, Mapping[str, bytes]]
"""The files of machines, by the machines' ids."""
OLD_CONTROLLERS = "old controllers"
STRANGE_CONTROLLERS = "strange controllers"
LAST_DISK = "last leader's disk"
LARGE_TOPIC = "large topic"
OPERATIONS = (OLD_CONTROLLERS, STRANGE_CONTROLLERS, LAST_DISK, LARGE_TOPIC)
HUGE_TOPIC = "huge topic"
"""An operation that only a scenario selects, since one history takes many seconds."""
LARGE_NAME = "large"
LARGE = 400
"""Partition count that stands in for thousands; see `CALL_TAKES`."""
CALL_TAKES = 4e-5
"""Seconds per function call. Far more than on real machines, to compensate for the far smaller topic."""
HUGE = 4000
REAL_CALL_TAKES = 1e-6
"""Seconds per function call on a slow real machine."""
LONGEST_WAIT = 1.0
"""Seconds that a record for another topic may wait for its acknowledgement."""
FIRST_WRITER = 300
START_BOUND = 30.0


class OperationsHistory(ClusterHistory):
    """A history with one operator action and no other faults."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        super().__init__(plan, printed=printed)
        self._rng = plan.chance("operations")
        self.metadata = self._new_truth()
        self._writers = 0
        self._before_topics: FilesByBroker = {}
        self._before_producers: FilesByBroker = {}
        self._operations: Mapping[str, Callable[[], None]] = {
            OLD_CONTROLLERS: self._put_old_controllers_back,
            STRANGE_CONTROLLERS: self._start_with_strange_controllers,
            LAST_DISK: self._replace_the_last_leaders_disk,
            LARGE_TOPIC: self._create_a_large_topic,
            HUGE_TOPIC: self._create_and_delete_a_huge_topic,
        }

    def run(self) -> Judgement:
        """See `ClusterHistory`."""
        operation = self.plan.scenario.operation or operation_of(self.plan.seed)
        self.trace.note("operation", operation)
        with longer_pauses(), shared_images():
            self._start(self._machines.values())
            self._before_topics = self._copy_controllers()
            self._create_topics()
            self._before_producers = self._copy_controllers()
            self._write()
            self._operations[operation]()
            self._start(self._machines.values())
            for _ in range(self._rng.randint(1, 3)):
                self._write()
            self._await("not every replica is in sync", START_BOUND, self._is_in_sync)
            reader = LastReader(self._context, 99)
            reader.start()
            self._await("the final read does not finish", START_BOUND, lambda: reader.done)
        return check(self.recorder.events)

    # -- operations -------------------------------------------------------------------------------

    def _put_old_controllers_back(self) -> None:
        """Restore the controllers from a backup taken before any producer existed."""
        for _ in range(self._rng.randint(0, 2)):
            self._write()
        self._stop(self._machines.values())
        self._put_back(self._before_producers)

    def _start_with_strange_controllers(self) -> None:
        """Start brokers against controllers that know none of their topics, or are empty."""
        strangers = dict(self._before_topics)
        begin_anew = self._rng.random() < 0.5
        if begin_anew:
            strangers = {node_id: {} for node_id in strangers}
        self._stop(self._machines.values())
        right = self._copy_controllers()
        self._put_back(strangers)
        for _ in range(self._rng.randint(1, 2)):
            for machine in self._machines.values():
                machine.start()
            self._run_for(self._rng.uniform(2.0, 8.0))
            if begin_anew and any(machine.process and machine.process.serving for machine in self._brokers()):
                raise ViolationError("a broker with logs has joined a new, empty cluster")
            self._stop(self._machines.values())
        self._put_back(right)

    def _replace_the_last_leaders_disk(self) -> None:
        """Kill all brokers in turn. The last to die restarts last, with an empty directory.

        The operator then accepts the loss of that disk.
        """
        *others, last = self._rng.sample(self._brokers(), len(self._brokers()))
        for machine in (*others, last):
            machine.crash(power_lost=False)
            self._run_for(self._rng.uniform(0.5, 4.0))
        last.replace_disk()
        for machine in others:
            machine.start()
        self._run_for(self._rng.uniform(0.0, 6.0))
        self._start([last])

        def has_leaders() -> bool:
            self._accept_lost_disks()
            return not self.image.topics.leaderless_count

        self._await("a partition gets no leader", START_BOUND, has_leaders)

    def _create_a_large_topic(self) -> None:
        """Check that creating thousands of partitions, or their failover, costs no node its role."""
        with costly_work(CALL_TAKES):
            self._create_and_fail_over(LARGE)

    def _create_and_delete_a_huge_topic(self) -> None:
        """Create thousands of partitions, kill a broker and delete the partitions, beside a steady writer."""
        terms = self.metadata.terms
        writer = SteadyWriter(self._context, FIRST_WRITER - 1)
        writer.start()
        with costly_work(REAL_CALL_TAKES):
            victim = self._create_and_fail_over(HUGE)
            self._administer("deleted", lambda admin: admin.delete_topic(LARGE_NAME))
            self._run_for(3.0)
        self._check_that_all_kept_their_roles(terms, victim)
        self._start(self._brokers())
        self._await("logs of the deleted topic remain", START_BOUND, self._large_logs_are_gone)
        writer.stop()
        self._await("the writer does not finish", START_BOUND, lambda: writer.done)
        self.trace.note("longest wait", writer.longest_wait)
        if writer.longest_wait > LONGEST_WAIT:
            raise ViolationError(f"a record for another topic waited {writer.longest_wait:.2f} s")

    def _large_logs_are_gone(self) -> bool:
        return not any(
            machine.storage.exists(f"{LOG_DIR}/{LARGE_NAME}-{index}")
            for machine in self._brokers()
            for index in range(HUGE)
        )

    def _administer(self, outcome: str, action: Callable[[Admin], Awaitable[object]]) -> None:
        operator = Operator(self._context, FIRST_WRITER, action)
        operator.start()
        self._await(f"the large topic is not {outcome}", 2 * START_BOUND, lambda: operator.done)

    def _create_and_fail_over(self, partitions: int) -> int:
        """Create the large topic, then kill a broker. Returns the broker's id."""
        terms = self.metadata.terms
        self._administer(
            "created",
            lambda admin: admin.create_topic(LARGE_NAME, partitions=partitions, replication_factor=REPLICAS),
        )
        self._run_for(5.0)
        self._check_that_all_kept_their_roles(terms)
        victim = self._rng.choice(self._brokers())
        victim.crash(power_lost=False)
        self._run_for(10.0)
        self._check_that_all_kept_their_roles(terms, victim.node_id)
        if any(entry.partition.leader == victim.node_id for entry in self.image.topics.partitions()):
            raise ViolationError(f"broker {victim.node_id} is dead but still a leader")
        return victim.node_id

    def _check_that_all_kept_their_roles(self, terms: int, *dead: int) -> None:
        if self.metadata.terms > terms:
            raise ViolationError("another controller had to take over")
        if self._fenced.difference(dead):
            raise ViolationError(f"brokers {sorted(self._fenced)} were fenced, but the dead are {dead}")

    # -- steps ------------------------------------------------------------------------------------

    def _brokers(self) -> list[Machine]:
        return [machine for machine in self._machines.values() if not machine.is_controller]

    def _controllers(self) -> list[Machine]:
        return [machine for machine in self._machines.values() if machine.is_controller]

    def _write(self) -> None:
        self._writers += 1
        writer = LastWriter(self._context, FIRST_WRITER + self._writers)
        writer.start()
        self._await("no record is taken", START_BOUND, lambda: writer.done)

    def _start(self, machines: Iterable[Machine]) -> None:
        for machine in machines:
            if machine.process is None:
                machine.start()
        self._await("the cluster does not come up", START_BOUND, self._serves)

    def _stop(self, machines: Iterable[Machine]) -> None:
        """Stop the machines together, by SIGTERM or SIGKILL."""
        running = [machine for machine in machines if machine.process is not None]
        if self._rng.random() < 0.5:
            left: list[int] = []
            for machine in running:
                if machine.process is not None:
                    machine.process.leave(lambda node_id=machine.node_id: left.append(node_id))  # type: ignore[misc]
            self._await("a node does not shut down", START_BOUND, lambda: len(left) == len(running))
        for machine in running:
            machine.crash(power_lost=False)

    def _copy_controllers(self) -> FilesByBroker:
        return {machine.node_id: machine.storage.contents() for machine in self._controllers()}

    def _put_back(self, copies: FilesByBroker) -> None:
        for machine in self._controllers():
            machine.storage.put_back(copies[machine.node_id])
        self.metadata = self._new_truth()

    def _new_truth(self) -> CommittedMetadata:
        """A fresh `CommittedMetadata` for controllers whose log starts over."""
        self._fenced: set[int] = set()
        return CommittedMetadata(self.simulator.checks, self._note_fenced)

    def _note_fenced(self, old: MetadataImage, new: MetadataImage) -> None:
        self._fenced |= {
            broker_id
            for broker_id, broker in new.brokers.items()
            if not broker.active and broker_id in old.brokers and old.brokers[broker_id].active
        }

    def _is_in_sync(self) -> bool:
        return all(
            len(entry.partition.isr) == len(entry.partition.replicas)
            for entry in self.image.topics.partitions()
        )

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        """A node may refuse to run on the state that it finds; the operator restarts the node."""
        if not isinstance(error, KafkaError) and not justifies_exit(error):
            raise ViolationError(f"node {process.node_id} failed: {error!r}") from error
        self.trace.note("refused", process.node_id, error)
        process.machine.crash(power_lost=False)


class SteadyWriter(Writer):
    """Sends a record to each partition about five times a second, and times the acknowledgements."""

    longest_wait = 0.0

    async def work(self, cluster: ClusterClient) -> None:
        """See `SimulatedClient`."""
        async with IdempotentProducer(
            cluster, on_acknowledged=self._acknowledged, clock_ms=self.now_ms
        ) as producer:
            while not self.stopping.is_set():
                began = self.now
                for partition in range(self.context.partitions):
                    await self._send(producer, partition, 1)
                await producer.flush()
                self.longest_wait = max(self.longest_wait, self.now - began)
                await self.sleep_until(began + 0.2)


class Operator(SimulatedClient):
    """Runs one administrative action."""

    def __init__(
        self, context: ClientContext, number: int, action: Callable[[Admin], Awaitable[object]]
    ) -> None:
        super().__init__(context, number)
        self._action = action

    async def work(self, cluster: ClusterClient) -> None:
        """See `SimulatedClient`."""
        await self._action(Admin(cluster, START_BOUND))


def operation_of(seed: int) -> str:
    """The operator action of this seed."""
    return OPERATIONS[seed % len(OPERATIONS)]


def run_history(seed: int, scenario: Scenario = RANDOM, *, printed: bool = False) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(OperationsHistory(Plan(seed, scenario=scenario), printed=printed))

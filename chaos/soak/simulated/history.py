"""One soak in virtual time. Each round has these steps:

1. The client churns for some seconds.
2. The cluster rests until everything but the records has expired.
3. The census counts what each node keeps.
4. One node is restarted, or gets an empty disk and copies its replicas. The node is counted again at once.

The first broker and the first controller never stop, since a restart would hide their leaks.
"""

from collections import Counter
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.conditions import ClusterShape
from chaos.cluster.machines.loops import ProcessLoop, Simulator
from chaos.cluster.machines.nodes import Machine, NodeProcess, Site
from chaos.cluster.machines.shortcuts import longer_pauses
from chaos.cluster.machines.streams import Streams
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterResult, outcome_of
from chaos.judge.anomalies import Judgement, check
from chaos.simulation.disk import DiskConditions
from chaos.simulation.network import NetworkConditions
from chaos.simulation.planting import replaced
from chaos.simulation.scenario import RANDOM, Scenario
from chaos.simulation.trace import Trace
from chaos.soak.churn_kafka import short_expiries
from chaos.soak.simulated.census import Counts, count_files, count_memory, count_modules
from chaos.soak.simulated.churner import Churner
from chaos.soak.simulated.growth import UNCOUNTED, Census, grown, revived
from kraft.server.controller import service
from kraft.server.quorum.storage import entry_offsets, stored
from logstore.producers import producers
from metadata import replay
from metadata.controller import repeats
from metadata.image import MetadataImage
from metadata.quotas import buckets

BROKERS: Final = (1, 2, 3)
CONTROLLERS: Final = (101, 102, 103)
BROKER_FAULTS: Final = ("replace-disk", "kill", "leave")

EXPIRY: Final = 10.0
"""Seconds after which producers, transactional ids, tokens and tombstones expire."""
RETENTION: Final = 100.0
"""Seconds after which records expire: the longest expiry. Each copied log has the producers of a round."""
CHURN: Final = 4.0
ROUND: Final = 90.0
"""Seconds from the start of a round to the next. An empty group keeps its offsets for a minute."""
DISTURBANCE: Final = 15.0
"""The last seconds of a round, for step 4."""
WARM_UP_ROUNDS: Final = 1
"""Rounds that are not judged, since the logs are still filling."""
FEWEST_ROUNDS: Final = WARM_UP_ROUNDS + 6
PATIENCE: Final = 90.0
"""Seconds that any step may take."""
MOST_FAILURES: Final = 0.2
"""The share of a kind's things that may fail. A kind that always fails would leave nothing to find."""
SHOWN_LEAKS: Final = 12

SETTINGS: Final = short_expiries(EXPIRY, RETENTION) | {
    "producer.id.expiration.check.interval.ms": "5000",
    "log.retention.check.interval.ms": "5000",
    "log.cleaner.backoff.ms": "5000",
    "delegation.token.expiry.time.ms": f"{EXPIRY * 1000:.0f}",
    "delegation.token.expiry.check.interval.ms": "5000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "5000",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "replica.fetch.wait.max.ms": "5000",
    "leader.imbalance.check.interval.seconds": "5",
}
QUORUM: Final = ClusterShape.quorum() | {"snapshot_interval_records": 6}
"""The metadata log stays so short that its length at a census cannot pass for growth."""
SHORTER_LIMITS: Final = (
    (repeats, "KEPT_FOR", 3 * EXPIRY),
    (replay, "REMEMBERED_DELETIONS", 2),
    (producers, "SPARED_PRODUCERS", 2),
    (buckets, "IDLE_EXPIRY", EXPIRY),
    (service, "MAX_RECENT_BATCHES", 20),
    (entry_offsets, "KEPT", 20),
    (stored, "_SEGMENT_BYTES", 1000),
)
"""Limits that have no key, and that the few things of a soak would never reach."""


class SoakHistory:
    """Runs one plan: as many rounds as fill `Plan.length`, and at least FEWEST_ROUNDS.

    The shortest soak has one controller, which saves much of its cost.
    """

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        self.plan = plan
        simulator = Simulator()
        self._simulator = simulator
        self._trace = Trace(simulator, printed=printed)
        self._streams = Streams(simulator, plan.chance("network"), NetworkConditions(latency=(0.0002, 0.002)))
        self._rounds = max(FEWEST_ROUNDS, round(plan.length / ROUND))
        self._controllers = CONTROLLERS if self._rounds > FEWEST_ROUNDS else CONTROLLERS[:1]
        site = Site(
            simulator,
            self._streams,
            plan.chance,
            self._controllers,
            SETTINGS,
            QUORUM,
            lambda process, error: simulator.checks.append(partial(_report_failure, process, error)),
            lambda _: None,
            has_logins=True,
        )
        self._machines = {
            node: Machine(site, node, DiskConditions()) for node in (*self._controllers, *BROKERS)
        }
        self._client_loop = ProcessLoop(simulator, "client")
        self._churner = Churner(self._streams, plan.chance("churn"))
        self._censuses: list[Census] = []
        self._faults: list[str] = []
        self._exercised = Counter[str]()

    def run(self) -> Judgement:
        """Run the history. Raises ViolationError or any unhandled exception."""
        with longer_pauses(), replaced(SHORTER_LIMITS):
            for machine in self._machines.values():
                machine.start()
            self._await("the cluster does not come up", self._is_whole)
            self._do(self._churner.prepare())
            for number in range(self._rounds):
                self._run_round(number)
        self._check_the_churn()
        self._check_the_snapshots()
        _refuse(grown(self._censuses[WARM_UP_ROUNDS:]))
        return check([])

    def _run_round(self, number: int) -> None:
        simulator = self._simulator
        end = self._simulator.now + ROUND
        self._do(self._churner.churn.run(CHURN))
        simulator.run(end - DISTURBANCE)
        census = {f"node {node}": self._count(node) for node in self._machines}
        self._censuses.append(census | {"the modules": count_modules(UNCOUNTED)})
        self._trace.note("round", number, "things", self._churner.churn.tally.succeeded.total())
        self._exercised["rounds"] += 1
        node = self._disturb(number)
        self._await("the cluster does not recover", self._is_whole)
        _refuse(revived(f"node {node} after {self._faults[-1]}", self._count(node), self._censuses))
        simulator.run(end)

    def _count(self, node: int) -> Counts:
        machine = self._machines[node]
        assert machine.process is not None
        return count_memory(machine.process, UNCOUNTED) + count_files(machine.storage)

    def _disturb(self, number: int) -> int:
        """Cause this round's fault, and return the node that it concerns."""
        rng = self.plan.chance(f"round {number}")
        faults = (*BROKER_FAULTS, "kill-controller") if len(self._controllers) > 1 else BROKER_FAULTS
        fault = faults[number % len(faults)]
        machine = self._machines[rng.choice((CONTROLLERS if fault == "kill-controller" else BROKERS)[1:])]
        self._faults.append(f"{fault}#{number}")
        self._trace.note(fault, machine.node_id)
        if fault == "leave":
            has_left: list[None] = []
            assert machine.process is not None
            machine.process.leave(partial(has_left.append, None))
            self._await("a broker does not stop", lambda: bool(has_left))
        machine.crash(power_lost=False)
        if fault == "replace-disk":
            machine.replace_disk()
        self._simulator.run(self._simulator.now + 1.0)
        machine.start()
        return machine.node_id

    @property
    def _image(self) -> MetadataImage:
        process = self._machines[BROKERS[0]].process
        assert process is not None
        return MetadataImage() if process.broker is None else process.broker.metadata.image

    def _is_whole(self) -> bool:
        """Whether all brokers serve, and all replicas are in sync."""
        processes = (self._machines[node].process for node in BROKERS)
        partitions = (partition for _, _, partition in self._image.topics.partitions())
        return all(process is not None and process.serving for process in processes) and all(
            len(partition.isr) == len(partition.replicas) for partition in partitions
        )

    def _do(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._client_loop.create_task(work)
        self._await("the client does not finish", task.done)
        task.result()

    def _await(self, complaint: str, is_done: Callable[[], bool]) -> None:
        deadline = self._simulator.now + PATIENCE
        while not is_done():
            if self._simulator.now >= deadline:
                raise ViolationError(f"{complaint} in {PATIENCE:.0f} s")
            self._simulator.run(self._simulator.now + 0.1)

    def _check_the_churn(self) -> None:
        tally = self._churner.churn.tally
        for kind, failed in tally.failed.items():
            if failed > MOST_FAILURES * (made := failed + tally.succeeded[kind]):
                raise ViolationError(
                    f"{failed} of {made} {kind} failed, the last with: {tally.last_failures[kind]}"
                )

    def _check_the_snapshots(self) -> None:
        process = self._machines[CONTROLLERS[0]].process
        assert process is not None
        assert process.member is not None
        snapshots = process.member.driver.counters.snapshots_taken
        self._exercised["metadata snapshots"] = snapshots
        if snapshots < self._rounds:
            raise ViolationError(f"the metadata log was trimmed only {snapshots} times")

    def result(self, problem: str | None) -> ClusterResult:
        """Build the history's result. The operations are the short-lived things."""
        made = self._churner.churn.tally.succeeded
        return ClusterResult(
            seed=self.plan.seed,
            problem=problem,
            trace=self._trace.checksum,
            operations=made.total(),
            callbacks_run=self._simulator.callbacks_run,
            length=self._simulator.now - self._simulator.began,
            faults=tuple(self._faults),
            clients=(),
            exercised=tuple((made + self._exercised).items()),
        )


def _report_failure(process: NodeProcess, error: BaseException) -> None:
    raise ViolationError(f"node {process.node_id} failed: {error!r}") from error


def _refuse(leaks: list[str]) -> None:
    if leaks:
        more = f"; and {len(leaks) - SHOWN_LEAKS} more" if len(leaks) > SHOWN_LEAKS else ""
        raise ViolationError("; ".join(leaks[:SHOWN_LEAKS]) + more)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(SoakHistory(Plan(seed, scenario=scenario)))

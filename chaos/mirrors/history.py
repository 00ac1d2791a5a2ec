"""One seed is one story of two clusters. Each story begins with a mirror that follows amid faults.

- `standby`: the faults end, and the mirror catches up. Then a broker stops while its source is absent.
- `unclean`: the source loses copied records. The copy is truncated, catches up, and is promoted.
- `planned`: the applications stop, and the copy is promoted amid faults, once the ends are equal.
- `forced`: the copy is promoted amid faults, while the source takes writes.

The applications then run on the promoted side. After the last two stories, the old side may mirror the new.
"""

from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from itertools import chain

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.clients.key_writers import KeyWriter
from chaos.cluster.machines.loops import Simulator
from chaos.cluster.machines.nodes import LEAVE_TIMEOUT
from chaos.cluster.machines.shortcuts import longer_pauses, shared_images
from chaos.cluster.machines.streams import Streams
from chaos.cluster.machines.thread_races import thread_races
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import (
    CONVERGENCE_TIMEOUT,
    MAX_CALLBACKS,
    POLL_INTERVAL,
    ClusterResult,
    outcome_of,
)
from chaos.judge.anomalies import Judgement, check
from chaos.mirrors import operators, verdicts, workloads
from chaos.mirrors.operators import MIRROR, call
from chaos.mirrors.prefixes import PrefixWatch
from chaos.mirrors.sides import LATENCY, Side
from chaos.simulation.network import NetworkConditions
from chaos.simulation.scenario import RANDOM, Scenario
from chaos.simulation.trace import Trace
from kafkawire.private import mirrors as calls
from kraft.client.cluster import ClusterClient

STORIES = ("standby", "unclean", "planned", "forced")
STANDBY, UNCLEAN, PLANNED, FORCED = STORIES
REVERSAL = "reversal"
REVERSALS = 0.6
"""The share of the planned and forced promotions that are reversed."""
PHASE = 0.2
"""The share of a plan's length for which the mirror follows at first. Later phases take half as long."""
WAIT_AMID_FAULTS = 8.0
"""Seconds after which the faults end, if a step of the story still waits."""


class MirrorHistory:
    """Runs one plan."""

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        self._plan = plan
        self._rng = plan.chance("story")
        self._story = plan.scenario.operation or self._rng.choice(STORIES)
        self._simulator = Simulator()
        self._trace = Trace(self._simulator, printed=printed)
        conditions = NetworkConditions(latency=(0.0002, LATENCY))
        streams = Streams(self._simulator, plan.chance("network"), conditions, on_arrival=self._trace.add)
        # The outages of an unclean election leave no room for another loss.
        self._old = Side(0, plan.less("power-cut") if self._story == UNCLEAN else plan, streams, self._trace)
        self._new = Side(1, plan, streams, self._trace)
        self._sides = self._old, self._new
        self._promises: dict[Side, dict[bytes, bool]] = {side: {} for side in self._sides}
        self._clients: list[SimulatedClient] = []
        self._steps = [self._story]
        self._has_faults = False

    def run(self) -> Judgement:
        """Run the history. Raises ViolationError or any unhandled exception."""
        old, new = self._sides
        with PrefixWatch(old, new).watching(), longer_pauses(), shared_images(), thread_races(self._plan):
            for machine in (*old.machines.values(), *new.machines.values()):
                machine.start()
            self._until("the clusters do not come up", lambda: old.serves() and new.serves())
            self._do(old, "create the topics", workloads.create_topics)
            applications = self._start_applications(old, new)
            self._run_for(self._rng.uniform(0.0, 2.5))
            self._create_mirror(new, old)
            reader = workloads.CommittedReader(new)
            menders = self._start(operators.Mender(new, old))
            self._start(reader, operators.CopyOperator(new), workloads.Committer(new, [workloads.MOVING]))
            self._has_faults = True
            for side in self._sides:
                side.faults.begin()
            self._run_for(self._plan.length * PHASE)
            self._until("the topics are not mirrored", lambda: len(new.topics()) == len(old.topics()))
            _require(verdicts.wrong_configs(new, old))
            if self._story == UNCLEAN:
                self._elect_uncleanly()
            if self._story in (STANDBY, UNCLEAN):
                self._catch_up(new, old)
            if self._story == STANDBY:
                self._stop_without_source()
            else:
                self._promote(applications, menders)
                self._go_on(applications)
            _require(verdicts.wrong_reads(new, reader.reads))
        return check([])

    def result(self, problem: str | None) -> ClusterResult:
        """Build the history's result."""
        old, new = (side.faults for side in self._sides)
        return ClusterResult(
            seed=self._plan.seed,
            problem=problem,
            trace=self._trace.checksum,
            operations=sum(map(len, self._promises.values())),
            callbacks_run=self._simulator.callbacks_run,
            length=self._simulator.now - self._simulator.began,
            faults=(*(f"{step}#0" for step in self._steps), *old.happened, *new.happened),
            clients=(),
            exercised=tuple((old.exercised + new.exercised).items()),
        )

    # -- steps ------------------------------------------------------------------------------------

    def _start_applications(self, side: Side, other: Side) -> list[SimulatedClient]:
        return self._start(
            workloads.BatchWriter(side, self._promises[side]),
            workloads.TransactionWriter(side, self._promises[side]),
            KeyWriter(side.context, next(side.client_numbers)),
            workloads.Committer(side, workloads.GROUPS),
            operators.SourceOperator(side, other),
        )

    def _create_mirror(self, copy: Side, source: Side) -> None:
        asked = calls.PutMirror(MIRROR, operators.SETTINGS, calls.MirrorSource(source.bootstrap))
        self._do(copy, "create the mirror", partial(call, calls.PUT_MIRROR, asked))

    def _elect_uncleanly(self) -> None:
        """Let a replica lead that has missed records which the copy has."""
        old, new = self._sides
        name = TOPIC, 0
        self._stop([client for client in self._clients if isinstance(client, operators.SourceOperator)])
        stale = old.image.topics.by_name[TOPIC].partitions[0].replicas[0]
        old.faults.keep_down(stale)
        self._run_for(self._rng.uniform(1.5, 3.0))
        old.ledger.unclean.add(name)
        old.faults.keep_down(*old.brokers)
        self._until("the source keeps a leader", lambda: not old.image.active_brokers())
        old.faults.keep_down(*(broker for broker in old.brokers if broker != stale))
        self._until("the stale broker does not return", lambda: bool(old.image.active_brokers()))
        if self._rng.random() < 0.5:  # the source's end then passes the copy's unseen
            new.faults.isolate_from_other_side()
        self._do(old, "elect uncleanly", partial(operators.elect_uncleanly, name))
        old.faults.keep_down()
        self._run_for(self._plan.length * PHASE)

    def _catch_up(self, copy: Side, source: Side) -> None:
        self._settle()
        self._await(lambda: chain(*map(verdicts.unsettled, self._sides), verdicts.uncopied(copy, source)))
        _require(verdicts.wrong_answers(copy, source))

    def _stop_without_source(self) -> None:
        new = self._new
        stopped: list[bool] = []
        new.faults.isolate_from_other_side()
        self._run_for(self._rng.uniform(0.0, 4.0))
        new.faults.restart(next(new.replicas((TOPIC, 0))).local_id, lambda: stopped.append(True))
        if not self._simulator.run(self._simulator.now + LEAVE_TIMEOUT, lambda: bool(stopped)):
            raise ViolationError(f"a broker does not stop in {LEAVE_TIMEOUT} s while its source is absent")

    def _promote(self, applications: list[SimulatedClient], menders: list[SimulatedClient]) -> None:
        old, new = self._sides
        if self._story == PLANNED:
            self._stop(
                [
                    *applications,
                    *(client for client in self._clients if isinstance(client, operators.CopyOperator)),
                ]
            )
            self._do(new, "see equal ends", partial(operators.await_equal_ends, old.partitions()))
        for mender in menders:
            mender.stop()
        self._do(new, "promote", partial(call, calls.STOP_MIRROR_TOPICS, calls.MirrorTopics(MIRROR)))

    def _go_on(self, old_applications: list[SimulatedClient]) -> None:
        """Run the applications on the promoted side."""
        old, new = self._sides
        self._start_applications(new, old)
        # The old side's transactions go on, and meet the reversal.
        self._stop(
            [
                application
                for application in old_applications
                if not isinstance(application, workloads.TransactionWriter)
            ]
        )
        self._until(
            "the promotion does not end", lambda: not any(topic.is_read_only for topic in new.topics())
        )
        self._until("the promoted side takes no record", lambda: bool(self._promises[new]))
        if self._story == PLANNED:
            _require(verdicts.left_behind(new, old, self._promises[old]))
        self._run_for(self._plan.length * PHASE / 2)
        may_reverse = self._story != UNCLEAN and set(old.partitions()) <= set(new.partitions())
        if may_reverse and self._rng.random() < REVERSALS and self._plan.has(REVERSAL):
            self._reverse()
            self._catch_up(old, new)
        else:
            self._settle()
        _require(chain(verdicts.broken_promises(new, self._promises[new]), verdicts.wrong_answers(new, new)))

    def _reverse(self) -> None:
        old, new = self._sides
        self._steps.append(REVERSAL)
        self._create_mirror(old, new)
        topics = calls.MirrorTopics(MIRROR, tuple(topic.name for topic in old.topics()))
        self._do(old, "attach the topics", partial(call, calls.ATTACH_MIRROR_TOPICS, topics))
        for topic, state in sorted(new.image.topics.of_mirror(MIRROR), key=lambda pair: pair[0].name):
            offsets = {
                index: state.stop_offsets.get(index, 0)
                for name, index in old.partitions()
                if name == topic.name
            }
            truncation = calls.TopicTruncation(MIRROR, topic.name, offsets)
            self._do(old, f"truncate {topic.name}", partial(call, calls.TRUNCATE_MIRROR_TOPIC, truncation))
        self._start(operators.Mender(old, new))
        self._run_for(self._plan.length * PHASE / 2)

    def _settle(self) -> None:
        self._heal()
        self._stop([client for client in self._clients if not isinstance(client, operators.Mender)])
        self._await(lambda: chain(*map(verdicts.unsettled, self._sides)))

    def _heal(self) -> None:
        self._has_faults = False
        for side in self._sides:
            side.faults.heal()

    # -- clients and time -------------------------------------------------------------------------

    def _start(self, *clients: SimulatedClient) -> list[SimulatedClient]:
        self._clients += clients
        for client in clients:
            client.start()
        return list(clients)

    def _stop(self, clients: list[SimulatedClient]) -> None:
        for client in clients:
            client.stop()
        self._await(lambda: (f"{client.name} does not finish" for client in clients if not client.done))

    def _do(self, side: Side, what: str, job: Callable[[ClusterClient], Awaitable[object]]) -> None:
        self._trace.note("operator:", what)
        (errand,) = self._start(operators.Errand(side, job))
        self._until(f"the operator cannot {what}", errand.stopping.is_set)

    def _until(self, complaint: str, holds: Callable[[], bool]) -> None:
        self._await(lambda: () if holds() else (complaint,))

    def _await(self, obstacles: Callable[[], Iterable[str]]) -> None:
        since = self._simulator.now
        while True:
            obstacle = next(iter(obstacles()), None)
            if not obstacle:
                return
            if self._has_faults and self._simulator.now - since > WAIT_AMID_FAULTS:
                self._heal()
                since = self._simulator.now
            if self._simulator.now - since > CONVERGENCE_TIMEOUT:
                raise ViolationError(f"after {CONVERGENCE_TIMEOUT} s without faults: {obstacle}")
            self._run_for(POLL_INTERVAL)

    def _run_for(self, seconds: float) -> None:
        self._simulator.run(self._simulator.now + seconds)
        self._clients = [client for client in self._clients if not client.done]  # raises a client's error
        if self._simulator.callbacks_run > MAX_CALLBACKS:
            raise ViolationError(f"more than {MAX_CALLBACKS} callbacks: a process is in a busy loop")


def _require(problems: Iterable[str]) -> None:
    for problem in problems:
        raise ViolationError(problem)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(MirrorHistory(Plan(seed, scenario=scenario)))

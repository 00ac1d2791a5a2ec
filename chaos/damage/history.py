"""The judge's rule: while a majority of a partition's copies is intact, no acknowledged record is lost,
altered or hidden, and writes resume.

A history runs as in `chaos.cluster.simulation`. After the faults, the damaged files stay as they are:

1. All replicas must come into sync, and the cluster must take writes and serve all records.
2. Damaged segments must be mended, if the brokers verify their logs often.
3. Brokers whose damage may have gone unnoticed are restarted. Then all copies must be intact, and equal.
4. In a history with full disks, the disks are full during the final read, which also drains the queue.
"""

from collections.abc import Callable, Iterable
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

from chaos.cluster import full_disks
from chaos.cluster.checks.convergence import problems
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import LastReader, LastWriter, SimulatedClient
from chaos.cluster.machines.nodes import Machine, NodeProcess
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import (
    CONVERGENCE_TIMEOUT,
    POLL_INTERVAL,
    ClusterHistory,
    ClusterResult,
    outcome_of,
)
from chaos.damage.conditions import draw_scenario
from chaos.damage.copies import storage_of
from chaos.damage.everywhere.conditions import EVERYWHERE
from chaos.damage.everywhere.history import EverywhereHistory
from chaos.damage.founder import RevertedFounder
from chaos.damage.invariants import DamageInvariants
from chaos.damage.storage import DamageableStorage
from chaos.judge.anomalies import Judgement
from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.aliases import TopicIdPartition
from kraft.server.broker.disks.log_repairs import LogRepairs
from logstore.recovery.repair import RepairTooLarge
from metadata.controller import brokers
from replication.partition import LocalReplica

FREQUENT_EXPIRY = dict.fromkeys(
    (
        "log.retention.check.interval.ms",
        "producer.id.expiration.check.interval.ms",
        "offsets.retention.check.interval.ms",
        "transaction.remove.expired.transaction.cleanup.interval.ms",
    ),
    "2000",
)
"""The settings of a history with wrong clocks. Nothing is old enough to expire by a right clock."""
SHORT_DUPLICATE_WAIT = Mutant("three simulated broker sessions", ((brokers, "DUPLICATE_WAIT", 6.0),))
SHORTER = 0.6
"""The share of a plan's length that a history takes. The faults are frequent, and the end is long."""
NOTICED = 2.5
"""Seconds in which brokers notice a full disk."""
FIRST_READER = 95
FIRST_WRITER = 96


_run_repair = LogRepairs._run


async def _too_large(repairs: LogRepairs, partition: LocalReplica, *rest: Any) -> bool:
    """Fail each repair for which a new copy can stand in. An elected, barred log has no leader to copy."""
    if partition in repairs._replicas.barred_winners:
        return await _run_repair(repairs, partition, *rest)
    raise RepairTooLarge("the range to repair has too many bytes for one segment")


LARGE_SEGMENTS = Mutant("every segment is too large for a repair", ((LogRepairs, "_run", _too_large),))


class DamageHistory(ClusterHistory):
    """Runs one plan, and serves as the `DamagedCluster` of its invariants."""

    faults_class = RevertedFounder
    storage_class = DamageableStorage
    _faults: RevertedFounder
    invariants: DamageInvariants

    def __init__(self, plan: Plan, *, printed: bool = False) -> None:
        super().__init__(
            replace(plan, length=plan.length * SHORTER, scenario=draw_scenario(plan)), printed=printed
        )

    def run(self) -> Judgement:
        """See `ClusterHistory`."""
        repairs = LARGE_SEGMENTS.applied() if self._rates.repairs_fail else nullcontext()
        with SHORT_DUPLICATE_WAIT.applied(), repairs:
            return super().run()

    def _new_invariants(self) -> DamageInvariants:
        return DamageInvariants(self, self.trace, cleaner_runs=self._shape.compacts)

    def _settings(self) -> dict[str, str]:
        has_wrong_clocks = self._rates.every.keys() & {"wrong-clock", "clock-jump"}
        return super()._settings() | (FREQUENT_EXPIRY if has_wrong_clocks else {})

    def _on_process_start(self, process: NodeProcess) -> None:
        if process.machine is not self._faults.reverted:
            super()._on_process_start(process)

    def _missing(self) -> list[str]:
        return super()._missing() + (
            ["the reverted founder runs"] if self._faults.reverted is not None else []
        )

    def _needs_operator(self) -> bool:
        return True

    # -- DamagedCluster ---------------------------------------------------------------------------

    def is_harmed(self, broker_id: int, key: TopicIdPartition) -> bool:
        """See `DamagedCluster`."""
        return self._faults.copies.is_harmed(broker_id, key)

    def storage(self, replica: LocalReplica) -> DamageableStorage:
        """See `DamagedCluster`."""
        machine = self._machine_of(replica)
        assert machine is not None
        return storage_of(machine)

    def replica(self, broker_id: int, key: TopicIdPartition) -> LocalReplica | None:
        """See `CheckedCluster`. A clone counts while it has the registration."""
        known = self.image.brokers.get(broker_id)
        for clone in self._faults.clones:
            if known and clone.process and clone.process.incarnation == known.incarnation:
                return _replica_on(clone, key)
        return super().replica(broker_id, key)

    def _machine_of(self, replica: LocalReplica) -> Machine | None:
        candidates = (self._machines[replica.local_id], *self._faults.clones)
        return next((machine for machine in candidates if _replica_on(machine, replica.key) is replica), None)

    def _started_after_power_loss(self, partition: LocalReplica) -> bool | None:
        machine = self._machine_of(partition)
        return None if machine is None else machine.power_was_lost

    # -- the end ----------------------------------------------------------------------------------

    def _converge(self) -> None:
        copies = self._faults.copies

        def unsettled() -> list[str]:
            return [*self._missing(), *problems(self, self.invariants)]

        self._settle("all faults were healed", unsettled)
        writer = LastWriter(self._context, FIRST_WRITER)
        writer.start()
        self._await("a cluster with damaged files does not accept a record", 30.0, lambda: writer.done)
        reader = LastReader(self._context, FIRST_READER)
        reader.start()
        self._await("a cluster with damaged files does not serve its records", 30.0, lambda: reader.done)
        self._context = replace(self._context, meets_corruption=False)
        for broker_id in sorted({harm.broker_id for harm in copies.harms}):
            harms = [harm for harm in copies.harms if harm.broker_id == broker_id]
            if any(harm.unaware is self._machines[broker_id].process for harm in harms):
                self._faults.restart(broker_id)
        self._settle("the last harm", lambda: copies.flaws(copies.harms))
        super()._converge()
        self._check_epochs()

    def _last(self) -> list[SimulatedClient]:
        """See `ClusterHistory`. Reads and the rest of a queue need no room beyond the reserve."""
        if full_disks.KIND in self._rates.every:
            self._faults.fill_brokers()
            self._run_for(NOTICED)
        return super()._last()

    def _settle(self, since: str, find: Callable[[], Iterable[str]]) -> None:
        deadline = self.simulator.now + CONVERGENCE_TIMEOUT
        while found := list(dict.fromkeys(find())):
            if self.simulator.now >= deadline:
                raise ViolationError(f"{CONVERGENCE_TIMEOUT} s after {since}: {'; '.join(found)}")
            self._follow_up()
            self._run_for(POLL_INTERVAL)


def _replica_on(machine: Machine, key: TopicIdPartition) -> LocalReplica | None:
    broker = machine.process.broker if machine.process else None
    return broker.replicas.by_key(key) if broker else None


def history_of(plan: Plan, *, printed: bool = False) -> ClusterHistory:
    """The plan's history. Every third seed damages all replicas at once, unless a scenario decides."""
    is_everywhere = plan.seed % 3 == 1 if plan.scenario == RANDOM else plan.scenario.operation == EVERYWHERE
    return (EverywhereHistory if is_everywhere else DamageHistory)(plan, printed=printed)


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """As `chaos.cluster.simulation.run_history`."""
    return outcome_of(history_of(Plan(seed, scenario=scenario)))

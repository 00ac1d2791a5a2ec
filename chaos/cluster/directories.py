"""Brokers with two log directories: a directory fails, and returns or is replaced; replicas move."""

import random
from collections.abc import Mapping
from functools import partial
from typing import Any
from uuid import UUID

from chaos.cluster import full_disks
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.operator_client import ALL_BROKERS
from chaos.cluster.conditions import FaultRates
from chaos.cluster.machines.failing_disks import DISKS, FailingStorage
from chaos.cluster.machines.nodes import Machine
from chaos.cluster.operator_faults import OperatorFaults
from kafkawire.aliases import PartitionName

ROUND = 0.5
"""Seconds between two rounds of the operator, who restarts the brokers that have an offline directory."""
FAILED = (1.0, 5.0)
"""Seconds for which a directory stays failed."""
OUTAGE_STEP = (0.5, 1.5)
ALONE = (1.5, 3.0)
"""Seconds for which the last leader takes records before its directory fails."""
CHANGES_BEFORE_FAILURE = (0, 0, 5, 40)
"""Bounds of the file operations that a disk still does. The failure may so hit any step of a move."""
MOVE_RATES = (2_000, 50_000)
"""Bytes per second."""


def has_several_disks(rates: FaultRates) -> bool:
    """Whether each broker has the log directories `DISKS`. These share one capacity, so cannot be filled."""
    kinds = rates.every.keys()
    return not kinds.isdisjoint(("fail-directory", "move-logs")) and full_disks.KIND not in kinds


class FailingDirectories(OperatorFaults):
    """Adds failures of log directories, and moves between the directories."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._disks = {
            machine: machine.storage
            for machine in self._machines.values()
            if isinstance(machine.storage, FailingStorage)
        }
        self._to_replace: dict[Machine, str] = {}
        if self._disks:
            self._actions |= {"fail-directory": self._fail_directory, "move-logs": self._move_logs}

    def begin(self) -> None:
        """See `Faults`."""
        super().begin()
        if self._disks:
            self._restart_degraded()

    def heal(self) -> None:
        """See `Faults`. A directory that was to be replaced returns instead."""
        self._mend_all()
        super().heal()

    def _mend_all(self) -> None:
        self._to_replace.clear()
        for storage in self._disks.values():
            storage.mend()

    def _spend_loss_budget(self) -> None:
        self._mend_all()
        super()._spend_loss_budget()

    def _running(self) -> dict[int, UUID | None]:
        """A broker with an offline directory counts as down."""
        degraded = (
            machine.node_id for machine in self._disks if _offline(machine) or machine in self._to_replace
        )
        return super()._running() | dict.fromkeys(degraded)

    def _restart_degraded(self) -> None:
        """Restart each broker whose offline directory works again. A failed sync leaves such a directory.

        Raises ViolationError for a directory that went offline without an injected error.
        """
        self._after(ROUND, self._restart_degraded)
        for machine, storage in self._disks.items():
            for reason in _offline(machine).values():
                if not reason.endswith("Input/output error"):
                    raise ViolationError(f"broker {machine.node_id} took a healthy disk offline: {reason}")
            if storage.failing is None and _offline(machine) and machine not in self._kept_down:
                self.exercised["a failed directory returned"] += 1
                self._restart(machine, self._rng)

    def _restart(self, machine: Machine, rng: random.Random) -> None:
        if machine.process is not None:
            self._keep_down(machine, cleanly=rng.random() < 0.5, then=partial(self._release, machine))

    # -- failures ---------------------------------------------------------------------------------

    def _fail_directory(self) -> str | None:
        rng = self._rng
        up = self._brokers()
        is_busy = self._kept_down or any(storage.failing for storage in self._disks.values())
        if not up or is_busy or self._loss_budget.is_spent():
            return None
        victim = rng.choice(up)
        directory = rng.choice(DISKS)
        fate = rng.choice(("returns", "replaced", "outage"))
        if fate == "outage":
            self._outage(victim, directory, rng)
            return f"{victim.node_id} {directory} {fate}"
        if fate == "replaced" and self._loss_budget.may_lose_power(victim.node_id):
            self._spend_loss_budget()
            self._to_replace[victim] = directory
        seconds = rng.uniform(*FAILED)
        self._fail(victim, directory, rng, seconds)
        if rng.random() < 0.4 and victim not in self._to_replace:
            self._after(rng.uniform(0, seconds), self._start_without, victim, rng)
        return f"{victim.node_id} {directory} {'replaced' if victim in self._to_replace else 'returns'}"

    def _fail(self, victim: Machine, directory: str, rng: random.Random, seconds: float) -> None:
        after = rng.randint(0, rng.choice(CHANGES_BEFORE_FAILURE))
        self._disks[victim].fail(directory, after=after, is_listable=rng.random() < 0.3)
        self._after(seconds, self._end_failure, victim)

    def _start_without(self, victim: Machine, rng: random.Random) -> None:
        if self._disks[victim].failing is not None and victim not in self._kept_down:
            self.exercised["a broker started with a failed directory"] += 1
            self._restart(victim, rng)

    def _end_failure(self, victim: Machine) -> None:
        self._disks[victim].mend()
        if (directory := self._to_replace.pop(victim, None)) is not None:
            self.exercised["a failed directory was replaced"] += 1
            self._end(victim, power_lost=True)
            victim.replace_log_dir(directory)

    def _outage(self, last: Machine, directory: str, rng: random.Random) -> None:
        """Fail a directory of the last leader. The other brokers return with stale logs, and must wait."""
        others = [machine for machine in self._brokers() if machine is not last]

        def fail() -> None:
            if self._healed:
                return
            if not self._loss_budget.is_spent():
                self._fail(last, directory, rng, FAILED[1])
                self._after(rng.uniform(*OUTAGE_STEP), self._start_without, last, rng)
            for machine in others:
                self._after(rng.uniform(*OUTAGE_STEP), self._release, machine)

        for machine in others:
            self._keep_down(machine, cleanly=False)
        self._after(rng.uniform(*ALONE), fail)

    # -- moves ------------------------------------------------------------------------------------

    def _move_logs(self) -> str | None:
        """Move about half of a broker's replicas, and cancel the moves of the others."""
        rng = self._rng
        up = self._brokers()
        if not up:
            return None
        broker_id = rng.choice(up).node_id
        targets: dict[PartitionName, str] = {
            (entry.topic.name, entry.number): rng.choice(DISKS)
            for entry in self._image().topics.partitions()
            if broker_id in entry.partition.replicas
        }
        if rng.random() < 0.3:
            rate = {"replica.alter.log.dirs.io.max.bytes.per.second": str(rng.choice(MOVE_RATES))}
            self._configure_for_a_while("moves", {ALL_BROKERS: rate})
        self.operator.take_on(partial(self.operator.move_logs, broker_id, targets))
        return str(broker_id)


def _offline(machine: Machine) -> Mapping[str, str]:
    """The offline directories of a machine's broker, with their reasons."""
    broker = machine.process.broker if machine.process else None
    return broker.context.log_directories.states.offline if broker else {}

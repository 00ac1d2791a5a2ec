"""Fills and frees the disks of nodes that have a reserve and a ballast.

The fault `full-disk` of `faults` hits disks of unknown size, which have neither. Under both faults a serving
broker must stay up. Any other process may stop only once its ballast is nearly gone.
"""

import contextlib
from typing import Any, Final

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.faults import Faults
from chaos.cluster.machines.nodes import Machine, NodeProcess
from kraft.server.broker.disks.ballast import BALLAST
from kraft.server.broker.disks.reserve import RESERVE_KEY
from logstore.disk.storage import StorageFullError

KIND: Final = "no-space"
CAPACITY: Final = 1 << 31
RESERVE: Final = 256 * 1024
SETTINGS: Final = {RESERVE_KEY: str(RESERVE)}
FULL_FOR: Final = (1.0, 7.0)
"""Seconds, both below and above `replica.lag.time.max.ms`."""


class FullDisks(Faults):
    """Adds disks that reach their reserve, and disks whose last byte another program takes."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._actions[KIND] = self._fill
        self._stays_full = False
        self._give_room()

    def _give_room(self) -> None:
        if KIND in self._rates.every:
            for machine in self._machines.values():
                machine.storage.capacity = CAPACITY

    def _fill(self) -> str | None:
        if self._loss_budget.is_spent():  # a clean stop may fail
            return None
        machines = list(self._machines.values())
        victims = self._rng.sample(machines, self._rng.choice((1, 1, 2, len(machines))))
        takes_all = self._rng.random() < 0.5
        for machine in victims:
            room = 0 if takes_all else max(0, RESERVE - _ballast(machine)) + self._rng.randrange(4000)
            machine.storage.capacity = machine.storage.used + room
            self._after(self._rng.uniform(*FULL_FOR), self._free, machine)
        return f"{[machine.node_id for machine in victims]} {'last byte' if takes_all else 'reserve'}"

    def fill_brokers(self) -> None:
        """Let the disks of all brokers reach their reserve, for good."""
        self._trace.note("full for good")
        self._stays_full = True
        for machine in self._brokers():
            machine.storage.capacity = machine.storage.used + max(0, RESERVE - _ballast(machine) - 1)

    def _free(self, machine: Machine) -> None:
        if machine.process is not None and any(
            volume.is_full for volume in machine.process.reserve.volumes.values()
        ):
            self.exercised["nodes that ran on a full disk"] += 1
        if not self._stays_full:
            machine.storage.capacity = CAPACITY

    def failed(self, process: NodeProcess, error: BaseException) -> None:
        """See `Faults`."""
        if isinstance(error, StorageFullError) and (
            (process.serving and not process.is_leaving) or _ballast(process.machine) > RESERVE // 8
        ):
            raise ViolationError(f"node {process.node_id} stopped on a full disk: {error}") from error
        super().failed(process, error)


def _ballast(machine: Machine) -> int:
    """Bytes of the smallest ballast."""
    return min(_size(machine, f"{path}/{BALLAST}") for path in machine.log_dirs)


def _size(machine: Machine, path: str) -> int:
    try:
        with contextlib.closing(machine.storage.open(path)) as file:
            return file.size()
    except FileNotFoundError:
        return 0

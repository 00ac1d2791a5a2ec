"""Flips bits in every kind of file of a stopped node. `Faults` flips the bits of a broker's batches."""

import random
from collections.abc import Callable
from functools import partial
from typing import Any

from chaos.cluster.faults import Faults
from chaos.cluster.machines.nodes import LOG_DIR, Machine, NodeProcess
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.disks.cluster_memory import CLUSTER_PROPERTIES
from kraft.server.broker.disks.partition_metadata import PARTITION_METADATA
from kraft.server.data_directories import FormatError
from kraft.server.quorum.storage.stored import STATE_FILE
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.files import LEFTOVERS, LOG
from logstore.disk.storage import StorageError

IRREPLACEABLE = frozenset({META_PROPERTIES, CLUSTER_PROPERTIES, STATE_FILE, ".checkpoint"})
"""The kinds of files whose damage may stop a node. The operator then replaces the disk."""
IDENTITIES = frozenset({META_PROPERTIES, CLUSTER_PROPERTIES, PARTITION_METADATA})
"""The kinds of files whose damage may cost a broker its logs."""
OUTAGE_STEP = (0.3, 1.2)
"""Seconds between the ends of two brokers, and between their starts."""
CONTROLLER_DOWN = 0.5
"""Seconds in which the other controllers exchange the entries that a stopped controller has acknowledged."""
FREQUENT_SNAPSHOTS = {"snapshot_interval_records": 30}
"""Quorum settings that give the controllers snapshots within one history."""
_TOPIC_ID = ".topic-id"


def kind_of(path: str) -> str:
    """A file's name, without the offset or the topic id that begins it."""
    if path.endswith(_TOPIC_ID):
        return _TOPIC_ID
    return path.rpartition("/")[2].lstrip("0123456789-")


def is_refusal_of(kind: str, error: BaseException) -> bool:
    """Whether a node stops, as documented, because of damage in this kind of file."""
    if isinstance(error, FormatError):
        return kind == META_PROPERTIES
    if isinstance(error, KafkaError):
        return kind == CLUSTER_PROPERTIES and error.code is ErrorCode.INCONSISTENT_CLUSTER_ID
    if kind == LOG:  # a static voter cannot repair its journal
        return isinstance(error, StorageError) and "the journal is damaged" in str(error)
    return isinstance(error, StorageError) and kind in IRREPLACEABLE and kind in str(error)


class BitFlips(Faults):
    """Adds bit rot in indexes, snapshots, checkpoints, identities and the controllers' files."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._rotten: dict[Machine, str] = {}
        """The last damaged file of each machine."""
        self._actions |= {
            "file-rot": self._file_rot,
            "outage-rot": self._outage_rot,
            "controller-rot": self._controller_rot,
        }

    def failed(self, process: NodeProcess, error: BaseException) -> None:
        """See `Faults`. The operator replaces the disk of a node that stops because of an identity file."""
        machine = process.machine
        kind = kind_of(self._rotten.get(machine, ""))
        if is_refusal_of(kind, error):
            self._trace.note("refused", machine.node_id, error)
            self.exercised[f"disk replaced after rot in {kind}"] += 1
            del self._rotten[machine]
            self._end(machine, power_lost=True)
            machine.replace_disk()
        else:
            super().failed(process, error)

    def _flip(self, machine: Machine, rng: random.Random, is_eligible: Callable[[str], bool]) -> str | None:
        """Flip one bit. Each kind of file has the same chance. Returns the kind."""
        files: dict[str, list[tuple[str, int]]] = {}
        for path, content in machine.storage.contents(LOG_DIR).items():
            kind = kind_of(path)
            is_garbage = "-delete/" in path or path.endswith(LEFTOVERS)
            if content and not is_garbage and is_eligible(kind) and kind in (self._rates.rotting or (kind,)):
                files.setdefault(kind, []).append((path, len(content)))
        if not files:
            return None
        kind = rng.choice(sorted(files))
        path, size = rng.choice(files[kind])
        bit = rng.randrange(size * 8)
        machine.storage.flip_bit(path, bit)
        self._rotten[machine] = path
        self._trace.note("rot", machine.node_id, path, bit)
        self.exercised[f"rot in a {'controller' if machine.is_controller else 'broker'}'s {kind}"] += 1
        return kind

    # -- brokers ----------------------------------------------------------------------------------

    def _expendable_broker(self) -> Machine | None:
        """A broker whose logs the cluster can do without. Spends the loss budget."""
        up = self._brokers()
        if not up or self._kept_down or self._loss_budget.is_spent():
            return None
        victim = self._rng.choice(up)
        if not self._loss_budget.may_lose_power(victim.node_id):
            return None
        self._spend_loss_budget()
        return victim

    def _stop_and_damage(self, victim: Machine, rng: random.Random, then: Callable[[], object]) -> None:
        process = victim.process

        def damage() -> None:
            kind = None if self._healed else self._flip(victim, rng, lambda kind: kind != LOG)
            if kind in IDENTITIES and process is not None:
                self.lossy.add(process.incarnation)
            then()

        self._keep_down(victim, cleanly=rng.random() < 0.5, then=damage)

    def _file_rot(self) -> str | None:
        """Damage a file of one broker, while the other brokers run."""
        victim = self._expendable_broker()
        if victim is None:
            return None
        down = self._rng.expovariate(1.0 / self._rates.down)
        self._stop_and_damage(victim, self._rng, partial(self._after, down, self._release, victim))
        return str(victim.node_id)

    def _outage_rot(self) -> str | None:
        """End all brokers one by one, and damage a file of the last leader, which also starts last."""
        last = self._expendable_broker()
        rng = self._rng
        if last is None:
            return None
        others = [machine for machine in self._brokers() if machine is not last]
        rng.shuffle(others)

        def start_all() -> None:
            for machine in others:
                self._after(rng.uniform(*OUTAGE_STEP), self._release, machine)
            self._after(OUTAGE_STEP[1] + rng.uniform(*OUTAGE_STEP), self._release, last)

        def stop(number: int) -> None:
            if self._healed:
                return
            if number == len(others):
                self._stop_and_damage(last, rng, start_all)
            else:
                following = partial(self._after, rng.uniform(*OUTAGE_STEP), stop, number + 1)
                self._keep_down(others[number], cleanly=number > 0 and rng.random() < 0.5, then=following)

        stop(0)
        return f"{[machine.node_id for machine in others]} then {last.node_id}"

    # -- controllers ------------------------------------------------------------------------------

    def _controller_rot(self) -> str | None:
        """Damage a file of a controller.

        Journal, vote and identity are damaged only if the operator may replace the disk.
        """
        up = self._controllers()
        rng = self._rng
        if len(up) < self._shape.controllers:
            return None
        victim = rng.choice(up)

        def damage() -> None:
            spared = () if self._others_have_all_metadata(victim) else (LOG, *IRREPLACEABLE)
            if not self._healed:
                self._flip(victim, rng, lambda kind: kind not in spared)
            self._release(victim)

        self._keep_down(
            victim, cleanly=rng.random() < 0.5, then=partial(self._after, CONTROLLER_DOWN, damage)
        )
        return str(victim.node_id)

"""Faults of whole nodes: stops, kills, power losses, and disks that are missing or lost.

Nodes stop and are killed at any time, and in any number. Only one node at a time loses data: no other node
loses its power or its disk until all replicas are back in sync.

A node that boots without its disk writes to a *stand-in*, the empty mount point. The disk's return hides the
stand-in, and so loses the copies there. The operator therefore waits until other brokers have these records.

A voter boots without its disk while the two others keep their metadata, even if they are down or behind. The
disk that returns is an earlier image of that voter. So it returns only while both other voters have all
metadata, as docs/replacing.md demands.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple
from uuid import UUID

from chaos.cluster.faults import Faults
from chaos.cluster.machines.nodes import QUORUM_DIR, Machine
from chaos.quorum.empty_disks import can_spare_disk
from chaos.simulation.disk import DiskConditions, SimulatedDisk
from kafkawire.aliases import PartitionName
from metadata.durability import MIN_ISR
from metadata.image import MetadataImage, TopicImage

FULL_SIZE = 3
"""The brokers to which a cluster grows."""
SHORT_OUTAGE = (0.05, 2.0)
LONG_OUTAGE = (5.0, 12.0)
"""Seconds. Longer than an election waits for a replica that it does not expect to have the best log."""
LONG_SHARE = 0.25
PAUSES_BETWEEN_FAULTS = (0.0, 0.003, 0.05, 0.5, 1.5, 2.5, 4.0)
"""Seconds from one node's stop to the next fault: before, while and after the cluster reacts."""
WITHOUT_DISK = (1.0, 12.0)
"""Seconds for which a node runs on a stand-in."""
RETRY = 0.5
"""Seconds between the operator's attempts to put a disk back."""
OWN_CONTROLLERS_SHARE = 0.3
"""The share of the histories in which the controllers are nodes of their own."""

Node = tuple[Machine, ...]
"""A broker, a controller, or both in this order. They share their power, and stop together."""


class MissingDisk(NamedTuple):
    """The disks that a node has booted without, and the partitions in whose ISR the stand-in has been."""

    node: Node
    disks: dict[Machine, SimulatedDisk]
    served: set[PartitionName]


def min_isr_of(image: MetadataImage, topic: TopicImage) -> int:
    """A topic's `min.insync.replicas`, in a cluster that has no value of its own."""
    return int(image.configs.topic(topic.name).get(MIN_ISR) or topic.default_min_isr or 1)


class NodeFaults(Faults):
    """See the module."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self._nodes = self._first_nodes()
        self.first_topics: set[str] = set()
        """The topics that must exist before a cluster's only broker boots without its disk."""
        self.missing: MissingDisk | None = None
        self.has_lost_copies = False
        """Whether a disk or a stand-in is gone that had been in an ISR."""
        self._down_until: dict[Node, float] = {}
        self._incarnations = defaultdict[Machine, set[UUID]](set)
        self._harmed: set[Node] = set()
        """The nodes that have lost data since all replicas were last in sync."""
        self._is_replacing = False
        """Whether one of these nodes has lost its disk for good."""

    def _first_nodes(self) -> list[Node]:
        brokers = [machine for machine in self._machines.values() if not machine.is_controller]
        controllers = [machine for machine in self._machines.values() if machine.is_controller]
        if self._plan.chance("roles").random() < OWN_CONTROLLERS_SHARE:
            return [(machine,) for machine in (*brokers, *controllers)]
        combined: list[Node] = list(zip(brokers, controllers, strict=False))
        return combined + [
            (machine,) for machine in (*brokers[len(combined) :], *controllers[len(combined) :])
        ]

    def _common_actions(self) -> dict[str, Callable[[], str | None]]:
        return {
            "leave": lambda: self._stop(self._rng.choice(self._nodes), cleanly=True),
            "kill": lambda: self._stop(self._rng.choice(self._nodes), cleanly=False),
            "power-cut": lambda: self._cut_power(self._rng.choice(self._nodes)),
            "miss-disk": lambda: self._miss_disk(self._rng.choice(self._broker_nodes())),
            "lose-disk": lambda: self._lose_disk(self._rng.choice(self._broker_nodes())),
            "last-one": self._strike_last_one,
            "join": self._join,
            "slow-disk": self._slow_disk,
            "delay": self._delay,
        }

    def _broker_nodes(self) -> list[Node]:
        return [node for node in self._nodes if not node[0].is_controller]

    def image_changed(self, old: MetadataImage, new: MetadataImage) -> None:
        """Note what a stand-in serves, and whether the cluster has recovered from the last loss."""
        del old
        if self.missing is not None and self._is_registered_on_stand_in(self.missing.node[0]):
            broker_id = self.missing.node[0].node_id
            for topic, index, partition in new.topics.partitions():
                if broker_id in partition.isr:
                    self.missing.served.add((topic.name, index))
        if not self._loss_budget.is_spent():
            self._harmed.clear()
            self._is_replacing = False

    def _is_registered_on_stand_in(self, broker: Machine) -> bool:
        registered = self._image().brokers.get(broker.node_id)
        return registered is not None and registered.log_dirs == (broker.newest_directory_id,)

    # -- processes --------------------------------------------------------------------------------

    def _end(self, machine: Machine, *, power_lost: bool) -> None:
        if machine.process is not None:
            self._incarnations[machine].add(machine.process.incarnation)
        super()._end(machine, power_lost=power_lost)

    def _stop(self, node: Node, *, cleanly: bool, seconds: float | None = None) -> str:
        seconds = self._hold_down(node, seconds)
        if cleanly:
            self._stop_in_turn(node)
        else:
            self._kill_now(node)
        return f"{_name(node)} for {seconds:.1f}"

    def _stop_in_turn(self, machines: Sequence[Machine]) -> None:
        running = [machine for machine in machines if machine.process is not None]
        if running and running[0] in self._kept_down:
            self._end_cleanly(running[0], partial(self._stop_in_turn, running[1:]))

    def _kill_now(self, node: Node) -> None:
        self._end_all([machine for machine in node if machine.process is not None], power_lost=False)

    def _hold_down(self, node: Node, seconds: float | None = None) -> float:
        """Keep the node from starting, by default for a random time. Returns the seconds."""
        if seconds is None:
            seconds = self._rng.uniform(*(LONG_OUTAGE if self._rng.random() < LONG_SHARE else SHORT_OUTAGE))
        until = self._streams.simulator.now + seconds
        self._down_until[node] = until
        self._kept_down |= dict.fromkeys(node)
        self._after(seconds, self._boot, node, until)
        return seconds

    def _boot(self, node: Node, until: float) -> None:
        if self._down_until[node] == until:  # else a later fault has set another time
            for machine in node:
                self._release(machine)

    def _join(self) -> str | None:
        node_id = len(self._broker_nodes()) + 1
        if node_id > FULL_SIZE:
            return None
        machine = Machine(self._nodes[0][0].site, node_id, DiskConditions())
        self._machines[node_id] = machine
        self._nodes.append((machine,))
        self.revive(machine)
        return str(node_id)

    def _strike_last_one(self) -> str | None:
        """Stop all brokers but one, in turn and for long. Then take that one's power or its disk."""
        if self._kept_down:
            return None
        rng = self._rng
        last, *others = rng.sample(self._broker_nodes(), len(self._broker_nodes()))
        blows = {"power-cut": self._cut_power, "miss-disk": self._miss_disk, "lose-disk": self._lose_disk}
        kinds = [kind for kind in blows if kind in self._rates.every and self._plan.has(kind)]
        delay = 0.0
        for node in others:
            stop = partial(self._stop, node, cleanly=rng.random() < 0.5, seconds=rng.uniform(*LONG_OUTAGE))
            self._after(delay, self._take_step, "stop", stop)
            delay += rng.choice(PAUSES_BETWEEN_FAULTS)
        if kinds:
            kind = rng.choice(kinds)
            self._after(delay, self._take_step, f"{kind} of the last one", partial(blows[kind], last))
        return _name(last)

    def _take_step(self, name: str, step: Callable[[], str | None]) -> None:
        if not self._healed and (what := step()) is not None:
            self._trace.note("fault", name, what)
            self.exercised[f"last-one: {name}"] += 1

    # -- losses -----------------------------------------------------------------------------------

    def _may_lose_data(self, node: Node) -> bool:
        return self._harmed <= {node}

    def _note_loss(self, node: Node) -> None:
        """The node's processes have ended, and the next ones may lack what these had."""
        self._forget_processes(node)
        if not node[0].is_controller:
            self._harmed.add(node)
            self._loss_budget.spend()

    def _forget_processes(self, node: Node) -> None:
        for machine in node:
            self.lossy |= self._incarnations[machine]

    def _cut_power(self, node: Node) -> str | None:
        """The node may be down already, with unsynced records in its page cache."""
        if not self._may_lose_data(node):
            return None
        seconds = self._hold_down(node)
        self._end_all(node, power_lost=True)
        self._note_loss(node)
        return f"{_name(node)} for {seconds:.1f}"

    def _sharing_disk(self, node: Node) -> Node:
        """The broker of a stopped node, and mostly its voter, if the quorum can spare that disk."""
        others = [
            machine.storage
            for machine in self._machines.values()
            if machine.is_controller and machine not in node
        ]
        if len(node) == 1 or self._rng.random() < 0.25 or not can_spare_disk(others, QUORUM_DIR):
            return node[:1]
        self.exercised["a voter boots with an empty disk"] += 1
        return node

    def _lose_disk(self, node: Node) -> str | None:
        if self.missing is not None or not self._has_full_size() or self._cut_power(node) is None:
            return None
        emptied = self._sharing_disk(node)
        for machine in emptied:
            machine.replace_disk()
        self.has_lost_copies = True
        self._is_replacing = True
        return _name(emptied)

    def _has_full_size(self) -> bool:
        """Whether the cluster began with three brokers, or has finished its growth."""
        if self._shape.brokers == FULL_SIZE:
            return True
        image = self._image()
        has_all_brokers = len(image.brokers) == FULL_SIZE
        return has_all_brokers and all(min_isr_of(image, topic) > 1 for topic in image.topics)

    # -- missing disks ----------------------------------------------------------------------------

    def _may_miss_disk(self) -> bool:
        image = self._image()
        # The only copy of a new topic would be on the stand-in, and the disk could never return.
        may_create_only_copy = (
            len(image.brokers) == 1 and not self.first_topics <= image.topics.by_name.keys()
        )
        return self.missing is None and not self._is_replacing and not may_create_only_copy

    def _miss_disk(self, node: Node) -> str | None:
        """End the node in one of three ways, and let it boot without its disk."""
        if not self._may_miss_disk():
            return None
        way = self._rng.choice(("leave", "kill", "power-cut"))
        if way != "power-cut" or self._cut_power(node) is None:
            self._stop(node, cleanly=way == "leave")
        seconds = self._hold_down(node, self._rng.uniform(*SHORT_OUTAGE))
        self._after(0.99 * seconds, self._take_disk, node, self._rng.uniform(*WITHOUT_DISK))
        return f"{_name(node)} after {way}"

    def _take_disk(self, node: Node, seconds: float) -> None:
        if self._healed or not self._may_miss_disk():
            return
        self._kill_now(node)
        self._forget_processes(node)
        disks = {machine: machine.unmount_disk() for machine in self._sharing_disk(node)}
        self.missing = MissingDisk(node, disks, served=set())
        self._trace.note("without disk", _name(tuple(disks)))
        self.exercised["a broker boots without its disk"] += 1
        self._after(seconds, self._prepare_return, self.missing)

    def _prepare_return(self, missing: MissingDisk) -> None:
        if self._healed or self._rng.random() < 0.5:
            self._return_disk(missing)
        else:
            self._stop(missing.node, cleanly=True, seconds=2 * RETRY)
            self._after(RETRY, self._return_disk, missing)

    def _return_disk(self, missing: MissingDisk) -> None:
        node = missing.node
        spares_records = all(self._has_other_copy(name, node[0]) for name in missing.served)
        voters = [machine for machine in missing.disks if machine.is_controller]
        if not spares_records or not all(map(self._others_have_all_metadata, voters)):
            self._after(RETRY, self._return_disk, missing)
            return
        self._kill_now(node)
        for machine, disk in missing.disks.items():
            machine.mount_disk(disk)
        self.missing = None
        self._trace.note("disk returns", _name(node))
        self._forget_processes(node)
        if missing.served:
            self._note_loss(node)
            self.has_lost_copies = True
            self.exercised["a disk returns after its stand-in was in sync"] += 1

    def _has_other_copy(self, name: PartitionName, broker: Machine) -> bool:
        """Whether another broker runs, and has all committed records of the partition."""
        image = self._image()
        partition = image.topics.partition(*name)
        assert partition is not None
        running = self._running()
        others = (replica for replica in partition.isr if replica != broker.node_id)
        return any(running[replica] == image.brokers[replica].incarnation for replica in others)


def _name(node: Node) -> str:
    return "+".join(str(machine.node_id) for machine in node)

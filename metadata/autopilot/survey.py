"""The working state of one decision: the load of each broker, as it will be after all planned moves."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from kafkawire.steps import Steps
from metadata.autopilot.obstacles import Obstacle, ObstacleKind
from metadata.autopilot.settings import wanted_factor
from metadata.autopilot.situation import Situation
from metadata.controller.commands.autopilot_commands import Move
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.disk_use import DiskUse
from metadata.image import BrokerImage, PartitionImage, TopicImage
from metadata.machines import count_machines
from metadata.new_replicas import takes_new_replicas
from metadata.records import MoveReason

PARTITIONS_PER_STEP: Final = 200
MAX_MOVES: Final = 50
"""Repairs that copy at one time, and the moves in a wave of balancing. Repairs do not wait for a wave."""
MAX_RUNNING: Final = 1000
"""Moves that may be open, with those that wait for a dead broker."""
WAVE_SECONDS: Final = 60
"""A broker gets no further replica while it has this many seconds of copying before it."""
SMALLEST_WEIGHT: Final = 16 * 1024 * 1024
_REPAIRS: Final = (MoveReason.REPLACE, MoveReason.DRAIN, MoveReason.GROW)


class Entry(msgspec.Struct, gc=False):
    """A partition. `replicas` are its brokers after the running or planned move."""

    topic: TopicImage
    number: int
    image: PartitionImage
    replicas: tuple[int, ...]
    size: int
    is_planned: bool = False

    @property
    def is_moving(self) -> bool:
        return self.is_planned or bool(self.image.adding or self.image.removing)

    @property
    def is_placed(self) -> bool:
        """Whether a user has chosen the replicas."""
        return self.number in self.topic.placed

    def was_in_sync(self, broker_id: int) -> bool:
        """Whether the broker's replica is in sync, or ever was."""
        image = self.image
        return broker_id in image.isr or any(each.broker_id == broker_id for each in image.former_isr)

    @property
    def has_to_grow(self) -> bool:
        return len(self.replicas) < wanted_factor(self.topic) and not self.is_placed


class Load:
    """A registered broker. `free` leaves out the reserve, and the bytes that moves will bring."""

    def __init__(self, broker: BrokerImage, disks: Sequence[DiskUse]) -> None:
        self.broker_id = broker.broker_id
        self.rack = broker.rack
        self.machine = broker.machine
        self.held: list[Entry] = []
        """The partitions before this decision."""
        self.gained: list[Entry] = []
        """The partitions that this decision adds."""
        self.count = 0
        self.bytes = 0
        self.led = 0
        self.incoming = 0
        self.leaving = 0
        """Bytes that will be free when the moves have ended and their files are deleted."""
        known = [each for each in disks if each.total_bytes > 0]
        self.capacity = sum(max(1, each.total_bytes - each.reserve_bytes) for each in known)
        """0 if unknown."""
        rooms = [max(0, each.usable_bytes - each.reserve_bytes) for each in known if not each.is_full]
        self.free = sum(rooms)
        self._largest_room = max(rooms, default=0)
        self.is_full = bool(disks) and all(each.is_full for each in disks)

    def fits(self, size: int) -> bool:
        """Whether the broker has room for a replica, which cannot span log directories."""
        return not self.capacity or size < min(self.free, self._largest_room)

    def used_share(self, added: int = 0) -> float:
        """The used share of the disks with `added` more bytes; 0 if unknown."""
        return 1 - (self.free - added) / self.capacity if self.capacity else 0.0


class ReplicaCounts:
    """Counts the cluster in `take`, and then keeps the counts true while moves are planned."""

    def __init__(self, situation: Situation) -> None:
        self.situation = situation
        self.image = image = situation.view.image
        self.loads = {
            broker_id: Load(image.brokers[broker_id], situation.disks.get(broker_id, ()))
            for broker_id in sorted(image.brokers)
        }
        self.targets = [
            load
            for broker_id, load in self.loads.items()
            if broker_id in situation.standing.settled
            and not load.is_full
            and takes_new_replicas(image, image.brokers[broker_id])
        ]
        """The brokers that may get replicas and leaderships."""
        self.machines = count_machines(image.brokers.values())
        self.entries: list[Entry] = []
        self.own_moves = {(each.topic_id, each.partition): each.reason for each in image.autopilot.moves}
        self.running: list[Entry] = []
        """The partitions that the autopilot is moving."""
        self.moves: list[Move] = []
        self.obstacles: dict[tuple[ObstacleKind, int], Obstacle] = {}
        self.unit = SMALLEST_WEIGHT
        """The weight of an empty replica: the mean size, so that count and bytes matter equally."""
        self._copying = 0
        for broker_id, size in situation.freeing.items():
            if broker_id in self.loads:
                self.loads[broker_id].leaving = size

    def take(self) -> Steps[None]:
        """Count all partitions."""
        sizes, total = self.situation.sizes, 0
        for topic in self.image.topics:
            for number, partition in enumerate(topic.partitions):
                known = sizes.get(partition.leader, {}).get(topic.name)
                entry = Entry(
                    topic, number, partition, partition.replicas, known.get(number, 0) if known else 0
                )
                if topic.restored is not None:  # a log that is being built has no size yet, and must stay
                    entry.is_planned = topic.awaits_log(number)
                if partition.adding or partition.removing:
                    self._count_running(entry)
                self._count(entry, 1)
                for broker_id in entry.replicas:
                    if broker_id in self.loads:
                        self.loads[broker_id].held.append(entry)
                self.entries.append(entry)
                total += entry.size
                if len(self.entries) % PARTITIONS_PER_STEP == 0:
                    yield
        self.unit = max(SMALLEST_WEIGHT, total // max(1, len(self.entries)))

    def _count_running(self, entry: Entry) -> None:
        partition = entry.image
        entry.replicas = assignment_of(partition).target
        waiting = [each for each in partition.adding if each not in partition.isr]
        can_copy = partition.has_leader and any(map(self.image.is_active, waiting))
        for load in self.loads_of(waiting):
            missing = max(0, entry.size - self.size_on(load.broker_id, entry))
            load.free -= missing
            load.incoming += missing if can_copy and not self.situation.looks_ahead else 0
        for load in self.loads_of(partition.removing):
            load.leaving += entry.size
        if (reason := self.own_moves.get((entry.topic.topic_id, entry.number))) is not None:
            self.running.append(entry)
            self._copying += can_copy and reason in _REPAIRS and not self.situation.looks_ahead

    def _count(self, entry: Entry, sign: int) -> None:
        for position, broker_id in enumerate(entry.replicas):
            load = self.loads.get(broker_id)
            if load is not None:
                load.count += sign
                load.bytes += sign * entry.size
                load.led += sign * (position == 0)

    def loads_of(self, broker_ids: Iterable[int]) -> list[Load]:
        """The loads of those brokers that are registered."""
        return [self.loads[each] for each in broker_ids if each in self.loads]

    def size_on(self, broker_id: int, entry: Entry) -> int:
        """The reported bytes of one replica."""
        return self.situation.sizes.get(broker_id, {}).get(entry.topic.name, {}).get(entry.number, 0)

    def weight(self, load: Load) -> int:
        """The measure that balancing evens out."""
        return load.count * self.unit + load.bytes

    def in_rack(self, load: Load, replicas: Iterable[int]) -> int:
        """The number of `replicas` in the broker's rack. A broker without a rack has a rack of its own."""
        return 0 if load.rack is None else sum(each.rack == load.rack for each in self.loads_of(replicas))

    def shares_machine(self, load: Load, replicas: Iterable[int]) -> bool:
        """Whether one of `replicas` is on the broker's machine."""
        return any(each.machine == load.machine for each in self.loads_of(replicas))

    @property
    def has_room(self) -> bool:
        """Whether another move may be planned."""
        planned = len(self.moves)
        return planned + self._copying < MAX_MOVES and planned + len(self.running) < MAX_RUNNING

    def is_busy(self, load: Load) -> bool:
        """Whether the broker has enough to copy for now."""
        return load.incoming >= WAVE_SECONDS * self.situation.settings.rate

    def plan(self, entry: Entry, target: tuple[int, ...], reason: MoveReason) -> None:
        """Add a move, and count its result."""
        before, topic = entry.replicas, entry.topic
        for load in self.loads_of(each for each in target if each not in before):
            load.gained.append(entry)
            load.free -= entry.size
            load.incoming += entry.size
        for load in self.loads_of(each for each in before if each not in target):
            load.leaving += entry.size
        self._count(entry, -1)
        entry.replicas, entry.is_planned = target, True
        self._count(entry, 1)
        epoch = entry.image.partition_epoch
        self.moves.append(
            Move(topic.name, topic.topic_id, entry.number, epoch, before, target, reason, entry.size)
        )

    def hinder(self, kind: ObstacleKind, broker_id: int = -1, entry: Entry | None = None) -> None:
        """Note an obstacle. Equal obstacles are counted, and name their first partition."""
        known = self.obstacles.get((kind, broker_id))
        example = "" if entry is None else f"{entry.topic.name}-{entry.number}"
        self.obstacles[kind, broker_id] = (
            Obstacle(kind, broker_id, 1, example) if known is None else known._replace(times=known.times + 1)
        )


def swapped(replicas: tuple[int, ...], old: int, new: int) -> tuple[int, ...]:
    """The replicas with `new` in the place of `old`."""
    return tuple(new if each == old else each for each in replicas)


def in_steps(entries: Sequence[Entry]) -> Iterable[Sequence[Entry]]:
    """The entries in pieces, each small enough for one step."""
    return (entries[at : at + PARTITIONS_PER_STEP] for at in range(0, len(entries), PARTITIONS_PER_STEP))

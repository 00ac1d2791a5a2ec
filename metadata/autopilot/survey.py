"""The working state of one decision: the load of each broker, as it will be after all planned moves."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from kafkawire.steps import Steps
from metadata.autopilot.census import PARTITIONS_PER_STEP, Census, PartitionKey, Totals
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
from metadata.topic_index import Trait

MAX_COPIES: Final = 200
"""Replicas that a broker gets at one time, and that a leader sends for repairs.

Repairs do not wait for a wave of balancing.
"""
MAX_RUNNING: Final = 1000
"""Moves that may be open, with those that wait for a dead broker. One record lists them all."""
MAX_POSTPONED: Final = 200
"""A decision ends when so many moves have found their target busy."""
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

    @property
    def has_to_grow(self) -> bool:
        return len(self.replicas) < wanted_factor(self.topic) and not self.is_placed


class Load:
    """A registered broker. `free` leaves out the reserve, and the bytes that moves will bring."""

    def __init__(self, broker: BrokerImage, disks: Sequence[DiskUse], before: Totals | None = None) -> None:
        self.broker_id = broker.broker_id
        self.rack = broker.rack
        self.machine = broker.machine
        self.before = before or Totals()
        """The partitions before this decision."""
        self.count = self.before.replicas
        self.bytes = self.before.bytes
        self.led = self.before.preferred
        self.incoming = 0
        self.receiving = 0
        """The replicas that the broker is copying, with the planned replicas."""
        self.sending = 0
        """The replicas that are copied from the broker as their leader."""
        self.leaving = 0
        """Bytes that will be free when the moves have ended and their files are deleted."""
        known = [disk for disk in disks if disk.total_bytes > 0]
        self.capacity = sum(max(1, disk.total_bytes - disk.reserve_bytes) for disk in known)
        """0 if unknown."""
        rooms = [max(0, disk.usable_bytes - disk.reserve_bytes) for disk in known if not disk.is_full]
        self.free = sum(rooms)
        self._largest_room = max(rooms, default=0)
        self.is_full = bool(disks) and all(disk.is_full for disk in disks)

    def fits(self, size: int) -> bool:
        """Whether the broker has room for a replica, which cannot span log directories."""
        return not self.capacity or size < min(self.free, self._largest_room)

    def used_share(self, added: int = 0) -> float:
        """The used share of the disks with `added` more bytes; 0 if unknown."""
        return 1 - (self.free - added) / self.capacity if self.capacity else 0.0


class ReplicaCounts:
    """Starts from a current census and `take`, and then keeps the counts true while moves are planned."""

    def __init__(self, situation: Situation, census: Census) -> None:
        self.situation = situation
        self.census = census
        image = situation.view.image
        self.image = image
        self.loads = {
            broker_id: Load(
                image.brokers[broker_id], situation.disks.get(broker_id, ()), census.totals.get(broker_id)
            )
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
        self.own_moves = {(move.topic_id, move.partition): move.reason for move in image.autopilot.moves}
        self.running: list[Entry] = []
        """The partitions that the autopilot is moving."""
        self.moves: list[Move] = []
        self.obstacles: dict[tuple[ObstacleKind, int], Obstacle] = {}
        self.unit = max(SMALLEST_WEIGHT, census.bytes // max(1, image.topics.partition_count))
        """The weight of an empty replica: the mean size, so that count and bytes matter equally."""
        self.postponed = 0
        """The moves that wait for a busy target."""
        self._entries: dict[PartitionKey, Entry] = {}
        self._held: dict[int, list[Entry]] = {}
        for broker_id, size in situation.freeing.items():
            if broker_id in self.loads:
                self.loads[broker_id].leaving = size

    def take(self) -> Steps[None]:
        """Count the running moves."""
        for topic, number, _ in self.image.topics.partitions_of(Trait.REASSIGNING):
            self._count_running(self.entry(topic, number))
            yield

    def entry(self, topic: TopicImage, number: int) -> Entry:
        """The one entry of a partition in this decision."""
        entry = self._entries.get((topic.name, number))
        if entry is None:
            partition = topic.partitions[number]
            size = self.census.size_on(partition.leader, topic.name, number)
            entry = Entry(topic, number, partition, partition.replicas, size)
            self._entries[topic.name, number] = entry
            if topic.restored is not None:  # a log that is being built has no size yet, and must stay
                entry.is_planned = topic.awaits_log(number)
        return entry

    def entries(self, keys: Iterable[PartitionKey]) -> Iterable[Entry]:
        """The entries of some partitions of the census."""
        return (self.entry(self.image.topics.by_name[name], number) for name, number in keys)

    def held_by(self, broker_id: int) -> Steps[list[Entry]]:
        """A broker's partitions before this decision, without those that running moves take away."""
        if broker_id not in self._held:
            held: list[Entry] = []
            self._held[broker_id] = held
            for done, (topic, number, partition) in enumerate(self.image.topics.partitions_of(broker_id), 1):
                if broker_id not in partition.removing:
                    held.append(self.entry(topic, number))
                if done % PARTITIONS_PER_STEP == 0:
                    yield
        return self._held[broker_id]

    def _count_running(self, entry: Entry) -> None:
        partition = entry.image
        entry.replicas = assignment_of(partition).target
        waiting = [broker_id for broker_id in partition.adding if broker_id not in partition.isr]
        can_copy = partition.has_leader and any(map(self.image.is_active, waiting))
        is_copying = can_copy and not self.situation.looks_ahead
        reason = self.own_moves.get((entry.topic.topic_id, entry.number))
        for load in self.loads_of(waiting):
            missing = max(0, entry.size - self.size_on(load.broker_id, entry))
            load.free -= missing
            load.incoming += missing if is_copying else 0
            if is_copying and reason in _REPAIRS:
                self._count_copy(entry, load)
        for load in self.loads_of(partition.removing):
            load.leaving += entry.size
        if reason is not None:
            self.running.append(entry)

    def _count_copy(self, entry: Entry, target: Load) -> None:
        target.receiving += 1
        for leader in self.loads_of((entry.image.leader,)):
            leader.sending += 1

    def _count(self, entry: Entry, sign: int) -> None:
        for position, broker_id in enumerate(entry.replicas):
            load = self.loads.get(broker_id)
            if load is not None:
                load.count += sign
                load.bytes += sign * entry.size
                load.led += sign * (position == 0)

    def loads_of(self, broker_ids: Iterable[int]) -> list[Load]:
        """The loads of those brokers that are registered."""
        return [self.loads[broker_id] for broker_id in broker_ids if broker_id in self.loads]

    def size_on(self, broker_id: int, entry: Entry) -> int:
        """The reported bytes of one replica."""
        return self.census.size_on(broker_id, entry.topic.name, entry.number)

    def weight(self, load: Load) -> int:
        """The measure that balancing evens out."""
        return load.count * self.unit + load.bytes

    def lightest_first(self, loads: Iterable[Load]) -> list[Load]:
        """The brokers by their weight."""
        return sorted(loads, key=self.weight)

    def in_rack(self, load: Load, replicas: Iterable[int]) -> int:
        """The number of `replicas` in the broker's rack. A broker without a rack has a rack of its own."""
        return 0 if load.rack is None else sum(other.rack == load.rack for other in self.loads_of(replicas))

    def shares_machine(self, load: Load, replicas: Iterable[int]) -> bool:
        """Whether one of `replicas` is on the broker's machine."""
        return any(other.machine == load.machine for other in self.loads_of(replicas))

    @property
    def has_room(self) -> bool:
        """Whether another move may be planned."""
        return len(self.moves) + len(self.running) < MAX_RUNNING and self.postponed < MAX_POSTPONED

    def is_busy(self, load: Load) -> bool:
        """Whether the broker has enough to copy for now."""
        return load.receiving >= MAX_COPIES or load.incoming >= WAVE_SECONDS * self.situation.settings.rate

    def has_busy_leader(self, entry: Entry) -> bool:
        """Whether the partition's leader has enough to send for now."""
        leader = self.loads.get(entry.image.leader)
        return leader is not None and leader.sending >= MAX_COPIES

    def plan(self, entry: Entry, target: tuple[int, ...], reason: MoveReason) -> None:
        """Add a move, and count its result."""
        before = entry.replicas
        topic = entry.topic
        for load in self.loads_of(broker_id for broker_id in target if broker_id not in before):
            load.free -= entry.size
            load.incoming += entry.size
            self._count_copy(entry, load)
        for load in self.loads_of(broker_id for broker_id in before if broker_id not in target):
            load.leaving += entry.size
        self._count(entry, -1)
        entry.replicas = target
        entry.is_planned = True
        self._count(entry, 1)
        epoch = entry.image.partition_epoch
        self.moves.append(
            Move(
                topic=topic.name,
                topic_id=topic.topic_id,
                partition=entry.number,
                partition_epoch=epoch,
                before=before,
                target=target,
                reason=reason,
                size=entry.size,
            )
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
    return tuple(new if broker_id == old else broker_id for broker_id in replicas)


def in_steps(entries: Sequence[Entry]) -> Iterable[Sequence[Entry]]:
    """The entries in pieces, each small enough for one step."""
    return (entries[at : at + PARTITIONS_PER_STEP] for at in range(0, len(entries), PARTITIONS_PER_STEP))

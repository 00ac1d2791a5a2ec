"""The totals of each broker, and the partitions that may need a move, kept from one decision to the next.

A census counts all partitions once, in steps. From then on it counts only the partitions whose image or
reported size has changed. So a decision costs as much as the changes, and the moves that it plans.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from itertools import chain, filterfalse
from typing import Final

import msgspec

from kafkawire.steps import Steps
from metadata.autopilot.settings import is_newly_grown, min_isr_falls, min_isr_rises, wanted_factor
from metadata.autopilot.situation import ReplicaSizes
from metadata.controller.partitions.replica_moves import assignment_of
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE, MetadataImage, PartitionImage, TopicImage
from metadata.topic_index import replaced_numbers

PARTITIONS_PER_STEP: Final = 200

PartitionKey = tuple[str, int]
"""A topic's name and a partition's number."""


class Totals(msgspec.Struct, gc=False):
    """The partitions of one broker. All but `stored_bytes` take the running moves as ended."""

    replicas: int = 0
    preferred: int = 0
    bytes: int = 0
    """The sizes that the partitions' leaders have reported."""
    stored_bytes: int = 0
    """The sizes that the broker itself has reported."""
    copies: int = 0
    """The replicas that are in sync, or ever were."""
    leaderless: int = 0
    offline: int = 0


class Census:
    """Describes the image and the sizes of the last `update`. Only one decision may use it at a time."""

    def __init__(self) -> None:
        self._forget()

    def _forget(self) -> None:
        self.totals = defaultdict[int, Totals](Totals)
        self.partners = Counter[tuple[int, str]]()
        """By broker and rack: the broker's partitions that have another replica in the rack."""
        self.bytes = 0
        """The size of all partitions, each counted once."""
        self.short_of_replicas: dict[PartitionKey, None] = {}
        """The partitions that have to grow."""
        self.short_of_racks: dict[PartitionKey, None] = {}
        """The partitions that have at least two more replicas in one rack than in another."""
        self.grown: dict[str, None] = {}
        """The topics that have three replicas in sync for the first time."""
        self.unsettled: dict[str, None] = {}
        """The topics whose default minimum is due to change, from level 18 on."""
        self._image = EMPTY_IMAGE
        self._sizes: dict[int, ReplicaSizes] = {}
        self._rack_of: dict[int, str | None] = {}
        self._racks: set[str | None] = set()
        self._is_updating = False

    def update(self, image: MetadataImage, sizes: Mapping[int, ReplicaSizes]) -> Steps[None]:
        """Count the differences. A broker's report of sizes must never be changed in place."""
        if self._is_updating or self._has_other_racks(image):  # the last update may have been abandoned
            self._forget()
        self._is_updating = True
        self._rack_of = _racks_of(image)
        self._racks = {broker.rack for broker in image.brokers.values()}
        for broker_id in sorted({*self._sizes, *sizes}):
            yield from self._resize(broker_id, sizes.get(broker_id, {}))
        before = self._image.topics
        if before:
            delta = MetadataDelta(self._image, image)
            for topic in delta.deleted_topics:
                yield from self._replace(topic, None)
            changed: Iterable[TopicImage] = delta.changed_topics
        else:
            changed = image.topics
        for topic in changed:
            yield from self._replace(before.by_id.get(topic.topic_id), topic)
        self._image = image
        self._is_updating = False

    def _has_other_racks(self, image: MetadataImage) -> bool:
        """Whether a rack has come or gone, or a broker with replicas has another rack, or none any more."""
        before = self._rack_of
        now = _racks_of(image)
        return self._racks != {*now.values()} or any(
            before.get(broker_id) != now.get(broker_id) and self._image.topics.has(broker_id)
            for broker_id in {*before, *now}
        )

    def size_on(self, broker_id: int, topic: str, number: int) -> int:
        """The reported bytes of one replica."""
        report = self._sizes.get(broker_id)
        return report[topic].get(number, 0) if report and topic in report else 0

    def _resize(self, broker_id: int, report: ReplicaSizes) -> Steps[None]:
        """Replace a broker's report."""
        before = self._sizes.get(broker_id, {})
        self._sizes[broker_id] = report
        if before is report or not self._image.topics:
            return
        yield
        if before == report:
            return
        for seen, name in enumerate(chain(report, filterfalse(report.__contains__, before)), 1):
            old = before.get(name, {})
            new = report.get(name, {})
            if old != new and (topic := self._image.topics.get(name)) is not None:
                yield from self._resize_topic(broker_id, topic, old, new)
            elif seen % PARTITIONS_PER_STEP == 0:
                yield

    def _resize_topic(
        self, broker_id: int, topic: TopicImage, old: Mapping[int, int], new: Mapping[int, int]
    ) -> Steps[None]:
        for done, number in enumerate(old.keys() | new.keys(), 1):
            if (partition := topic.partition(number)) is not None:
                self._add_bytes(partition, broker_id, new.get(number, 0) - old.get(number, 0))
            if done % PARTITIONS_PER_STEP == 0:
                yield
        yield

    def _add_bytes(self, partition: PartitionImage, reporter: int, size: int) -> None:
        if reporter in partition.replicas:
            self.totals[reporter].stored_bytes += size
        if reporter == partition.leader:
            self.bytes += size
            for broker_id in _target(partition):
                self.totals[broker_id].bytes += size

    def _replace(self, old: TopicImage | None, new: TopicImage | None) -> Steps[None]:
        """Count a topic's new image instead of its old image."""
        removed: Iterable[int] = range(len(old.partitions) if old else 0)
        added: Iterable[int] = range(len(new.partitions) if new else 0)
        if old and new and (wanted_factor(old), old.placed) == (wanted_factor(new), new.placed):
            replaced = list(replaced_numbers(old, new))
            common = min(len(old.partitions), len(new.partitions))
            removed = chain(replaced, range(common, len(old.partitions)))
            added = chain(replaced, range(common, len(new.partitions)))
        if old is not None:
            self.grown.pop(old.name, None)
            self.unsettled.pop(old.name, None)
            yield from self._count_all(old, removed, -1)
        if new is not None:
            if is_newly_grown(new):
                self.grown[new.name] = None
            if min_isr_rises(new) or min_isr_falls(new):
                self.unsettled[new.name] = None
            yield from self._count_all(new, added, 1)

    def _count_all(self, topic: TopicImage, numbers: Iterable[int], sign: int) -> Steps[None]:
        wanted = wanted_factor(topic)
        for done, number in enumerate(numbers, 1):
            key = (topic.name, number)
            partition = topic.partitions[number]
            replicas = _target(partition)
            self._count(key, partition, replicas, sign)
            if sign < 0:
                self.short_of_replicas.pop(key, None)
                self.short_of_racks.pop(key, None)
            elif number not in topic.placed:
                if len(replicas) < wanted:
                    self.short_of_replicas[key] = None
                if len(self._racks) > 1 and self._crowds_a_rack(replicas):
                    self.short_of_racks[key] = None
            if done % PARTITIONS_PER_STEP == 0:
                yield
        yield

    def _count(
        self, key: PartitionKey, partition: PartitionImage, replicas: tuple[int, ...], sign: int
    ) -> None:
        self.totals[replicas[0]].preferred += sign
        for broker_id in replicas:
            totals = self.totals[broker_id]
            totals.replicas += sign
            if broker_id in partition.isr or any(
                member.broker_id == broker_id for member in partition.former_isr
            ):
                totals.copies += sign
            if not partition.has_leader:
                totals.leaderless += sign
            if broker_id in partition.offline:
                totals.offline += sign
        if len(self._racks) > 1:
            for broker_id in replicas:
                for rack in {self._rack_of.get(replica) for replica in replicas if replica != broker_id}:
                    if rack is not None:
                        self.partners[broker_id, rack] += sign
        for broker_id in partition.replicas:
            if size := self.size_on(broker_id, *key):
                self._add_bytes(partition, broker_id, sign * size)

    def _crowds_a_rack(self, replicas: tuple[int, ...]) -> bool:
        """A broker without a rack has a rack of its own."""
        racks = [rack for rack in map(self._rack_of.get, replicas) if rack is not None]
        if len({*racks}) == len(racks):
            return False
        in_rack = Counter[str | None](racks)
        return any(in_rack[rack] <= max(in_rack.values()) - 2 for rack in self._racks)


def _racks_of(image: MetadataImage) -> dict[int, str | None]:
    return {broker_id: broker.rack for broker_id, broker in image.brokers.items()}


def _target(partition: PartitionImage) -> tuple[int, ...]:
    return assignment_of(partition).target if partition.removing else partition.replicas

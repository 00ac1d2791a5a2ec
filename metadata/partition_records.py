"""Packs many partitions into one record, writing equal states only once.

Creating a large topic or losing a broker affects thousands of partitions, most in the same way. A record per
partition would repeat the same data on every node.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import asdict, replace

from metadata.image import PartitionImage
from metadata.records import (
    MetadataRecord,
    PartitionChangeRecord,
    PartitionsChangeRecord,
    PartitionsRecord,
    PartitionState,
)

NO_TOPIC = UUID(int=0)


class AddedPartitions(NamedTuple):
    """Partitions added to a topic, and the number of the first partition."""

    topic_id: UUID
    first: int
    partitions: Sequence[PartitionImage]


def partitions_record(added: Sequence[AddedPartitions]) -> PartitionsRecord:
    """The record that adds these partitions.

    The record does not depend on whether they share their images.
    """
    state_indexes: dict[PartitionImage, int] = {}
    by_identity: dict[int, int] = {}
    numbers = []
    for topic in added:
        for partition in topic.partitions:
            state_index = by_identity.get(id(partition))
            if state_index is None:
                state_index = state_indexes.setdefault(partition, len(state_indexes))
                by_identity[id(partition)] = state_index
            numbers.append(state_index)
    unclean_elrs = tuple(partition.unclean_elr for partition in state_indexes)
    offline = tuple(partition.offline for partition in state_indexes)
    return PartitionsRecord(
        topics=tuple(topic.topic_id for topic in added),
        firsts=tuple(topic.first for topic in added),
        counts=tuple(len(topic.partitions) for topic in added),
        partitions=tuple(numbers),
        states=tuple(map(_state, state_indexes)),
        unclean_elrs=unclean_elrs if any(unclean_elrs) else (),
        offline_replicas=offline if any(offline) else (),
    )


def _state(partition: PartitionImage) -> PartitionState:
    return PartitionState(
        replicas=partition.replicas,
        isr=None if partition.isr == partition.replicas else partition.isr,
        leader=partition.leader,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        removing_replicas=partition.removing,
        adding_replicas=partition.adding,
        leader_recovery_state=partition.leader_recovery_state,
        eligible_leader_replicas=partition.elr,
        last_known_elr=partition.last_known_elr,
        former_isr=partition.former_isr,
    )


class SameChange:
    """Partitions with the same change. `change` is the record of any of these partitions."""

    def __init__(self, change: PartitionChangeRecord) -> None:
        self._change = change
        self._topics: dict[int, tuple[UUID, list[int]]] = {}

    def add(self, topic_id: UUID, number: int) -> None:
        """Add a partition."""
        key = topic_id.int  # an int is cheaper to hash
        known = self._topics.get(key)
        if known is None:
            self._topics[key] = topic_id, [number]
        else:
            known[1].append(number)

    def record(self) -> PartitionChangeRecord | PartitionsChangeRecord:
        """The record that applies the change."""
        topics = [topic_id for topic_id, _ in self._topics.values()]
        partitions = [number for _, numbers in self._topics.values() for number in numbers]
        if len(partitions) == 1:
            return replace(self._change, topic_id=topics[0], partition_id=partitions[0])
        counts = tuple(len(numbers) for _, numbers in self._topics.values())
        fields = asdict(self._change)
        del fields["topic_id"], fields["partition_id"]
        return PartitionsChangeRecord(tuple(topics), counts, tuple(partitions), **fields)


class SharedChanges:
    """Groups partitions by their change. No partition may be added twice."""

    def __init__(self) -> None:
        self._alike: dict[PartitionChangeRecord, SameChange] = {}

    def of(self, change: PartitionChangeRecord) -> SameChange:
        """The group of partitions with this change."""
        change = replace(change, topic_id=NO_TOPIC, partition_id=0)
        known = self._alike.get(change)
        if known is None:
            known = SameChange(change)
            self._alike[change] = known
        return known

    def records(self) -> list[MetadataRecord]:
        """The merged records of all changes."""
        return [change.record() for change in self._alike.values()]


def gathered(changes: Iterable[PartitionChangeRecord]) -> list[MetadataRecord]:
    """Merge `changes` into few records. Changes of the same partition keep their order."""
    records: list[MetadataRecord] = []
    shared = SharedChanges()
    seen = set[tuple[UUID, int]]()
    for change in changes:
        partition = change.topic_id, change.partition_id
        if partition in seen:
            records += shared.records()
            shared = SharedChanges()
            seen = set()
        seen.add(partition)
        shared.of(change).add(*partition)
    return records + shared.records()

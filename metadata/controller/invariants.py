"""The rules that the records of every decision obey. The caller checks them before it writes the records.

The rules judge changes, not states: what an earlier release has stored must never stop a controller.
The tests also check whole images, which would take too long here (`metadata.invariants`).
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import NamedTuple
from uuid import UUID

from kafkawire.private.mirrors import MirrorState
from metadata.image import MetadataImage, PartitionImage
from metadata.records import (
    MetadataRecord,
    MirroredTopicRecord,
    PartitionChangeRecord,
    PartitionsChangeRecord,
    RegisterBrokerRecord,
)
from metadata.replay import changed_partition


class Violation(NamedTuple):
    """The sentence that does not hold, and the values that show it."""

    invariant: str
    values: Mapping[str, object]


def violations(
    before: MetadataImage, records: Sequence[MetadataRecord], after: MetadataImage
) -> Iterator[Violation]:
    """The broken rules of the `records` that lead from `before` to `after`."""
    if after.next_producer_id < before.next_producer_id:
        values = {"next": before.next_producer_id, "new_next": after.next_producer_id}
        yield Violation("a producer id is given out once", values)
    if after.leader_epoch_floor < before.leader_epoch_floor:
        values = {"floor": before.leader_epoch_floor, "new_floor": after.leader_epoch_floor}
        yield Violation("the floor of the leader epochs never falls", values)
    changed: dict[UUID, dict[int, PartitionImage]] = {}
    for record in records:
        if isinstance(record, PartitionChangeRecord | PartitionsChangeRecord):
            yield from _of_partitions(before, record, after, changed)
        elif isinstance(record, RegisterBrokerRecord):
            known = before.brokers.get(record.broker_id)
            if known is not None and record.broker_epoch < known.epoch:
                values = {"broker": known.broker_id, "epoch": known.epoch, "new_epoch": record.broker_epoch}
                yield Violation("a broker's epoch never falls", values)
        elif isinstance(record, MirroredTopicRecord) and _truncates_own_records(before, record):
            details = {"topic_id": record.topic_id, "offsets": record.cuts}
            yield Violation("a mirror truncates only a topic that already refuses producers", details)


def _truncates_own_records(before: MetadataImage, record: MirroredTopicRecord) -> bool:
    topic = before.topics.by_id.get(record.topic_id)
    old = None if topic is None else topic.mirrored
    orders_truncation = bool(record.cuts) and (old is None or record.cut_epoch > old.cut_epoch)
    follows_source = old is not None and old.state in (MirrorState.PREPARING, MirrorState.MIRRORING)
    return orders_truncation and not follows_source


def _of_partitions(
    before: MetadataImage,
    record: PartitionChangeRecord | PartitionsChangeRecord,
    after: MetadataImage,
    changed: dict[UUID, dict[int, PartitionImage]],
) -> Iterator[Violation]:
    """`changed` has the results of the earlier records. Partitions that share an image are judged once."""
    judged: dict[int, tuple[PartitionImage, PartitionImage]] = {}
    for topic_id, numbers in _named(record):
        topic = before.topics.by_id.get(topic_id)
        latest = changed.setdefault(topic_id, {})
        partitions = () if topic is None else topic.partitions
        for number in numbers:
            if number >= len(partitions):  # created by these records
                continue
            old = latest.get(number) or partitions[number]
            if id(old) not in judged:
                new = changed_partition(old, record, before.leader_epoch_floor)
                judged[id(old)] = old, new
                if invariant := _broken_by(old, new, before, after):
                    yield Violation(
                        invariant, {"topic_id": topic_id, "partition": number, "old": old, "new": new}
                    )
            latest[number] = judged[id(old)][1]


def _named(record: PartitionChangeRecord | PartitionsChangeRecord) -> Iterator[tuple[UUID, Iterator[int]]]:
    if isinstance(record, PartitionChangeRecord):
        yield record.topic_id, iter((record.partition_id,))
        return
    numbers = iter(record.partitions)
    for topic_id, count in zip(record.topics, record.counts, strict=True):
        yield topic_id, islice(numbers, count)


def _broken_by(
    old: PartitionImage, new: PartitionImage, before: MetadataImage, after: MetadataImage
) -> str | None:
    if not _is_nested(new) and _is_nested(old):
        return "the leader is in sync, and in-sync and eligible replicas are distinct replicas"
    if new.has_leader and new.leader != old.leader and new.leader not in (*old.isr, *old.elr):
        # The record that brings a new replica into the ISR may also replace the leader, which vouches for it.
        is_successor = old.has_leader and (old.leader not in new.replicas or old.leader in new.removing)
        if not is_successor and not new.recovering:
            return "a leader is elected from the in-sync or eligible replicas, or marked as unclean"
    for joining in set(new.isr).difference(old.isr):
        if joining in new.offline or not (before.is_active(joining) or after.is_active(joining)):
            return "only an online replica of an active broker joins the ISR"
    if not set(new.elr) <= {*old.isr, *old.elr, *new.isr}:
        return "a replica is eligible only if it was in sync"
    return None


def _is_nested(partition: PartitionImage) -> bool:
    complete = (*partition.isr, *partition.elr)
    is_led_in_sync = not partition.has_leader or partition.leader in partition.isr
    return is_led_in_sync and len(set(complete).intersection(partition.replicas)) == len(complete)

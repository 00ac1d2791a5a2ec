"""The invariants of every image, and of every transition between images.

The simulation and the controller tests check each image. A violation can lose data or leave a partition
offline permanently. Between the steps of a large decision, partitions may still await their election. The
quorum leader completes those elections.
"""

from collections.abc import Iterator

from metadata.delta import MetadataDelta
from metadata.image import MetadataImage, PartitionImage
from metadata.machines import on_one_machine


def image_violations(image: MetadataImage) -> list[str]:
    """The invariants that an image violates."""
    return [
        f"{entry.topic.name}-{entry.number}: {problem} ({entry.partition})"
        for entry in image.topics.partitions()
        for problem in _partition_problems(image, entry.partition)
    ]


def transition_violations(old: MetadataImage, new: MetadataImage) -> list[str]:
    """The invariants that the transition from `old` to `new` violates."""
    return list(_transition_problems(old, new))


def _partition_problems(image: MetadataImage, partition: PartitionImage) -> Iterator[str]:
    replicas = set(partition.replicas)
    isr = set(partition.isr)
    elr = set(partition.elr)
    if not replicas or len(replicas) < len(partition.replicas):
        yield "the replica list is empty or has duplicates"
    if len(isr) < len(partition.isr) or len(elr) < len(partition.elr):
        yield "a replica appears twice in the ISR or ELR"
    if not isr | elr <= replicas:
        yield "the ISR or ELR holds a broker that is not a replica"
    if not {*partition.adding, *partition.removing} <= replicas:
        yield "a reassignment adds or removes a broker that is not a replica"
    if replicas <= set(partition.removing):
        yield "a reassignment leaves no replica"
    if on_one_machine(image.brokers, isr) or on_one_machine(image.brokers, replicas - {*partition.removing}):
        yield "two replicas share a machine"
    if isr & elr:
        yield "a replica is both in sync and eligible"
    if not all(image.is_active(broker_id) for broker_id in isr):
        yield "a fenced or leaving broker is in the ISR"
    if not set(partition.offline) <= replicas - isr - elr:
        yield "an offline replica is in sync, eligible, or no replica"
    if partition.has_leader and partition.leader not in isr:
        yield "the leader is not in the ISR"
    if not partition.has_leader and any(image.is_active(broker_id) for broker_id in isr | elr):
        yield "there is no leader although a replica is eligible"
    if partition.recovering and len(isr) > 1:
        yield "a leader that has not recovered has followers in sync"


def _transition_problems(old: MetadataImage, new: MetadataImage) -> Iterator[str]:
    if new.next_producer_id < old.next_producer_id:
        yield f"producer ids went back from {old.next_producer_id} to {new.next_producer_id}"
    delta = MetadataDelta(old, new)
    for broker_id, (before, after) in delta.brokers.items():
        if before is None or after is None:
            continue
        if after.epoch < before.epoch or (
            after.epoch == before.epoch and after.incarnation != before.incarnation
        ):
            yield f"broker {broker_id} went from epoch {before.epoch} to {after.epoch}"
    for topic in new.topics:
        known = old.topics.by_id.get(topic.topic_id)
        if known is None:
            continue
        if len(topic.partitions) < len(known.partitions):
            yield f"{topic.name} shrank"
        for number, (was, now) in enumerate(zip(known.partitions, topic.partitions, strict=False)):
            for problem in _change_problems(was, now):
                yield f"{topic.name}-{number}: {problem} ({was} -> {now})"


def _change_problems(old: PartitionImage, new: PartitionImage) -> Iterator[str]:
    if old == new:
        return
    if new.partition_epoch <= old.partition_epoch:
        yield "a change did not raise the partition epoch"
    if new.leader_epoch < old.leader_epoch:
        yield "the leader epoch went back"
    if new.leader != old.leader and new.leader_epoch == old.leader_epoch:
        yield "a change of leader did not raise the leader epoch"

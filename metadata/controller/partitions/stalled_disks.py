"""Takes a broker whose disk hangs out of the partitions that can spare the broker.

A broker that every partition can spare is fenced instead (`others_can_take_over`). Any other broker stays
active for the partitions that need it, such as those with a single replica. The broker rejoins the other
partitions once its heartbeats report no stall.
"""

from collections.abc import Generator, Sequence

from metadata.controller.decision import TopicRules, View
from metadata.controller.partitions.bulk_changes import BulkChanges, change_in_steps, find_in_steps
from metadata.controller.partitions.election import Change
from metadata.image import PartitionImage
from metadata.records import MetadataRecord


def can_spare_stalled(view: View, partition: PartitionImage, rules: TopicRules) -> bool:
    """Whether `min.insync.replicas` of the partition's in-sync replicas have working disks."""
    working = sum(view.is_active(replica) and not view.is_stalled(replica) for replica in partition.isr)
    return working >= min(rules.min_isr, len(partition.replicas))


def leave_spared(view: View, broker_id: int) -> Generator[Sequence[MetadataRecord], View, View]:
    """Remove a stalled broker from each ISR that can spare it, in steps. Its leaderships move."""

    def pick(partitions: Sequence[PartitionImage]) -> list[int]:
        return [
            number
            for number, partition in enumerate(partitions)
            if broker_id in partition.isr and len(partition.isr) > 1
        ]

    def begin(now: View) -> BulkChanges:
        return BulkChanges(now, lambda partition, rules: _change(now, partition, rules), now.is_active)

    view, selected = yield from find_in_steps(view, pick, view.image.topics.under(broker_id))
    return (yield from change_in_steps(view, selected, pick, begin))


def _change(view: View, partition: PartitionImage, rules: TopicRules) -> Change:
    if not can_spare_stalled(view, partition, rules):
        return Change(partition.isr)
    return Change(tuple(replica for replica in partition.isr if not view.is_stalled(replica)))

"""Decides whether a broker whose disk hangs may hand over its work for a while."""

from collections.abc import Generator, Sequence

from metadata.controller.decision import View
from metadata.controller.partitions.bulk_changes import EFFORT_PER_STEP, TOPIC_COST
from metadata.records import MetadataRecord


def others_can_take_over(
    view: View, broker_id: int
) -> Generator[Sequence[MetadataRecord], View, tuple[View, bool]]:
    """Whether each partition of this broker has `min.insync.replicas` in sync elsewhere, and the latest view.

    False if the broker has an unreplicated partition, which the page cache may still serve, or no partition.
    """
    topics = view.image.topics
    effort = 0
    for listed, numbers in topics.under(broker_id):
        if effort >= EFFORT_PER_STEP:
            view = yield ()
            effort = 0
        effort += TOPIC_COST + len(numbers)
        topic = view.image.topics.by_id.get(listed.topic_id)
        if topic is None:
            continue
        min_isr = view.rules(topic.name).min_isr
        # Partitions that are alike are checked once.
        states = {(topic.partitions[number].replicas, topic.partitions[number].isr) for number in numbers}
        for replicas, isr in states:
            if sum(replica != broker_id and view.is_active(replica) for replica in isr) < min(
                min_isr, len(replicas)
            ):
                return view, False
    return view, topics.has(broker_id)

"""Decides whether a broker whose disk hangs may hand over its work for a while."""

from __future__ import annotations

from metadata.controller.decision import View


def others_can_take_over(view: View, broker_id: int) -> bool:
    """Whether each partition of this broker has `min.insync.replicas` in sync elsewhere.

    False if the broker has an unreplicated partition, which the page cache may still serve, or no partition.
    """
    configured = {resource.name for resource in view.image.configs.by_resource}
    # Partitions that are alike are checked once. The empty name stands for all topics without configs.
    states = {
        (partition.replicas, partition.isr, topic.name if topic.name in configured else "")
        for topic in view.image.topics
        for partition in topic.partitions
        if broker_id in partition.replicas
    }
    others = {each for each in view.image.brokers if each != broker_id and view.is_active(each)}
    return bool(states) and all(
        len(others.intersection(isr)) >= min(view.rules(topic).min_isr, len(replicas))
        for replicas, isr, topic in states
    )

"""Decides which brokers take new replicas.

Automatic placement leaves the other brokers out, and manual assignments may not add them. Their present
replicas stay where they are.
"""

from metadata.image import BrokerImage, MetadataImage


def why_no_new_replicas(image: MetadataImage, broker: BrokerImage) -> str | None:
    """The reason why the broker takes no new replicas, or None. The reason follows "broker N" in messages."""
    if image.autopilot.drain_of(broker.broker_id) is not None:
        return "is drained"
    if broker.log_dirs and set(broker.log_dirs) <= set(broker.cordoned_log_dirs):
        return "has only cordoned log directories"
    return None


def takes_new_replicas(image: MetadataImage, broker: BrokerImage) -> bool:
    """Whether new replicas may be placed on the broker. A fenced broker may take some."""
    return why_no_new_replicas(image, broker) is None

"""The replicas and the `min.insync.replicas` of a topic for which nobody has chosen them.

Such a topic gets one replica on each machine, up to three, and grows when machines arrive. Its minimum is 1
until each partition has three replicas in sync, and 2 from then on.

The minimum is stored (`TopicImage.default_min_isr`), and never computed from the replicas. New replicas count
before they are in sync, so a computed minimum would stop the writes of a growing topic. And the controller,
which decides who may lead, could apply another minimum than the leader, which decides what is committed.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from metadata.image import MetadataImage, PartitionImage
from metadata.levels import FOUNDING, Level, allows
from metadata.machines import count_machines
from metadata.new_replicas import takes_new_replicas
from metadata.topic_image import GROWN_MIN_ISR, GROWN_REPLICAS

MIN_ISR: Final = "min.insync.replicas"
DEFAULT_FACTOR: Final = "default.replication.factor"

_NO_DEFAULTS: Final[Mapping[str, str]] = MappingProxyType({})
_RAISED_DEFAULTS: Final[Mapping[str, str]] = MappingProxyType({MIN_ISR: str(GROWN_MIN_ISR)})


def has_safe_factor(image: MetadataImage) -> bool:
    """Whether new topics get up to three replicas. A new cluster does not wait for its level with that."""
    return allows(image, Level.SAFE_DEFAULTS) or FOUNDING in image.features


def possible_factor(image: MetadataImage) -> int:
    """The machines that take new replicas: at least one, and at most three. A machine may be down."""
    machines = set[int]()
    for broker in image.brokers.values():
        if takes_new_replicas(image, broker):
            machines.add(broker.machine)
            if len(machines) == GROWN_REPLICAS:
                break
    return max(1, len(machines))


def factor_to_follow(image: MetadataImage, partition: PartitionImage, *, default: int) -> int:
    """The factor that a new topic names to be as durable as a partition; -1 if the `default` is enough.

    The cluster refuses a factor above the machines that take new replicas, as during a drain.
    """
    machines = count_machines(
        broker for broker in image.brokers.values() if takes_new_replicas(image, broker)
    )
    factor = min(partition.target_factor, machines)
    return factor if factor > default else -1


def has_unchosen_min_isr(image: MetadataImage) -> bool:
    """Whether the cluster's minimum is the 1 that each cluster stores by itself below level 18."""
    return image.configs.cluster_defaults.get(MIN_ISR) == "1" and not allows(image, Level.SAFE_DEFAULTS)


def first_min_isr(image: MetadataImage, replicas: int) -> int | None:
    """The `default_min_isr` of a topic that is created with so many replicas."""
    if replicas >= GROWN_REPLICAS and allows(image, Level.SAFE_DEFAULTS):
        return GROWN_MIN_ISR
    return None


def defaults_for(default_min_isr: int | None) -> Mapping[str, str]:
    """`ConfigLayers.defaults` for a topic with this `default_min_isr`. Equal values give the same object."""
    return _RAISED_DEFAULTS if default_min_isr == GROWN_MIN_ISR else _NO_DEFAULTS


def topic_defaults(image: MetadataImage, name: str | None) -> Mapping[str, str]:
    """`ConfigLayers.defaults` for a topic, which need not exist."""
    topic = None if name is None else image.topics.get(name)
    return defaults_for(None if topic is None else topic.default_min_isr)

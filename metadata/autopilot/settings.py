"""The autopilot's settings, and the shape to which it lets topics grow."""

from collections.abc import Mapping

import msgspec

from metadata.configs.autopilot_keys import ENABLE, PAUSED, RATE, REPLACE_AFTER, STABILIZATION
from metadata.configs.keys import ConfigKey, ConfigLayers, value_of
from metadata.durability import possible_factor
from metadata.image import IDLE_AUTOPILOT, MetadataImage, TopicImage
from metadata.levels import FOUNDING, Level, allows
from metadata.records import TopicOrigin
from metadata.topic_image import GROWN_REPLICAS
from metadata.topic_index import Trait


class AutopilotSettings(msgspec.Struct, frozen=True):
    """The keys of `metadata.configs.autopilot_keys`. Times are seconds."""

    is_enabled: bool
    is_paused: bool
    replace_after: float
    stabilization: float
    rate: int

    @classmethod
    def of(cls, image: MetadataImage, static: Mapping[str, str]) -> AutopilotSettings:
        """The cluster's values, and else those of this node's file."""
        layers = ConfigLayers(cluster=image.configs.cluster_defaults, static=static)

        def number(key: ConfigKey) -> int:
            value = value_of(key, layers)
            assert isinstance(value, int), key.name
            return value

        seconds = number(REPLACE_AFTER) / 1000, number(STABILIZATION) / 1000
        return cls(is_enabled(image), is_true(image, PAUSED), *seconds, number(RATE))


def is_true(image: MetadataImage, key: ConfigKey) -> bool:
    """Whether the cluster's value of a switch is true. Files do not count, so that all nodes agree."""
    defaults = image.configs.cluster_defaults
    return key.name in defaults and bool(value_of(key, ConfigLayers(cluster=defaults)))


def is_enabled(image: MetadataImage) -> bool:
    """Whether the autopilot is on."""
    return is_true(image, ENABLE) and allows(image, Level.SELF_MANAGEMENT)


def is_engaged(image: MetadataImage) -> bool:
    """Whether the autopilot is on, or has a drain, a move or the defaults of topics to look after."""
    return image.autopilot != IDLE_AUTOPILOT or is_enabled(image) or _has_unsettled_topics(image)


def _has_unsettled_topics(image: MetadataImage) -> bool:
    topics = image.topics
    if not allows(image, Level.SAFE_DEFAULTS):
        return False
    may_grow = topics.has(Trait.GROWING) and topics.fewest_replicas < possible_factor(image)
    return may_grow or topics.has(Trait.MIN_ISR_UNSETTLED)


def grows(topic: TopicImage) -> bool:
    """Whether the topic named no replication factor. Of older topics, those with one replica count so."""
    if topic.origin is TopicOrigin.UNKNOWN:
        return topic.internal or topic.replication_factor == 1
    return topic.origin is not TopicOrigin.NAMED


def awaits_replicas(image: MetadataImage, topic: TopicImage) -> bool:
    """Whether the topic is going to get three replicas, and has not had them in sync yet."""
    if 0 in topic.placed or topic.origin is TopicOrigin.GROWN:
        return False
    if FOUNDING in image.features:
        return topic.origin is TopicOrigin.UNNAMED
    return topic.is_growing or (is_enabled(image) and grows(topic))


def wanted_factor(topic: TopicImage) -> int:
    """The replication factor to which the topic grows; 0 if the topic stays as it is."""
    return max(topic.wanted_replicas, GROWN_REPLICAS if grows(topic) else 0)


def is_grown(topic: TopicImage) -> bool:
    """Whether each partition has three replicas in sync, and none is moving."""
    return all(
        len(partition.isr) >= GROWN_REPLICAS and not partition.adding and not partition.removing
        for partition in topic.partitions
    )


def is_newly_grown(topic: TopicImage) -> bool:
    """Whether a topic that named no factor has three replicas in sync for the first time."""
    return topic.origin is not TopicOrigin.GROWN and grows(topic) and is_grown(topic)


def min_isr_rises(topic: TopicImage) -> bool:
    """Whether the topic's default minimum is due to become 2."""
    return topic.min_isr_may_rise and is_grown(topic)


def min_isr_falls(topic: TopicImage) -> bool:
    """Whether the topic's default minimum is due to become 1, as no partition keeps three replicas."""
    return topic.min_isr_may_fall and all(
        partition.target_factor < GROWN_REPLICAS for partition in topic.partitions
    )

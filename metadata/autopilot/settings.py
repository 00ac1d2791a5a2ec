"""The autopilot's settings, and the shape to which it lets topics grow."""

from collections.abc import Mapping
from typing import Final

import msgspec

from metadata.configs.autopilot_keys import ENABLE, PAUSED, RATE, REPLACE_AFTER, STABILIZATION
from metadata.configs.keys import ConfigKey, ConfigLayers, value_of
from metadata.image import IDLE_AUTOPILOT, MetadataImage, TopicImage
from metadata.levels import Level, allows
from metadata.records import TopicOrigin

GROWN_REPLICAS: Final = 3
GROWN_MIN_ISR: Final = 2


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
    """Whether the autopilot is on, or has a drain or a move to look after."""
    return image.autopilot != IDLE_AUTOPILOT or is_enabled(image)


def grows(topic: TopicImage) -> bool:
    """Whether the topic named no replication factor. Of older topics, those with one replica count so."""
    if topic.origin is TopicOrigin.UNKNOWN:
        return topic.internal or topic.replication_factor == 1
    return topic.origin is not TopicOrigin.NAMED


def wanted_factor(topic: TopicImage) -> int:
    """The replication factor to which the topic grows; 0 if the topic stays as it is."""
    return max(topic.wanted_replicas, GROWN_REPLICAS if grows(topic) else 0)


def is_grown(topic: TopicImage) -> bool:
    """Whether each partition has three replicas in sync, and none is moving."""
    return all(
        len(each.isr) >= GROWN_REPLICAS and not each.adding and not each.removing for each in topic.partitions
    )

"""Chooses the configs of a mirrored topic: the source's effective values, also the inherited ones."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kafkawire.private.mirrored_configs import KEYS_OF_A_TIERED_COPY, PREFIXES_OF_ONE_CLUSTER
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, validate_topic_config, value_of
from metadata.configs.validation_keys import VALIDATION
from metadata.durability import MIN_ISR

_OF_DURABILITY: Final = ("flush.messages", "flush.ms", "unclean.leader.election.enable")
"""Keys whose lower value is safer."""
_OF_THE_REGISTRY: Final = frozenset(key.name for key in VALIDATION)
"""Keys that would refuse every producer unless the mirror also copies the schemas."""
_OLD_TIMESTAMP_LIMIT: Final = "message.timestamp.difference.max.ms"
_TIMESTAMP_LIMITS: Final = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")


class SourceConfig(NamedTuple):
    """A topic's value at the source. `is_own` tells an override from an inherited value."""

    name: str
    text: str
    is_own: bool


class ConfigPlan(NamedTuple):
    """`changes` are as in `SourceTopic`. `left_out` are the overrides that this cluster does not take."""

    changes: dict[str, str | None]
    left_out: tuple[str, ...]
    min_isr: int


def plan_configs(
    source: Iterable[SourceConfig], layers: ConfigLayers, *, has_schemas: bool = False
) -> ConfigPlan:
    """The changes for a copy with these layers. `min.insync.replicas` depends on the copy's replicas."""
    configs = {config.name: config for config in source}
    old = configs.pop(_OLD_TIMESTAMP_LIMIT, None)
    if old:  # Kafka before 4.0
        for name in _TIMESTAMP_LIMITS:
            if name not in configs or (old.is_own and not configs[name].is_own):
                configs[name] = old._replace(name=name)
    changes: dict[str, str | None] = {}
    left_out = []
    min_isr = 1
    defaults = layers._replace(topic={})
    for name in layers.topic.keys() - configs.keys():
        if name in TOPIC_KEYS and TOPIC_KEYS[name].hides_default:  # the source lists it only while it is set
            changes[name] = None
    if value_of(TOPIC_KEYS["remote.storage.enable"], layers):
        configs = {name: config for name, config in configs.items() if name not in KEYS_OF_A_TIERED_COPY}
    for name, text, is_own in configs.values():
        value = _accepted(name, text)
        lacks_schemas = name in _OF_THE_REGISTRY and not has_schemas
        if value is None or lacks_schemas:
            if is_own:
                left_out.append(name)
        elif name == MIN_ISR:
            min_isr = int(text)
        else:
            wanted = text if is_own or _replaces_default(name, value, defaults) else None
            if wanted != layers.topic.get(name):
                changes[name] = wanted
    return ConfigPlan(changes, tuple(left_out), min_isr)


def _replaces_default(name: str, inherited: object, defaults: ConfigLayers) -> bool:
    """Whether the source's default counts. It never makes a copy less durable than this cluster's topics."""
    default = value_of(TOPIC_KEYS[name], defaults)
    if name in _OF_DURABILITY and isinstance(inherited, int) and isinstance(default, int):
        return inherited < default
    return inherited != default


def _accepted(name: str, text: str) -> object:
    """The parsed value, or None if a copy cannot have it."""
    if name not in TOPIC_KEYS or name.startswith(PREFIXES_OF_ONE_CLUSTER):
        return None
    try:
        return validate_topic_config(name, text)
    except KafkaError:
        return None

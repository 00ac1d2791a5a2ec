"""The table of configuration keys, used for parsing, validation, DescribeConfigs and the docs.

A topic key is resolved in this order: topic override, dynamic broker config, dynamic cluster default, static
config, default. The layers below the topic use broker keys, such as `log.retention.ms` for `retention.ms`.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.broker_keys import BROKER_KEYS, NODE_KEY_GROUPS
from metadata.configs.client_metrics_keys import CLIENT_METRICS_KEYS
from metadata.configs.foreign_keys import find_broker_key, plugin_key
from metadata.configs.group_keys import CONSUMER
from metadata.configs.iceberg_keys import ICEBERG
from metadata.configs.near_names import near_name
from metadata.configs.share_keys import SHARE, SHARE_LIMITS
from metadata.configs.takeover_keys import LAST_SYNONYMS
from metadata.configs.topic_keys import DEAD_LETTERS, RECORDS, REPLICATION, RETENTION, SEGMENTS, TIERING
from metadata.configs.types import (
    ConfigKey,
    ConfigSource,
    ConfigType,
    ConfigValue,
    KeyScope,
    Synonym,
    UpdateMode,
    format_value,
    invalid_value,
    parse_value,
)
from metadata.configs.validation_keys import VALIDATION

__all__ = [
    "BROKER_KEYS",
    "GROUP_KEYS",
    "NODE_KEY_GROUPS",
    "TOPIC_KEYS",
    "TOPIC_KEY_GROUPS",
    "ConfigKey",
    "ConfigLayers",
    "ConfigSource",
    "ConfigSynonym",
    "ConfigType",
    "ConfigValue",
    "KeyScope",
    "ResolvedConfig",
    "UpdateMode",
    "broker_key",
    "client_metrics_key",
    "format_value",
    "group_key",
    "near_topic_key",
    "parse_value",
    "resolve",
    "resolve_broker",
    "resolve_client_metrics",
    "resolve_cluster_defaults",
    "resolve_group",
    "resolve_topic",
    "topic_config",
    "topic_key",
    "validate_group_configs",
    "validate_topic_config",
    "validate_topic_configs",
    "value_of",
]

TOPIC_KEY_GROUPS: Final[tuple[tuple[str, tuple[ConfigKey, ...]], ...]] = (
    ("Retention and compaction", RETENTION),
    ("Segments and files", SEGMENTS),
    ("Records", RECORDS),
    ("Replication", REPLICATION),
    ("Tiered storage", TIERING),
    ("Dead letters", DEAD_LETTERS),
    ("Schema validation", VALIDATION),
    ("Iceberg tables", ICEBERG),
)

TOPIC_KEYS: Final[Mapping[str, ConfigKey]] = MappingProxyType(
    {key.name: key for _, keys in TOPIC_KEY_GROUPS for key in keys}
)
"""Every key that a topic can have, by name."""

GROUP_KEYS: Final[Mapping[str, ConfigKey]] = MappingProxyType({key.name: key for key in (*CONSUMER, *SHARE)})
"""Every key that a group can have, by name."""

GROUP_LIMITS: Final = {
    "consumer.session.timeout.ms": (
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    "consumer.heartbeat.interval.ms": (
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    "consumer.assignment.interval.ms": (
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
    ),
    **SHARE_LIMITS,
}
"""The node keys with the smallest and the largest value of each group key."""

_TOPIC_KEY_OF: Final = {synonym.name: key.name for key in TOPIC_KEYS.values() for synonym in key.synonyms}
_MAX_PROBLEMS: Final = 5
"""Limit of the mistakes listed in one error message."""
_COMPACTION_LAGS: Final = ("min.compaction.lag.ms", "max.compaction.lag.ms")
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})


class ConfigLayers(NamedTuple):
    """The sources of config values, highest precedence first.

    Each maps keys to text. `topic` holds topic or group keys; the other layers hold broker keys.
    `defaults` replace the defaults of the key tables with the metadata's (`metadata.durability`).
    """

    topic: Mapping[str, str] = _NOTHING
    broker: Mapping[str, str] = _NOTHING
    cluster: Mapping[str, str] = _NOTHING
    static: Mapping[str, str] = _NOTHING
    defaults: Mapping[str, str] = _NOTHING


class ConfigSynonym(NamedTuple):
    """A key's value in one source, as DescribeConfigs lists it."""

    name: str
    text: str | None
    source: ConfigSource


class ResolvedConfig(msgspec.Struct, frozen=True):
    """A key's effective value and source. `synonyms` lists all its values, in order of precedence."""

    key: ConfigKey
    value: ConfigValue
    source: ConfigSource
    synonyms: tuple[ConfigSynonym, ...]

    @property
    def name(self) -> str:
        return self.key.name

    @property
    def text(self) -> str | None:
        """The value as text, in the key's own unit."""
        return format_value(self.value)

    @property
    def is_listed(self) -> bool:
        """Whether responses to clients include the key. A missing throttle shows that none is set."""
        return not self.key.hides_default or self.source is not ConfigSource.DEFAULT_CONFIG


def topic_key(name: str) -> ConfigKey:
    """The topic key of that name. Raises KafkaError(INVALID_CONFIG)."""
    key = TOPIC_KEYS.get(name)
    if key is None:
        near = near_topic_key(name)
        hint = f". Did you mean {near}?" if near else ""
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown topic config name: {name}{hint}")
    return key


def near_topic_key(name: str) -> str | None:
    """The topic key that an unknown name probably means. The name may be its synonym for brokers."""
    return _TOPIC_KEY_OF.get(name) or near_name(name, TOPIC_KEYS)


def client_metrics_key(name: str) -> ConfigKey:
    """The key of a client metrics subscription. Raises KafkaError(INVALID_REQUEST), as Kafka does."""
    key = CLIENT_METRICS_KEYS.get(name)
    if key is None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown client metrics configuration: {name}")
    return key


def group_key(name: str) -> ConfigKey:
    """Look up a group key by name. Raises KafkaError(INVALID_CONFIG)."""
    key = GROUP_KEYS.get(name)
    if name.startswith("streams."):
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name} is for streams groups, which are not supported")
    if key is None:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown group config name: {name}")
    return key


def broker_key(name: str) -> ConfigKey:
    """Look up a node key by name. Raises KafkaError(INVALID_CONFIG)."""
    key = find_broker_key(name)
    if key is None:
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown broker config name: {name}")
    return key


def validate_topic_config(name: str, value: str) -> ConfigValue:
    """The typed value of one topic key.

    Raises KafkaError(INVALID_CONFIG) for an unknown key or a bad value.
    """
    return parse_value(topic_key(name), value)


def validate_topic_configs(overrides: Mapping[str, str]) -> None:
    """Check a topic's overrides, singly and together. Raises KafkaError(INVALID_CONFIG)."""
    if not overrides:  # the common case when thousands of topics are created
        return
    if problems := list(islice(_topic_problems(overrides), _MAX_PROBLEMS)):
        raise KafkaError(ErrorCode.INVALID_CONFIG, "; ".join(problems))
    layers = ConfigLayers(overrides)
    low, high = (value_of(TOPIC_KEYS[name], layers) for name in _COMPACTION_LAGS)
    if isinstance(low, int) and isinstance(high, int) and low > high:
        problem = f"must not exceed max.compaction.lag.ms ({high})"
        raise invalid_value(TOPIC_KEYS["min.compaction.lag.ms"], str(low), problem)


def _topic_problems(overrides: Mapping[str, str]) -> Iterator[str]:
    for name, text in overrides.items():
        try:
            validate_topic_config(name, text)
        except KafkaError as error:
            yield error.message


def validate_group_configs(overrides: Mapping[str, str], static: Mapping[str, str]) -> None:
    """Check a group's overrides, singly and together, against the node's limits.

    Follows Kafka's `GroupConfig.validate`. Raises KafkaError(INVALID_CONFIG).
    """
    values = {
        name: _number(GROUP_KEYS[name], ConfigLayers(overrides, static=static)) for name in GROUP_LIMITS
    }
    for name, (low, high) in GROUP_LIMITS.items():
        if name not in overrides:
            continue
        least, most = (
            _number(BROKER_KEYS[key_name], ConfigLayers(static=static)) for key_name in (low, high)
        )
        if not least <= values[name] <= most:
            bound = (
                f"greater than or equal to {low}" if values[name] < least else f"less than or equal to {high}"
            )
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name} must be {bound}: from {least} to {most}")
    for kind in ("consumer", "share"):
        session = f"{kind}.session.timeout.ms"
        heartbeat = f"{kind}.heartbeat.interval.ms"
        if overrides.keys() & {session, heartbeat} and values[session] <= values[heartbeat]:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{session} must be greater than {heartbeat}")


def _number(key: ConfigKey, layers: ConfigLayers) -> int:
    value = resolve(key, layers).value
    assert isinstance(value, int), key.name
    return value


def resolve(key: ConfigKey, layers: ConfigLayers) -> ResolvedConfig:
    """Resolve a key in its layers, which must have been validated. An invalid value raises KafkaError."""
    layer_values = list(_layer_values(key, layers))
    found = [ConfigSynonym(name, text, source) for name, text, source, _ in layer_values]
    if not layer_values:
        return ResolvedConfig(key, key.default, ConfigSource.DEFAULT_CONFIG, _default_synonym(key))
    if found[-1].source is not ConfigSource.DEFAULT_CONFIG:
        found += _default_synonym(key)
    return ResolvedConfig(key, value_of(key, layers), found[0].source, tuple(found))


def value_of(key: ConfigKey, layers: ConfigLayers) -> ConfigValue:
    """Like `resolve`, but return only the value."""
    for name, text, _, factor in _layer_values(key, layers):
        owner = key if name == key.name else BROKER_KEYS[name]
        return _scaled(parse_value(owner, text), factor)
    return key.default


def resolve_topic(layers: ConfigLayers) -> dict[str, ResolvedConfig]:
    """Every topic key with its value, as DescribeConfigs shows it for a topic."""
    return {name: resolve(key, layers) for name, key in TOPIC_KEYS.items()}


def resolve_broker(layers: ConfigLayers) -> dict[str, ResolvedConfig]:
    """Every node key with its value, as DescribeConfigs shows it for a broker; `layers.topic` is not used."""
    names = dict.fromkeys((*BROKER_KEYS, *layers.static, *layers.cluster, *layers.broker))
    return {name: resolve(find_broker_key(name) or plugin_key(name), layers) for name in names}


def resolve_client_metrics(values: Mapping[str, str]) -> dict[str, ResolvedConfig]:
    """Every key of a client metrics subscription, as DescribeConfigs shows it."""
    resolved = {
        name: ResolvedConfig(key, key.default, ConfigSource.DEFAULT_CONFIG, ())
        for name, key in CLIENT_METRICS_KEYS.items()
    }
    source = ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG
    for name, text in values.items():
        key = client_metrics_key(name)
        resolved[name] = ResolvedConfig(
            key, parse_value(key, text), source, (ConfigSynonym(name, text, source),)
        )
    return resolved


def resolve_cluster_defaults(defaults: Mapping[str, str]) -> dict[str, ResolvedConfig]:
    """The dynamic cluster-wide defaults, as DescribeConfigs shows them.

    Per-broker and static configs are ignored.
    """
    resolved = resolve_broker(ConfigLayers(cluster=defaults))
    return {
        name: msgspec.structs.replace(config, synonyms=config.synonyms[:1])
        for name, config in resolved.items()
        if config.source is ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG
    }


def resolve_group(layers: ConfigLayers) -> dict[str, ResolvedConfig]:
    """Every key of a group with its value, as DescribeConfigs shows it."""
    return {name: resolve(key, layers) for name, key in GROUP_KEYS.items()}


def topic_config(
    overrides: Mapping[str, str],
    broker: Mapping[str, str] = _NOTHING,
    cluster: Mapping[str, str] = _NOTHING,
    static: Mapping[str, str] = _NOTHING,
    defaults: Mapping[str, str] = _NOTHING,
) -> dict[str, ConfigValue]:
    """The typed value of every topic key, by name."""
    layers = ConfigLayers(overrides, broker, cluster, static, defaults)
    return {name: value_of(key, layers) for name, key in TOPIC_KEYS.items()}


def _layer_values(key: ConfigKey, layers: ConfigLayers) -> Iterator[tuple[str, str, ConfigSource, int]]:
    """The key's values in all layers: name, text, source, and the factor to the key's unit."""
    if KeyScope.TOPIC in key.scope or KeyScope.GROUP in key.scope:
        if key.name in layers.topic:
            of_topic = KeyScope.TOPIC in key.scope
            source = ConfigSource.DYNAMIC_TOPIC_CONFIG if of_topic else ConfigSource.DYNAMIC_GROUP_CONFIG
            yield key.name, layers.topic[key.name], source, 1
        names: tuple[Synonym, ...] = key.synonyms + LAST_SYNONYMS.get(key.name, ())
    else:
        names = (Synonym(key.name),)
    below = (
        (layers.broker, ConfigSource.DYNAMIC_BROKER_CONFIG),
        (layers.cluster, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
        (layers.static, ConfigSource.STATIC_BROKER_CONFIG),
        (layers.defaults, ConfigSource.DEFAULT_CONFIG),
    )
    for name, factor in names:
        for values, source in below:
            if name in values:
                yield name, values[name], source, factor


def _default_synonym(key: ConfigKey) -> tuple[ConfigSynonym, ...]:
    """The default as a synonym, under its broker key. A null default is omitted, as in Kafka."""
    synonyms = (BROKER_KEYS[name] for name, _ in key.synonyms)
    carrier = next((synonym for synonym in synonyms if synonym.default is not None), key)
    if carrier.default is None:
        return ()
    return (ConfigSynonym(carrier.name, format_value(carrier.default), ConfigSource.DEFAULT_CONFIG),)


def _scaled(value: ConfigValue, factor: int) -> ConfigValue:
    if factor == 1 or not isinstance(value, int):
        return value
    return -1 if value < 0 else value * factor

"""Finds the keys that differ from their default, or between brokers or topics."""

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kraft.admin.operations.configs.reading import ConfigList, ConfigScope, DescribedConfig, describe_configs
from kraft.admin.operations.target import Target
from kraft.client.admin import Admin

IDENTITY_KEYS: Final = frozenset(
    {
        "advertised.listeners",
        "advertised.node.listener",
        "broker.id",
        "broker.rack",
        "controller.quorum.bootstrap.servers",
        "controller.quorum.standalone",
        "listeners",
        "log.dir",
        "log.dirs",
        "metadata.log.dir",
        "node.id",
        "node.listener",
        "process.roles",
    }
)
"""Keys in which brokers are meant to differ. `--init` and `--join` set the two keys of the quorum."""


class ConfigVariant(msgspec.Struct, frozen=True):
    """A value, and the names of the resources that have this value."""

    value: str | None
    is_default: bool
    names: tuple[str, ...]


class ConfigDifference(msgspec.Struct, frozen=True):
    """A key with its values, the most common first. With several `variants`, the resources differ.

    `is_identity` marks IDENTITY_KEYS. The values of a `sensitive` key are hidden, and cannot be compared.
    """

    key: str
    default: str | None
    variants: tuple[ConfigVariant, ...]
    is_identity: bool
    sensitive: bool


class ConfigComparison(msgspec.Struct, frozen=True):
    """The keys in which the resources `names` differ from the default or from each other."""

    scope: ConfigScope
    names: tuple[str, ...]
    differences: tuple[ConfigDifference, ...]
    gaps: tuple[str, ...]


async def compare_configs(
    target: Target, scope: ConfigScope, names: Sequence[str] | None = None
) -> ConfigComparison:
    """Compare the named resources, or else all resources of a scope."""
    comparison = comparison_of(await describe_configs(target, scope, names))
    if scope is not ConfigScope.BROKER or names:
        return comparison
    return replace(comparison, gaps=comparison.gaps + await _fenced_brokers(target))


async def _fenced_brokers(target: Target) -> tuple[str, ...]:
    """A gap for each registered broker that the metadata leave out."""
    try:
        brokers = await Admin(target.cluster, target.timeout).brokers()
    except KafkaError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return ()  # before Kafka 2.8, a broker that is down has no registration
    return tuple(
        f"broker {broker.node_id} is down, so its settings are unknown" for broker in brokers if broker.fenced
    )


def comparison_of(described: ConfigList) -> ConfigComparison:
    """Compare described resources. A resource that lacks a key is left out of that key's variants."""
    by_key: dict[str, dict[str, DescribedConfig]] = {}
    for resource in described.resources:
        for config in resource.configs:
            by_key.setdefault(config.key, {})[resource.name] = config
    compared = (_difference(key, by_key[key]) for key in sorted(by_key))
    differences = tuple(
        difference
        for difference in compared
        if len(difference.variants) > 1 or not difference.variants[0].is_default
    )
    names = tuple(resource.name for resource in described.resources)
    return ConfigComparison(described.scope, names, differences, described.gaps)


def _difference(key: str, configs: dict[str, DescribedConfig]) -> ConfigDifference:
    holders: dict[str | None, list[str]] = {}
    for name, config in configs.items():
        holders.setdefault(config.value, []).append(name)
    variants = tuple(
        ConfigVariant(value, any(configs[name].is_default for name in names), tuple(names))
        for value, names in sorted(holders.items(), key=lambda item: -len(item[1]))
    )
    default = next((config.default for config in configs.values() if config.default is not None), None)
    sensitive = any(config.sensitive for config in configs.values())
    return ConfigDifference(key, default, variants, key in IDENTITY_KEYS, sensitive)

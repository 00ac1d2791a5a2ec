"""Keys of client metrics subscriptions (KIP-714)."""

from typing import Final

import msgspec

from metadata.configs.types import (
    Anything,
    Between,
    ConfigKey,
    ConfigType,
    ConfigValue,
    KeyScope,
    UpdateMode,
    Validator,
)

_SELECTORS: Final = (
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
)


class ClientSelectors(msgspec.Struct, frozen=True):
    """A list of `selector=pattern`."""

    def problem(self, value: ConfigValue) -> str | None:
        if isinstance(value, tuple):
            for item in value:
                if item.count("=") != 1 or item.partition("=")[0].strip() not in _SELECTORS:
                    return f"Each value must be selector=pattern, with one of: {', '.join(_SELECTORS)}"
        return None

    def __str__(self) -> str:
        return "selector=pattern,..."


def _key(name: str, kind: ConfigType, default: ConfigValue, doc: str, limits: Validator) -> ConfigKey:
    return ConfigKey(
        name, kind, default, doc, limits=limits, scope=KeyScope.CLIENT_METRICS, update=UpdateMode.CLUSTER_WIDE
    )


CLIENT_METRICS_KEYS: Final = {
    key.name: key
    for key in (
        _key("metrics", ConfigType.LIST, (), "Prefixes of the metrics to collect, or `*`.", Anything()),
        _key("interval.ms", ConfigType.INT, 300_000, "Interval between pushes.", Between(100, 3_600_000)),
        _key("match", ConfigType.LIST, (), "Clients that the subscription applies to.", ClientSelectors()),
    )
}

"""The autopilot's keys. Each has one value for the whole cluster."""

from typing import Final

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import (
    LONG_MAX,
    Anything,
    Between,
    ConfigKey,
    ConfigType,
    ConfigValue,
    KeyScope,
    UpdateMode,
    Validator,
)


def _key(name: str, kind: ConfigType, default: ConfigValue, doc: str, limits: Validator) -> ConfigKey:
    return broker_setting(
        name, kind, default, f"Ours. {doc}", limits, update=UpdateMode.CLUSTER_WIDE, scope=KeyScope.NODE
    )


ENABLE: Final = _key(
    "autopilot.enable",
    ConfigType.BOOLEAN,
    False,
    "Whether the active controller manages voters and replicas. A `true` in its file becomes the cluster's "
    "value, unless the cluster has a value.",
    Anything(),
)
PAUSED: Final = _key(
    "autopilot.paused",
    ConfigType.BOOLEAN,
    False,
    "Whether the autopilot is paused, and starts no new actions. "
    "`kraft autopilot pause` and `resume` change this setting.",
    Anything(),
)
REPLACE_AFTER: Final = _key(
    "autopilot.replace.after.ms",
    ConfigType.LONG,
    900_000,
    "Time for which a node must be down before its replicas are replaced, and it is replaced as a voter.",
    Between(1000, LONG_MAX),
)
STABILIZATION: Final = _key(
    "autopilot.stabilization.ms",
    ConfigType.LONG,
    5000,
    "Time for which a node must be up before it gets replicas or a vote.",
    Between(0, LONG_MAX),
)
RATE: Final = _key(
    "autopilot.move.bytes.per.second",
    ConfigType.LONG,
    32 * 1024 * 1024,
    "Bytes per second that a broker sends, and that it receives, for the autopilot's moves.",
    Between(1024, 2**50),
)

AUTOPILOT: Final = (ENABLE, PAUSED, REPLACE_AFTER, STABILIZATION, RATE)

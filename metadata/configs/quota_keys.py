"""Keys for the windows in which client quotas are measured."""

from typing import Final

from metadata.configs.node_keys import broker_setting, controller_setting
from metadata.configs.types import INT_MAX, Between, ConfigType

_POSITIVE: Final = Between(1, INT_MAX)

QUOTAS: Final = (
    broker_setting(
        "quota.window.num",
        ConfigType.INT,
        11,
        "Number of windows over which a client's bytes, request time and new connections are measured.",
        _POSITIVE,
    ),
    broker_setting(
        "quota.window.size.seconds",
        ConfigType.INT,
        1,
        "Length of one such window, and the longest wait for request time or for a connection.",
        _POSITIVE,
    ),
    controller_setting(
        "controller.quota.window.num",
        ConfigType.INT,
        11,
        "Number of windows whose `controller_mutation_rate` a client may use in one burst.",
        _POSITIVE,
    ),
    controller_setting(
        "controller.quota.window.size.seconds", ConfigType.INT, 1, "Length of one such window.", _POSITIVE
    ),
)

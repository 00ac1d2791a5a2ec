"""The configuration keys with which a cluster begins on the log directories of Apache Kafka."""

from typing import Final

from metadata.configs.node_keys import node_setting
from metadata.configs.types import ConfigType

TAKE_OVER: Final = "takeover.enable"
WITHOUT_NODES: Final = "takeover.without.nodes"

TAKEOVER: Final = (
    node_setting(
        TAKE_OVER,
        ConfigType.BOOLEAN,
        False,
        "Ours. `--take-over`: starts on the log directories of a stopped Apache Kafka. "
        "The setting may stay after the takeover.",
    ),
    node_setting(
        WITHOUT_NODES,
        ConfigType.LIST,
        (),
        "Ours. Ids of Kafka's nodes that a takeover does not wait for. Set the same ids on all nodes.",
    ),
)

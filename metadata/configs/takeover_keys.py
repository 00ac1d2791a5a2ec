"""The configuration keys with which a cluster begins on the log directories of Apache Kafka."""

from typing import Final

from metadata.configs.node_keys import broker_setting, node_setting
from metadata.configs.topic_keys import CLEANUP_POLICIES
from metadata.configs.types import LONG_MAX, Between, ConfigType, KeyScope, SomeOf, Synonym, UpdateMode
from metadata.levels import Level

TAKE_OVER: Final = "takeover.enable"
WITHOUT_NODES: Final = "takeover.without.nodes"
KEPT_RETENTION: Final = "takeover.retention.ms"
KEPT_POLICY: Final = "takeover.cleanup.policy"

LAST_SYNONYMS: Final = {"retention.ms": (Synonym(KEPT_RETENTION),), "cleanup.policy": (Synonym(KEPT_POLICY),)}
"""By topic key. They rank below all of Kafka's synonyms, so any setting of the user wins, even in a file."""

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
    broker_setting(
        KEPT_RETENTION,
        ConfigType.LONG,
        None,
        "Ours. A retention above seven days that the takeover was given. Applies where nothing else sets "
        "`retention.ms`.",
        Between(-1, LONG_MAX),
        update=UpdateMode.CLUSTER_WIDE,
        scope=KeyScope.NODE,
        since=Level.SAFE_DEFAULTS,
    ),
    broker_setting(
        KEPT_POLICY,
        ConfigType.LIST,
        None,
        "Ours. A policy without `delete` that the takeover was given. Applies where nothing else sets "
        "`cleanup.policy`.",
        SomeOf(CLEANUP_POLICIES, may_be_empty=True),
        update=UpdateMode.CLUSTER_WIDE,
        scope=KeyScope.NODE,
        since=Level.SAFE_DEFAULTS,
    ),
)

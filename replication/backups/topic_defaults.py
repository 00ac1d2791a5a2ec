"""Carries the topics' defaults from the old cluster's files into a restored cluster.

A node with the usual seven days would otherwise delete the records that `log.retention.ms=-1` had kept.
"""

from collections.abc import Mapping

from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, ConfigLayers, ConfigSource, resolve
from metadata.records import CLUSTER_DEFAULT, ConfigRecord, ConfigResourceType


def static_defaults(layers: ConfigLayers) -> dict[str, str]:
    """The topics' defaults that come from a broker's static keys, by the names of their dynamic keys."""
    defaults = {}
    for key in TOPIC_KEYS.values():
        if not key.synonyms:
            continue
        resolved = resolve(key, layers._replace(broker={}))
        if resolved.source is ConfigSource.STATIC_BROKER_CONFIG and resolved.text is not None:
            name = resolved.key.synonyms[0].name
            if not BROKER_KEYS[name].read_only:
                defaults[name] = resolved.text
    return defaults


def inherited_defaults(old: Mapping[str, str], static: Mapping[str, str]) -> list[ConfigRecord]:
    """The records for the `static_defaults` of the old cluster, unless this node's keys give a value."""
    own = static_defaults(ConfigLayers(static=static))
    kind = ConfigResourceType.BROKER
    return [
        ConfigRecord(kind, CLUSTER_DEFAULT, name, value) for name, value in old.items() if name not in own
    ]

"""Carries the topics' defaults from the origin's files into a restored cluster.

A node with the usual seven days would otherwise delete the records that `log.retention.ms=-1` had kept.
"""

from __future__ import annotations

from collections.abc import Mapping

from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, ConfigLayers, ConfigSource, resolve
from metadata.records import CLUSTER_DEFAULT, ConfigRecord, ConfigResourceType


def static_defaults(layers: ConfigLayers) -> dict[str, str]:
    """The topics' defaults that come from a broker's static keys, by the names of their dynamic keys."""
    found = (resolve(key, layers._replace(broker={})) for key in TOPIC_KEYS.values() if key.synonyms)
    return {
        name: each.text
        for each in found
        if each.source is ConfigSource.STATIC_BROKER_CONFIG
        and each.text is not None
        and not BROKER_KEYS[name := each.key.synonyms[0].name].read_only
    }


def inherited_defaults(origin: Mapping[str, str], static: Mapping[str, str]) -> list[ConfigRecord]:
    """The records for the `static_defaults` of the origin, unless this node's own keys give a value."""
    own = static_defaults(ConfigLayers(static=static))
    kind = ConfigResourceType.BROKER
    return [ConfigRecord(kind, CLUSTER_DEFAULT, *each) for each in origin.items() if each[0] not in own]

"""What Kafka's images do with a service's variables. The image of kraft-node reads those of all of them."""

import re
from collections.abc import Mapping
from enum import Enum
from typing import Final

from cli.image import bitnami
from kraft.server.config.sources import from_environment
from metadata.configs.foreign_keys import find_broker_key

_OF_BITNAMI: Final = "KAFKA_CFG_"
_BITNAMI_ALIAS: Final = re.compile(
    r"KAFKA_((ADVERTISED_)?LISTENERS|(BROKER|NODE|KRAFT_CLUSTER|CLUSTER)_ID|CONTROLLER_QUORUM_VOTERS"
    r"|PROCESS_ROLES|(DEFAULT|OFFSETS_TOPIC)_REPLICATION_FACTOR|DELETE_TOPIC_ENABLE|INTER_BROKER_LISTENER_NAME"
    r"|LISTENER_SECURITY_PROTOCOL_MAP|LOG_(DIRS|FLUSH_INTERVAL_\w+|RETENTION_(BYTES|HOURS)|SEGMENT_BYTES)"
    r"|MESSAGE_MAX_BYTES|NUM_(IO_THREADS|NETWORK_THREADS|PARTITIONS|RECOVERY_THREADS_PER_DATA_DIR)"
    r"|SOCKET_(\w+_BUFFER|REQUEST_MAX)_BYTES|SSL_ENDPOINT_IDENTIFICATION_ALGORITHM"
    r"|AUTO_CREATE_TOPICS_ENABLE|TRANSACTION_STATE_LOG_(MIN_ISR|REPLICATION_FACTOR)|ZOOKEEPER_CONNECT|OPTS)"
)
"""Bitnami's start script takes these variables without `CFG_` too, and lets that spelling win."""


class Vendor(Enum):
    """The makers of the images whose stock settings are known, with the patterns of their names."""

    APACHE = r"apache/kafka(-native)?"
    CONFLUENT = r"confluentinc/(cp-(enterprise-)?kafka|cp-server|confluent-local)"
    BITNAMI = r"bitnami(legacy|secure)?/kafka"
    STRIMZI = r"strimzi/kafka"
    OTHER = r"(wurstmeister|debezium|ubuntu)/kafka|kraft-node"


def vendor_of(image: str) -> Vendor | None:
    """None for an image that may have any settings built in. A mirror's name may precede the owner."""
    name = re.sub(r":[^/]*$", "", image.partition("@")[0]).lower()
    return next((vendor for vendor in Vendor if re.fullmatch(f"(.*/)?({vendor.value})", name)), None)


def major_version(image: str) -> int | None:
    """The first number of an image's tag."""
    found = re.search(r":v?(\d{1,3})(\.[^/]*)?$", image.partition("@")[0])
    return int(found[1]) if found else None


def ignored_variables(vendor: Vendor | None, variables: Mapping[str, str]) -> list[str]:
    """The variables that another image would obey, and this image does not."""
    if vendor in {Vendor.APACHE, Vendor.CONFLUENT}:
        return [name for name in variables if name.startswith(_OF_BITNAMI) or bitnami.is_own_variable(name)]
    if vendor is not Vendor.BITNAMI:
        return []
    aliases = set(filter(_BITNAMI_ALIAS.fullmatch, variables))
    outranked = {name.replace("KAFKA_", _OF_BITNAMI, 1) for name in aliases}
    return [
        name for name in variables if name in outranked or (name not in aliases and _is_of_other_images(name))
    ]


def keys_of(variable: str) -> list[str]:
    """The broker's keys that a variable sets."""
    return [key for key in from_environment({variable: "x"}, for_broker=True) if find_broker_key(key)]


def _is_of_other_images(name: str) -> bool:
    return name.startswith("KAFKA_") and not name.startswith(_OF_BITNAMI) and bool(keys_of(name))

"""Feature levels (KIP-584). `cluster.version` gates new records, messages and stored formats.

Nodes write only what the finalized level allows. Nodes of different releases can therefore mix, and each can
go back to its earlier release, until `kraft features upgrade` raises the level.
"""

from collections.abc import Mapping
from enum import IntEnum
from types import MappingProxyType
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shell_words import shell_safe
from kafkawire.versions.features import FEATURES
from metadata.image import MetadataImage
from metadata.records import SupportedFeature

CLUSTER_VERSION: Final = "cluster.version"
KRAFT_VERSION: Final = "kraft.version"
"""Level 0 is a static quorum, level 1 a dynamic quorum (KIP-853)."""
ELR_VERSION: Final = "eligible.leader.replicas.version"
GROUP_VERSION: Final = "group.version"
SHARE_VERSION: Final = "share.version"

FOUNDING: Final = "cluster.founding"
"""Marks a new cluster that gets its level when every voter is known. Old nodes store any feature's name."""


class Level(IntEnum):
    """A level of `cluster.version`. Its number is that of the stored format in tests/releases.toml.

    A cluster without a level writes only what the later build of 0.1.0 reads.
    """

    SECURITY = 4
    """Records of ACLs and delegation tokens."""
    SELF_MANAGEMENT = 5
    """A dynamic quorum, joining, the autopilot, and log directories that go offline."""
    QUEUES = 6
    """Share groups, and brokers that share a machine."""
    BEST_COPY = 7
    """Logs that list their segments, reports of damaged replicas, and elections that compare logs."""
    KEPT_TASKS = 8
    """Topics that keep unfinished tasks beyond their retention time."""
    MIRRORS = 9
    """Mirrors, and the marker that resets a log's producers."""
    SCHEMAS = 10
    """The schema registry."""
    BUCKET = 11
    """Backups, restores and tiered topics."""
    CHECKED_BACKUPS = 12
    """Backups that check themselves, keep named points and forget on time."""
    ICEBERG = 13
    """Topics as Iceberg tables."""
    RECORDED_DELETIONS = 14
    """Deletions that need a recorded decision, durable erasures, and bucket moves that can be cancelled."""
    RESTORABLE_TABLES = 15
    """Iceberg tables that restore points keep and verify."""
    READABLE_REPLICAS = 16
    """Followers that adopt the cleaning of their leader, or report that they cannot serve reads yet."""
    DAMAGED_RANGES = 17
    """Entries beside each segment, and repairs between any two replicas."""
    SAFE_DEFAULTS = 18
    """Topics that are as durable as the cluster can make them, unless somebody has asked for less."""


NEWEST_LEVEL: Final = max(Level).value
FIRST_STATED_LEVEL: Final = Level.SELF_MANAGEMENT.value
"""Releases below this level state no levels, and do not compare the cluster's level with their own."""

FIRST_RELEASES: Final[Mapping[int, str]] = MappingProxyType(
    {
        Level.SECURITY: "0.3.0",
        Level.SELF_MANAGEMENT: "0.4.0",
        Level.QUEUES: "0.5.0",
        Level.BEST_COPY: "0.6.0",
        Level.KEPT_TASKS: "0.7.0",
        Level.MIRRORS: "0.8.0",
        Level.SCHEMAS: "0.9.0",
        Level.BUCKET: "0.10.0",
        Level.CHECKED_BACKUPS: "0.11.0",
        Level.ICEBERG: "0.12.0",
        Level.RECORDED_DELETIONS: "0.13.0",
        Level.RESTORABLE_TABLES: "0.14.0",
        Level.READABLE_REPLICAS: "0.20.0",
        Level.DAMAGED_RANGES: "0.21.0",
        Level.SAFE_DEFAULTS: "0.22.0",
    }
)
"""The first release of kraft-node for each level."""

BROKER_FEATURES: Final = (SupportedFeature(CLUSTER_VERSION, 0, NEWEST_LEVEL),)
"""The levels in a broker's registration. Support of the other features follows from `cluster.version`."""

SUPPORTED: Final[Mapping[str, SupportedFeature]] = MappingProxyType(
    {
        feature.name: feature
        for feature in sorted(
            (
                *BROKER_FEATURES,
                SupportedFeature(KRAFT_VERSION, 0, 1),
                *(
                    SupportedFeature(feature.name, feature.min_level, feature.max_level)
                    for feature in FEATURES
                ),
            )
        )
    }
)
"""Every feature of this release, by name."""

DEFAULT_LEVELS: Final[Mapping[str, int]] = MappingProxyType(
    {feature.name: feature.finalized for feature in FEATURES}
)
"""The levels of the features that are on without a record. The image keeps their level 0."""


def level_of(image: MetadataImage, name: str) -> int:
    """The finalized level of a feature; 0 if the feature is off.

    Share groups write records that 0.4.0 cannot read, so they begin with `cluster.version` 6.
    """
    if name == SHARE_VERSION and not allows(image, Level.QUEUES):
        return 0
    return image.features.get(name, DEFAULT_LEVELS.get(name, 0))


def finalized(image: MetadataImage) -> dict[str, int]:
    """The level of each feature of this release."""
    return {name: level_of(image, name) for name in SUPPORTED}


def allows(image: MetadataImage, level: Level) -> bool:
    """Whether the cluster has finalized `level`, or a higher level."""
    return image.features.get(CLUSTER_VERSION, 0) >= level


def require(image: MetadataImage, level: Level, subject: str) -> None:
    """Raise KafkaError unless the cluster allows `level`. `subject` begins the message."""
    if allows(image, level):
        return
    remedy = (
        "A new cluster gets its level when all controllers have started."
        if FOUNDING in image.features
        else "Upgrade all nodes, then run `kraft features upgrade`."
    )
    raise KafkaError(
        ErrorCode.UNSUPPORTED_VERSION, f"{subject} needs {CLUSTER_VERSION} {level.value}. {remedy}"
    )


def require_share_groups(image: MetadataImage) -> None:
    """Raise KafkaError(UNSUPPORTED_VERSION) while share groups are off."""
    if not level_of(image, SHARE_VERSION):
        require(image, Level.QUEUES, "A share group")
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION,
            shell_safe(
                t"{SHARE_VERSION} 0 turns share groups off. Run `kraft features upgrade {SHARE_VERSION}`."
            ),
        )


def too_new(level: int) -> str:
    """The end of a sentence about data or a cluster at a level that this release does not know."""
    return (
        f"{CLUSTER_VERSION} {level}, and this release supports levels up to {NEWEST_LEVEL}: "
        "start the node with the newer release"
    )

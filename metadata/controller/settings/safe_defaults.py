"""The records that accompany a cluster's step to `Level.SAFE_DEFAULTS`; see `metadata.durability`.

Below that level, each cluster stores a `min.insync.replicas`, which is 1 if nobody has set it. From that
level on, a stored value is somebody's choice. So the step replaces a 1 by the value of the controller's file.
If the file has none, the step removes the 1, and the topics' minimums rise later, each by its own record.
"""

from collections.abc import Sequence

from metadata.controller.decision import View
from metadata.durability import MIN_ISR, has_unchosen_min_isr
from metadata.levels import CLUSTER_VERSION, FOUNDING, Level, allows
from metadata.records import (
    CLUSTER_DEFAULT,
    ConfigRecord,
    ConfigResourceType,
    FeatureLevelRecord,
    MetadataRecord,
    TopicOrigin,
    TopicPlacementRecord,
)


def with_safe_defaults(view: View, levels: Sequence[MetadataRecord]) -> list[MetadataRecord]:
    """The records that change feature levels, followed by those of the step, if they take it."""
    image = view.image
    records = [*levels]
    if allows(image, Level.SAFE_DEFAULTS) or not any(map(_reaches_level, levels)):
        return records
    chosen = view.config.static.get(MIN_ISR)
    if has_unchosen_min_isr(image) and chosen != "1":
        records.append(ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, MIN_ISR, chosen))
    if FOUNDING in image.features:  # the topics were created while the cluster waited for its last voter
        records += [
            TopicPlacementRecord(topic.topic_id, TopicOrigin.GROWING)
            for topic in image.topics
            if topic.origin is TopicOrigin.UNNAMED and not topic.internal
        ]
    return records


def _reaches_level(record: MetadataRecord) -> bool:
    return (
        isinstance(record, FeatureLevelRecord)
        and record.name == CLUSTER_VERSION
        and record.feature_level >= Level.SAFE_DEFAULTS
    )

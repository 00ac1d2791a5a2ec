"""Finalizing features (KIP-584), as Kafka's `FeatureControlManager` does."""

from collections import Counter
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.versions.admin import UpgradeType
from metadata.controller.commands.all_commands import EmptyReply
from metadata.controller.commands.feature_commands import FeatureUpdate, UpdateFeatures
from metadata.controller.decision import Decision
from metadata.controller.settings.cluster_version import ControllerSupport, older_nodes
from metadata.image import MetadataImage
from metadata.levels import (
    CLUSTER_VERSION,
    FOUNDING,
    KRAFT_VERSION,
    SHARE_VERSION,
    SUPPORTED,
    Level,
    allows,
    level_of,
)
from metadata.records import FeatureLevelRecord
from metadata.replay import rebuild

_NEVER_LOWERED: Final = frozenset({CLUSTER_VERSION, KRAFT_VERSION})
"""Features whose records stay in the log, where a node of a lower level could not read them."""
_NAMED_NODES: Final = 10


def update_features(
    image: MetadataImage, command: UpdateFeatures, controllers: ControllerSupport
) -> Decision[EmptyReply]:
    """Finalize the levels atomically. Raises KafkaError for the first invalid update."""
    counts = Counter(update.name for update in command.updates)
    records = []
    # The other features depend on cluster.version, so that update comes first.
    for update in sorted(command.updates, key=lambda update: update.name != CLUSTER_VERSION):
        if counts[update.name] > 1:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Feature {update.name} is named more than once.")
        problem = _problem(image, update) or _blocked(image, update, controllers)
        if problem is not None:
            raise KafkaError(
                ErrorCode.INVALID_UPDATE_VERSION,
                "The update failed for all features since the following feature had an error: "
                f"Invalid update version {update.level} for feature {update.name}. {problem}",
            )
        if update.level != level_of(image, update.name):
            records.append(FeatureLevelRecord(update.name, update.level))
            if update.name == CLUSTER_VERSION:
                if FOUNDING in image.features:
                    records.append(FeatureLevelRecord(FOUNDING, 0))
                image = rebuild(image, records, image.offset)
    return Decision(() if command.validate_only else records, EmptyReply())


def _problem(image: MetadataImage, update: FeatureUpdate) -> str | None:
    """The reason why an update is invalid, or None."""
    if update.upgrade_type not in set(UpgradeType):
        return "The controller does not support the given upgrade type."
    if update.level < 0:
        return "A feature version cannot be less than 0."
    reason = _not_supported(image, update)
    if reason is not None:
        return reason
    present = level_of(image, update.name)
    upgrade = update.upgrade_type == UpgradeType.UPGRADE
    if update.level < present and upgrade:
        return (
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or "
            "unsafe downgrade."
        )
    if update.level > present and not upgrade:
        return "Can't downgrade to a newer version."
    return None


def _blocked(image: MetadataImage, update: FeatureUpdate, controllers: ControllerSupport) -> str | None:
    """The reason why the cluster cannot change to a valid level now, or None."""
    present = level_of(image, update.name)
    if update.level == present or update.name not in SUPPORTED:
        return None
    if update.level < present and update.name in _NEVER_LOWERED:
        return "Can't downgrade the version of this feature."
    if update.name == CLUSTER_VERSION:
        if update.level not in set(Level):
            return f"The levels are {', '.join(str(level.value) for level in Level)}."
        if older := list(older_nodes(image, controllers, update.level)):
            return f"Upgrade these nodes first: {_listed(older)}."
    elif not allows(image, needed := Level.QUEUES if update.name == SHARE_VERSION else Level.SELF_MANAGEMENT):
        return f"The change needs {CLUSTER_VERSION} {needed.value}. Raise that level first."
    absent = [f"controller {node_id}" for node_id, level in sorted(controllers.items()) if level is None]
    if absent and update.name in _NEVER_LOWERED:
        unknown = "release" if update.name == CLUSTER_VERSION else "directory id"
        return f"Start these nodes first, since their {unknown} is unknown: {_listed(absent)}."
    return None


def _listed(nodes: list[str]) -> str:
    more = len(nodes) - _NAMED_NODES
    return ", ".join(nodes[:_NAMED_NODES]) + (f" and {more} more" if more > 0 else "")


def _not_supported(image: MetadataImage, update: FeatureUpdate) -> str | None:
    """The reason why a level is unsupported.

    A feature that this controller does not know needs the support of all registered brokers.
    """
    if update.name in SUPPORTED:
        _, low, high = SUPPORTED[update.name]
        return None if low <= update.level <= high else f"The controller only supports versions {low}-{high}."
    ranges = {
        broker.broker_id: (feature.min_version, feature.max_version)
        for broker in image.brokers.values()
        for feature in broker.features
        if feature.name == update.name
    }
    if not ranges:
        return "No node supports this feature."
    for broker_id in sorted(image.brokers):
        low, high = ranges.get(broker_id, (0, 0))
        if update.level != 0 and not low <= update.level <= high:
            return f"Broker {broker_id} only supports versions {low}-{high}."
    return None

"""The command that changes finalized features. See also `all_commands`."""

from typing import NamedTuple

import msgspec


class FeatureUpdate(NamedTuple):
    """A feature and its new level; 0 removes the feature. An unknown `upgrade_type` is rejected."""

    name: str
    level: int
    upgrade_type: int


class UpdateFeatures(msgspec.Struct, frozen=True):
    """Change levels, all or none. Raises INVALID_UPDATE_VERSION, INVALID_REQUEST."""

    updates: tuple[FeatureUpdate, ...]
    validate_only: bool = False


class FinalizeFeatures(UpdateFeatures, frozen=True):
    """UpdateFeatures under the name that brokers send."""


class SettleLevel(msgspec.Struct, frozen=True):
    """A local event: another controller has opened a link, so a new cluster may get its level."""

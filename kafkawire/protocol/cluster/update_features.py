"""The messages of UpdateFeatures (key 57)."""

from typing import Annotated

from kafkawire.codec.declarations import Int8, Int16, Int32, Message, Since, Until
from kafkawire.versions.admin import UpgradeType


class UpdateFeaturesRequest(Message):
    """Changes finalized feature levels."""

    class FeatureUpdateKey(Message):
        feature: str = ""
        max_version_level: Int16 = 0
        allow_downgrade: Annotated[bool, Until(0)] = False
        upgrade_type: Annotated[Int8, Since(1)] = 1

    timeout_ms: Int32 = 60000
    feature_updates: list[FeatureUpdateKey] = []
    validate_only: Annotated[bool, Since(1)] = False

    def after_decoding(self, version: int) -> None:
        """Version 0 has a flag in place of the upgrade type."""
        if version < 1:
            for update in self.feature_updates:
                update.upgrade_type = (
                    UpgradeType.SAFE_DOWNGRADE if update.allow_downgrade else UpgradeType.UPGRADE
                )


class UpdateFeaturesResponse(Message):
    """The error code of the update."""

    class UpdatableFeatureResult(Message):
        feature: str = ""
        error_code: Int16 = 0
        error_message: str | None = ""

    throttle_time_ms: Int32 = 0
    error_code: Int16 = 0
    error_message: str | None = ""
    results: Annotated[list[UpdatableFeatureResult], Until(1)] = []

"""Where versions of the admin APIs differ in more than their fields, so that no handler has to know."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

CLIENT_METRICS: Final = 16
"""Kafka's number of the config resources that ListConfigResources 0 was made for (KIP-714)."""


_METADATA_BY_ID: Final = 12
"""Two versions earlier requests have the field, and answers no topic without a name."""


def metadata_by_id(version: int) -> bool:
    """Whether Metadata may be asked about topics by their ids (KIP-516)."""
    return version >= _METADATA_BY_ID


class UpgradeType(IntEnum):
    """What an update of a feature is allowed to do (KIP-584)."""

    UPGRADE = 1
    SAFE_DOWNGRADE = 2
    UNSAFE_DOWNGRADE = 3

"""Names the settings that Debezium's connector needs, when a topic begins to rely on them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_CONNECTOR_SETTINGS: Final = (
    "Debezium's connector requires skipped.operations=none, value.converter.replace.null.with.default=false "
    "and the default unavailable.value.placeholder. The table cannot check these. Without them, truncated "
    "rows stay, NULL becomes the column's default, and placeholders are stored as data"
)
_UNSENT_VALUES: Final = (
    "Debezium sends no events for the values that ALTER TABLE ... USING changes, so take a new snapshot "
    "afterwards. It sends a NUMERIC's NaN as null, and approximates an INTERVAL's months unless "
    "interval.handling.mode=string"
)


def connector_warnings(configs: Mapping[str, str | None]) -> list[str]:
    """The warnings for new configs of a topic, if they enable Debezium's events."""
    is_enabled = (configs.get("iceberg.debezium.enable") or "").strip().lower() == "true"
    return [_CONNECTOR_SETTINGS, _UNSENT_VALUES] if is_enabled else []

"""Names the settings that Debezium's connector needs, when a topic begins to rely on them."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.private.iceberg import DEBEZIUM_REMINDERS


def connector_warnings(configs: Mapping[str, str | None]) -> list[str]:
    """The warnings for new configs of a topic, if they enable Debezium's events."""
    is_enabled = (configs.get("iceberg.debezium.enable") or "").strip().lower() == "true"
    return list(DEBEZIUM_REMINDERS) if is_enabled else []

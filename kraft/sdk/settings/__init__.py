"""The SDK's settings: keywords with Kafka's names, other clients' dictionaries, and properties files."""

from kraft.sdk.settings.keywords import ClientSettings, ConsumerSettings
from kraft.sdk.settings.options import cluster_options
from kraft.sdk.settings.parsing import SettingsSource, parse_settings, with_overrides

__all__ = [
    "ClientSettings",
    "ConsumerSettings",
    "SettingsSource",
    "cluster_options",
    "parse_settings",
    "with_overrides",
]

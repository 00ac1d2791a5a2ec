"""Reads the keys that shape a topic's rows. They also count for `kraft sql` on a topic without a table."""

from typing import Any

from kafkawire.private.iceberg import TableSettings
from kraft.server.broker.configuration import BrokerConfiguration
from metadata.configs import iceberg_keys
from metadata.configs.keys import TOPIC_KEYS, value_of
from metadata.image import MetadataImage, TopicImage


def table_settings(
    configuration: BrokerConfiguration, image: MetadataImage, topic: TopicImage
) -> TableSettings:
    """The settings of a topic's table."""
    layers = configuration.layers(image, topic.name)

    def value(name: str) -> Any:
        return value_of(TOPIC_KEYS[name], layers)

    return TableSettings(
        has_upserts="compact" in value("cleanup.policy") or value(iceberg_keys.DEBEZIUM),
        opens_envelopes=value(iceberg_keys.DEBEZIUM),
        uses_latest_schema=value(iceberg_keys.LATEST_SCHEMA),
        interval_ms=value(iceberg_keys.COMMIT_INTERVAL),
        retention_ms=value(iceberg_keys.ROW_RETENTION),
        max_lag_ms=value(iceberg_keys.MAX_LAG),
        is_mirrored=topic.is_read_only,
    )

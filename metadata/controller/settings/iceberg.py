"""Checks the configs of a topic that wants an Iceberg table."""

from collections.abc import Iterator, Mapping

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.iceberg_keys import ICEBERG_ENABLE
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, value_of
from metadata.controller.decision import View
from metadata.controller.settings.tiering import has_bucket
from metadata.image import INTERNAL_TOPICS, MetadataImage, TopicImage


def wants_iceberg_table(overrides: Mapping[str, str]) -> bool:
    """Whether a topic with these valid overrides has `iceberg.enable=true`."""
    return ICEBERG_ENABLE in overrides and bool(value_of(TOPIC_KEYS[ICEBERG_ENABLE], ConfigLayers(overrides)))


def topics_wanting_tables(image: MetadataImage) -> Iterator[TopicImage]:
    """The topics with `iceberg.enable=true`."""
    return (topic for topic, overrides in image.topics_with(ICEBERG_ENABLE) if wants_iceberg_table(overrides))


def check_iceberg_table(view: View, topic: str) -> None:
    """Raise KafkaError(INVALID_CONFIG) unless the topic may have a table."""
    if topic in INTERNAL_TOPICS:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, f"The internal topic {topic} cannot have an Iceberg table."
        )
    was_enabled = wants_iceberg_table(view.image.configs.topic(topic))  # a restored cluster has no bucket yet
    if not was_enabled and not has_bucket(view):
        reason = f"An Iceberg table needs a bucket. Set {STORE_URL} before {ICEBERG_ENABLE}=true."
        raise KafkaError(ErrorCode.INVALID_CONFIG, reason)

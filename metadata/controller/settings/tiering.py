"""Checks the configs of tiered topics, by the rules of Kafka's `LogConfig` (KIP-405, 950 and 1241)."""

from collections.abc import Iterator, Mapping

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.keys import TOPIC_KEYS, ConfigLayers, value_of
from metadata.configs.topic_keys import BACKUP_ENABLE, COPY_DISABLE, DELETE_ON_DISABLE, REMOTE_STORAGE
from metadata.configs.types import invalid_value
from metadata.controller.decision import View
from metadata.image import INTERNAL_TOPICS, MetadataImage, TopicImage


def is_tiered(overrides: Mapping[str, str]) -> bool:
    """Whether a topic with these valid overrides is tiered."""
    return REMOTE_STORAGE in overrides and bool(_number(REMOTE_STORAGE, ConfigLayers(overrides)))


def tiered_topics(image: MetadataImage) -> Iterator[TopicImage]:
    """The topics with `remote.storage.enable=true`."""
    return (topic for topic, overrides in image.topics_with(REMOTE_STORAGE) if is_tiered(overrides))


def left_out_topics(image: MetadataImage) -> Iterator[TopicImage]:
    """The topics with `backup.enable=false`."""
    return (topic for topic, overrides in image.topics_with(BACKUP_ENABLE) if is_left_out(overrides))


def is_left_out(overrides: Mapping[str, str]) -> bool:
    """Whether a topic with these valid overrides is left out of the backup."""
    return BACKUP_ENABLE in overrides and not _number(BACKUP_ENABLE, ConfigLayers(overrides))


def check_left_out(topic: str, overrides: Mapping[str, str]) -> None:
    """Raise KafkaError(INVALID_CONFIG) unless a topic with these overrides may be left out of the backup."""
    if topic in INTERNAL_TOPICS:
        raise _invalid(f"The internal topic {topic} cannot be left out of the backup.")
    if is_tiered(overrides):
        raise _invalid(f"A tiered topic keeps its records in the bucket, so it needs {BACKUP_ENABLE}=true.")


def has_bucket(view: View) -> bool:
    """Whether the cluster has a bucket. A new URL counts before its claim."""
    layers = view.layers({})
    url = view.image.bucket.url or layers.static.get(STORE_URL, "")
    return bool(layers.cluster.get(STORE_URL, url).strip())


def check_tiered(view: View, topic: str, overrides: Mapping[str, str]) -> None:
    """Raise KafkaError(INVALID_CONFIG) unless a tiered topic may have these overrides."""
    layers = view.layers(overrides)
    was_tiered = is_tiered(view.image.configs.topic(topic))  # a restored topic may have only its origin
    if not was_tiered and not has_bucket(view):
        raise _invalid(f"Tiered storage needs a bucket. Set {STORE_URL} before {REMOTE_STORAGE}=true.")
    if topic in INTERNAL_TOPICS:
        raise _invalid(f"The internal topic {topic} cannot be tiered.")
    policy = value_of(TOPIC_KEYS["cleanup.policy"], layers)
    if isinstance(policy, tuple) and "compact" in policy:
        raise _invalid("A compacted topic cannot be tiered: cleanup.policy must be delete, or empty.")
    for unit in ("bytes", "ms"):
        _check_limits(unit, layers)


def check_untiered(view: View, topic: str, overrides: Mapping[str, str]) -> None:
    """Raise KafkaError(INVALID_CONFIG) if the overrides would delete remote records without consent."""
    if is_tiered(view.image.configs.topic(topic)) and not _number(DELETE_ON_DISABLE, ConfigLayers(overrides)):
        raise _invalid(
            "It is invalid to disable remote storage without deleting remote data. To keep the records, set "
            f"{COPY_DISABLE}=true instead. To delete them, also set {DELETE_ON_DISABLE}=true."
        )


def _check_limits(unit: str, layers: ConfigLayers) -> None:
    names = (
        f"retention.{unit}",
        f"local.retention.{unit}",
        f"remote.copy.lag.{unit}",
    )
    whole_key, local_key, lag_key = names
    whole, local, lag = (_number(name, layers) for name in names)
    if local == TOPIC_KEYS[local_key].default:
        local = whole
    if whole >= 0 and not 0 <= local <= whole:
        raise invalid_value(TOPIC_KEYS[local_key], str(local), f"must not exceed {whole_key} ({whole})")
    if 0 <= local < lag:
        raise invalid_value(TOPIC_KEYS[lag_key], str(lag), f"must not exceed {local_key} ({local})")
    if local != whole and _number(COPY_DISABLE, layers):
        raise _invalid(f"With {COPY_DISABLE}=true, {local_key} must be -2 or equal to {whole_key}.")


def _number(name: str, layers: ConfigLayers) -> int:
    value = value_of(TOPIC_KEYS[name], layers)
    assert isinstance(value, int), name
    return value


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_CONFIG, message)

"""The effective settings of a share group."""

from collections.abc import Callable
from typing import Any, Literal

import msgspec

from kafkawire.durations import reset_duration_ms
from metadata.configs.keys import BROKER_KEYS, GROUP_KEYS, ConfigLayers, value_of
from metadata.configs.share_keys import SHARE_LIMITS
from metadata.image import MetadataImage


class ShareSettings(msgspec.Struct, frozen=True):
    """The keys of one share group. The defaults are those of a cluster without any setting."""

    record_lock_duration_ms: int = 30_000
    delivery_count_limit: int = 5
    partition_max_record_locks: int = 2000
    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5000
    assignment_interval_ms: int = 1000
    auto_offset_reset: Literal["earliest", "latest"] | int = "latest"
    """A number is the milliseconds of `by_duration`."""
    read_committed: bool = False
    renew_enabled: bool = True
    redelivery_backoff_ms: int = 0
    redelivery_backoff_max_ms: int = 60_000
    """Never below `redelivery_backoff_ms`."""
    dead_letter_topic: str = ""
    dead_letter_copies_record: bool = False
    dead_letter_prefix: str = "dlq."
    dead_letter_auto_create: bool = False


def share_settings(layers: ConfigLayers) -> ShareSettings:
    """Resolve the settings of the group whose overrides are `layers.topic`."""

    def value(name: str) -> Any:
        return value_of(GROUP_KEYS.get(name) or BROKER_KEYS[name], layers)

    def bounded(name: str) -> int:
        """A dynamic value may predate this broker's bounds, and is held within them."""
        number: int = value(name)
        if name not in layers.topic and number == value_of(
            GROUP_KEYS[name], ConfigLayers(static=layers.static)
        ):
            return number
        low, high = map(value, SHARE_LIMITS[name])
        return int(max(low, min(number, high)))

    session = bounded("share.session.timeout.ms")
    heartbeat = bounded("share.heartbeat.interval.ms")
    reset = value("share.auto.offset.reset")
    backoff = value("share.redelivery.backoff.ms")
    age = reset_duration_ms(reset)
    return ShareSettings(
        record_lock_duration_ms=bounded("share.record.lock.duration.ms"),
        delivery_count_limit=bounded("share.delivery.count.limit"),
        partition_max_record_locks=bounded("share.partition.max.record.locks"),
        session_timeout_ms=session,
        heartbeat_interval_ms=heartbeat if heartbeat < session else session // 2,
        assignment_interval_ms=bounded("share.assignment.interval.ms"),
        auto_offset_reset=reset if age is None else age,
        read_committed=value("share.isolation.level") == "read_committed",
        renew_enabled=value("share.renew.acknowledge.enable"),
        redelivery_backoff_ms=backoff,
        redelivery_backoff_max_ms=max(backoff, value("share.redelivery.backoff.max.ms")),
        dead_letter_topic=value("errors.deadletterqueue.topic.name"),
        dead_letter_copies_record=value("errors.deadletterqueue.copy.record.enable"),
        dead_letter_prefix=value("errors.deadletterqueue.topic.name.prefix"),
        dead_letter_auto_create=value("errors.deadletterqueue.auto.create.topics.enable"),
    )


class KnownShareSettings:
    """Keeps the settings of groups until a config changes. `layers` returns a group's sources."""

    def __init__(self, layers: Callable[[MetadataImage, str], ConfigLayers]) -> None:
        self._layers = layers
        self._version: object = None
        self._known: dict[str | None, ShareSettings] = {}
        """Settings by group id; the key None covers all groups without overrides."""

    def of(self, image: MetadataImage, group_id: str) -> ShareSettings:
        """The group's settings."""
        if image.configs.version is not self._version:
            self._version = image.configs.version
            self._known = {}
        key = group_id if image.configs.group(group_id) else None
        known = self._known.get(key)
        if known is None:
            known = share_settings(self._layers(image, group_id))
            self._known[key] = known
        return known

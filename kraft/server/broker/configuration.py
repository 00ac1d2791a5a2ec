"""Resolves a broker's settings: dynamic values from the metadata override the node's static values."""

from collections.abc import Callable, Mapping
from uuid import UUID

import msgspec
from msgspec.structs import replace

from kraft.server.config.values import Secret
from kraft.server.security.tls.node_tls import NodeTls
from logstore.config import LogConfig
from logstore.disk.memory_share import scaled
from metadata.configs.bucket_keys import STORE_KEYS
from metadata.configs.keys import (
    ConfigLayers,
    ConfigValue,
    broker_key,
    format_value,
    group_key,
    topic_config,
    value_of,
)
from metadata.configs.restore_keys import RESTORE_URL
from metadata.configs.topic_keys import BACKUP_ENABLE
from metadata.configs.types import LONG_MAX
from metadata.configs.validation_keys import schema_rules
from metadata.durability import MIN_ISR, topic_defaults
from metadata.first_ids import counts_producers_from_zero
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from replication.fetches.throttles import THROTTLED_JOIN_WAIT, ThrottleRule, throttle_rule
from replication.settings import ReplicationSettings

_BROKER_ONLY = {
    "producer_id_expiration_ms": "producer.id.expiration.ms",
    "validate_all_records": "log.validate.all.records",
    "restore_grace_ms": "restore.grace.ms",
}
"""Fields of LogConfig that no topic key sets."""

HAND_OVER_WAIT = 6.0
"""Seconds in which followers notice a silent link and report it, and the controller replaces their leader."""
_MAX_STALE_SETTINGS = 64
"""Settings that no topic has any more, and that may stay in the cache before it is emptied."""


def throttle_move(
    settings: ReplicationSettings, image: MetadataImage, index: int, layers: ConfigLayers
) -> ReplicationSettings:
    """The settings of a partition that the autopilot moves, from those of its topic.

    A broker has one budget as a leader and one as a follower. So an operator's rate holds here too.
    """
    moving = frozenset({index})

    def widened(rule: ThrottleRule | None, rate_key: str) -> ThrottleRule:
        if rule is not None:
            return rule if rule.partitions is None else ThrottleRule(rule.rate, rule.partitions | moving)
        rate = value_of(broker_key(rate_key), layers)
        return ThrottleRule(
            rate if isinstance(rate, int) and rate < LONG_MAX else image.autopilot.rate, moving
        )

    return replace(
        settings,
        leader_throttle=widened(settings.leader_throttle, "leader.replication.throttled.rate"),
        follower_throttle=widened(settings.follower_throttle, "follower.replication.throttled.rate"),
        join_wait=min(settings.replica_lag_time_max, THROTTLED_JOIN_WAIT),
    )


class _Resolved(msgspec.Struct, frozen=True):
    """A topic's settings, and the broker's layers that they were resolved from."""

    sources: tuple[Mapping[str, str], ...]
    log: LogConfig
    log_with_manifest: LogConfig
    log_with_checkpoint: LogConfig
    log_with_checksum: LogConfig
    log_with_cleanings: LogConfig
    log_with_entries: LogConfig
    log_with_renewals: LogConfig
    replication: ReplicationSettings
    replication_with_bucket: ReplicationSettings


class BrokerConfiguration:
    """A broker's settings. `static` holds the text of every key that the node was given.

    `tls` has the TLS settings, which include secrets. `token_key` is `delegation.token.secret.key`. `secrets`
    has the sensitive keys that `static` lacks. In a `--secure` cluster, `read_authority` reads the
    certificate authority from the node's files. That function blocks, and returns None after a failure.
    """

    def __init__(
        self,
        node_id: int,
        static: Mapping[str, str],
        tls: NodeTls | None = None,
        token_key: Secret | None = None,
        secrets: Mapping[str, Secret] | None = None,
        read_authority: Callable[[], bytes | None] | None = None,
    ) -> None:
        self.read_authority = read_authority
        self._secrets = secrets or {}
        self.tls = tls
        self.token_key = token_key
        self._node_id = node_id
        self._static = static
        self._static_without_min_isr = {name: text for name, text in static.items() if name != MIN_ISR}
        self._by_overrides: dict[tuple[frozenset[tuple[str, str]], ...], _Resolved] = {}
        """Topics with equal overrides share their settings, since resolving takes a millisecond."""
        self._last: tuple[object, str, object, _Resolved] | None = None
        """The last result, since the partitions of one topic are resolved in a row."""
        self._last_moving: tuple[object, frozenset[tuple[UUID, int]]] = (), frozenset()
        self.auto_create_topics = bool(self.value("auto.create.topics.enable"))
        self.idle_fetch_limit = self.seconds("fetch.max.idle.ms")
        self.has_short_waits = bool(self.value("short.waits.enable"))

    def value(self, name: str) -> ConfigValue:
        """A node key's value from the file, or its default."""
        return value_of(broker_key(name), ConfigLayers(static=self._static))

    def number(self, name: str) -> int:
        """The static value of an integer key."""
        value = self.value(name)
        assert isinstance(value, int), name
        return value

    def is_set(self, name: str) -> bool:
        """Whether the node was given a value for this key."""
        return name in self._static

    def current(self, image: MetadataImage, name: str) -> int:
        """The current value of a dynamic integer key."""
        value = self.current_value(image, name)
        assert isinstance(value, int), name
        return value

    def current_budget(self, image: MetadataImage, name: str) -> int:
        """The current value of a dynamic key for memory. Its default follows the container's limit."""
        layers = self.layers(image)
        is_given = any(name in layer for layer in (layers.static, layers.cluster, layers.broker))
        return self.current(image, name) if is_given else scaled(self.current(image, name))

    def current_value(self, image: MetadataImage, name: str) -> ConfigValue:
        """The current value of a dynamic key."""
        return value_of(broker_key(name), self.layers(image))

    def store_settings(self, image: MetadataImage) -> dict[str, str]:
        """The current `object.storage.*` keys that are not empty, with their secrets."""
        layers = self.layers(image)
        hidden = {name: secret.reveal().decode() for name, secret in self._secrets.items()}
        sources = (layers.broker, layers.cluster, hidden, layers.static)
        texts = {name: next((layer[name] for layer in sources if name in layer), "") for name in STORE_KEYS}
        return {name: text.strip() for name, text in texts.items() if text.strip()}

    def awaits_restore(self, image: MetadataImage) -> bool:
        """Whether the cluster is to begin as a backup, and `image` does not have all its metadata yet."""
        is_wanted = image.restore.catalog or self._static.get(RESTORE_URL, "").strip()
        return bool(is_wanted) and not image.restore.is_complete

    def seconds(self, name: str) -> float:
        """The static value of a millisecond key, in seconds."""
        return self.number(name) / 1000

    def layers(self, image: MetadataImage, topic: str | None = None) -> ConfigLayers:
        """All sources of configuration values, for DescribeConfigs.

        Only the metadata decide `min.insync.replicas`, since the controller must apply the same value.
        """
        configs = image.configs
        has_own_default = allows(image, Level.SAFE_DEFAULTS) and MIN_ISR not in configs.cluster_defaults
        return ConfigLayers(
            topic=configs.topic(topic) if topic is not None else {},
            broker=configs.broker(self._node_id),
            cluster=configs.cluster_defaults,
            static=self._static_without_min_isr if has_own_default else self._static,
            defaults=topic_defaults(image, topic),
        )

    def group_layers(self, image: MetadataImage, group_id: str) -> ConfigLayers:
        """All sources of a group's configuration values."""
        return self.layers(image)._replace(topic=image.configs.group(group_id))

    def group_number(self, image: MetadataImage, group_id: str, name: str) -> int:
        """The value of a group's integer key."""
        value = value_of(group_key(name), self.group_layers(image, group_id))
        assert isinstance(value, int), name
        return value

    def log_config(self, image: MetadataImage, topic: str) -> LogConfig:
        """See `replication.replicas.TopicSettings`."""
        resolved = self._resolve(image, topic)
        if allows(image, Level.SAFE_DEFAULTS):
            return resolved.log_with_renewals
        if allows(image, Level.DAMAGED_RANGES):
            return resolved.log_with_entries
        if allows(image, Level.READABLE_REPLICAS):
            return resolved.log_with_cleanings
        if allows(image, Level.RESTORABLE_TABLES):
            return resolved.log_with_checksum
        if allows(image, Level.RECORDED_DELETIONS):
            return resolved.log_with_checkpoint
        return resolved.log_with_manifest if allows(image, Level.BEST_COPY) else resolved.log

    def log_config_for(self, image: MetadataImage, overrides: Mapping[str, str]) -> LogConfig:
        """The settings that a new topic would have."""
        layers = self.layers(image)._replace(topic=overrides)
        return self._log_config(topic_config(*layers), layers)

    def replication_settings(
        self, image: MetadataImage, topic: str, index: int | None = None
    ) -> ReplicationSettings:
        """See `replication.replicas.TopicSettings`. Partitions differ only while the autopilot moves them."""
        resolved = self._resolve(image, topic)
        settings = resolved.replication_with_bucket if image.bucket.url else resolved.replication
        known = image.topics.get(topic)
        if known is not None and known.mirrored is not None:
            if not known.is_read_only:
                settings = replace(
                    settings,
                    stop_offsets=known.mirrored.stop_offsets,
                    promotion=known.mirrored,
                    forgets_copied_producers=counts_producers_from_zero(image),
                )
            elif image.mirrors:
                settings = replace(settings, mirrored=known.mirrored)
        if known is not None and index is not None and (known.topic_id, index) in self._moving(image):
            return throttle_move(settings, image, index, self.layers(image))
        return settings

    def _moving(self, image: MetadataImage) -> frozenset[tuple[UUID, int]]:
        """The topic ids and indexes of the partitions that the autopilot moves."""
        moves = image.autopilot.moves
        if moves is not self._last_moving[0]:
            self._last_moving = moves, frozenset((move.topic_id, move.partition) for move in moves)
        return self._last_moving[1]

    def _resolve(self, image: MetadataImage, topic: str) -> _Resolved:
        last = self._last
        defaults = topic_defaults(image, topic)
        is_current = last is not None and last[0] is image.configs.version and last[2] is defaults
        if last is None or not is_current or last[1] != topic:
            last = image.configs.version, topic, defaults, self._look_up(image, topic)
            self._last = last
        return last[3]

    def _look_up(self, image: MetadataImage, topic: str) -> _Resolved:
        layers = self.layers(image, topic)
        key = frozenset(layers.topic.items()), frozenset(layers.defaults.items())
        sources = (layers.broker, layers.cluster, layers.static)
        known = self._by_overrides.get(key)
        if known is not None and known.sources == sources:
            return known
        values = topic_config(*layers)
        log = self._log_config(values, layers)
        min_isr = values["min.insync.replicas"]
        assert isinstance(min_isr, int)
        lag = self.seconds("replica.lag.time.max.ms")
        leaders = values["leader.replication.throttled.replicas"]
        followers = values["follower.replication.throttled.replicas"]
        replication = ReplicationSettings(
            min_insync_replicas=min_isr,
            replica_lag_time_max=lag,
            sync_before_acknowledging=log.flush_messages == 1,
            syncs_single_copy=bool(self.value("log.flush.single.copy.enable")),
            elects_uncleanly=bool(values["unclean.leader.election.enable"]),
            leader_throttle=self._throttle(image, "leader.replication.throttled.rate", leaders),
            follower_throttle=self._throttle(image, "follower.replication.throttled.rate", followers),
            join_wait=min(lag, THROTTLED_JOIN_WAIT) if leaders or followers else None,
            hand_over_wait=HAND_OVER_WAIT,
            schema_rules=schema_rules(values),
        )
        with_bucket = replace(replication, has_bucket=bool(values[BACKUP_ENABLE]))
        with_manifest = replace(log, keeps_manifest=True)
        with_checkpoint = replace(with_manifest, keeps_recovery_checkpoint=True)
        with_checksum = replace(with_checkpoint, checksums_epochs=True)
        with_cleanings = replace(with_checksum, shares_cleanings=True)
        with_entries = replace(with_cleanings, keeps_entries=True)
        resolved = _Resolved(
            sources=sources,
            log=log,
            log_with_manifest=with_manifest,
            log_with_checkpoint=with_checkpoint,
            log_with_checksum=with_checksum,
            log_with_cleanings=with_cleanings,
            log_with_entries=with_entries,
            log_with_renewals=replace(with_entries, renews_side_files=True),
            replication=replication,
            replication_with_bucket=with_bucket,
        )
        if len(self._by_overrides) > 2 * len(image.topics) + _MAX_STALE_SETTINGS:
            self._by_overrides.clear()
        self._by_overrides[key] = resolved
        return resolved

    def _throttle(self, image: MetadataImage, rate_key: str, replicas: ConfigValue) -> ThrottleRule | None:
        assert isinstance(replicas, tuple)
        return throttle_rule(self.current(image, rate_key), replicas, self._node_id) if replicas else None

    @staticmethod
    def _log_config(values: Mapping[str, ConfigValue], layers: ConfigLayers) -> LogConfig:
        settings: dict[str, object] = {}
        for name in LogConfig.__struct_fields__:
            if name in (
                "keeps_manifest",
                "keeps_recovery_checkpoint",
                "checksums_epochs",
                "shares_cleanings",
                "keeps_entries",
                "renews_side_files",
            ):
                continue  # these follow the cluster's level
            if name == "has_single_copy":
                continue  # this follows the partition's ISR
            if name in _BROKER_ONLY:
                settings[name] = value_of(broker_key(_BROKER_ONLY[name]), layers)
                continue
            value = values[name.replace("_", ".")]
            settings[name] = format_value(value) if isinstance(value, tuple) else value
        settings["segment_bytes"] = values["internal.segment.bytes"] or settings["segment_bytes"]
        if settings["remote_storage_enable"]:  # a broker's default may have changed since the topic's check
            settings["cleanup_policy"] = "delete" if "delete" in str(settings["cleanup_policy"]) else ""
        return LogConfig(**settings)  # type: ignore[arg-type]

"""The group coordinator, wired to one broker."""

from collections.abc import Callable
from itertools import count
from typing import Final
from uuid import UUID, uuid5

from coordinator.group.config import GroupConfig
from coordinator.group.consumer.config import ConsumerGroupConfig, MigrationPolicy, Timing
from kraft.process.clock import Clock
from kraft.server.broker.cluster.isolation import isolation_timeout
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.checkpointing import checkpoint_policy
from kraft.server.broker.coordination.runtime import RuntimeContext
from kraft.server.broker.groups.coordinator import GroupCoordinator, GroupLookups
from kraft.server.broker.metadata.cache import MetadataCache
from logstore.config import UNLIMITED
from logstore.disk.memory_share import scaled
from metadata.configs.group_keys import ASSIGNOR_NAMES
from metadata.configs.keys import GROUP_LIMITS
from metadata.configs.share_settings import KnownShareSettings
from metadata.image import CONSUMER_OFFSETS, MetadataImage
from metadata.levels import GROUP_VERSION, level_of
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from replication.replicas import Replicas

_TIMING_KEYS: Final = (
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.session.timeout.ms",
    "group.consumer.assignment.interval.ms",
)
"""The node keys of a `Timing`. A group's own keys lack the first word."""


def group_coordinator(
    configuration: BrokerConfiguration,
    clock: Clock,
    replicas: Replicas,
    metadata: MetadataCache,
    on_failure: Callable[[BaseException], None],
    incarnation: UUID,
    *,
    is_isolated: Callable[[float], bool] = lambda _now: False,
    is_date_held: Callable[[], bool] = lambda: False,
    on_pending_states: Callable[[str], object] = lambda _group_id: None,
) -> GroupCoordinator:
    """The coordinator of the groups whose partitions this broker leads.

    Member ids are derived from the incarnation of this process, so they never repeat.
    """
    numbers = count()

    def partition_count() -> int:
        topic = metadata.image.topics.by_name.get(CONSUMER_OFFSETS)
        return 0 if topic is None else len(topic.partitions)

    timings = GroupTimings(configuration)
    share_settings = KnownShareSettings(configuration.group_layers)
    context = RuntimeContext(
        clock,
        lambda: led_partitions(replicas, CONSUMER_OFFSETS),
        on_failure,
        is_isolated=is_isolated,
        is_date_held=is_date_held,
        awaits_logs=lambda: replicas.awaits_led_log(CONSUMER_OFFSETS),
        checkpoints=checkpoint_policy(configuration, metadata),
    )
    lookups = GroupLookups(
        timing=lambda group_id: timings.of(metadata.image, group_id),
        share_settings=lambda group_id: share_settings.of(metadata.image, group_id),
        every_topic=lambda: replicas.topics,
        group_version=lambda: level_of(metadata.image, GROUP_VERSION),
        kept_ms=lambda topic: kept_ms(configuration, metadata.image, topic),
    )
    groups = GroupCoordinator(
        group_config(configuration),
        context,
        partition_count,
        lambda: str(uuid5(incarnation, str(next(numbers)))),
        lookups,
        on_pending_states,
    )
    groups.topics.has_acls = bool(configuration.value("authorizer.class.name"))
    return groups


def kept_ms(configuration: BrokerConfiguration, image: MetadataImage, topic: str) -> int | None:
    """The time for which a topic keeps its records. None if records of any age may remain."""
    config = configuration.log_config(image, topic)
    if not config.deletes or config.retention_ms == UNLIMITED or config.retention_keep_unfinished_tasks:
        return None
    return config.retention_ms


def led_partitions(replicas: Replicas, topic: str) -> list[LocalReplica]:
    """The partitions of `topic` that this broker leads, and does not refuse because it is disconnected."""
    led = (partition for partition in replicas.of_topic(topic) if isinstance(partition.role, LeaderRole))
    return [partition for partition in led if not replicas.refuses(partition)]


def group_config(configuration: BrokerConfiguration) -> GroupConfig:
    """Read the group coordinator's settings from the node's configuration."""
    number = configuration.number
    assignors = configuration.value("group.consumer.assignors")
    assert isinstance(assignors, tuple)
    protocols = configuration.value("group.coordinator.rebalance.protocols")
    assert isinstance(protocols, tuple)
    policy = MigrationPolicy(configuration.value("group.consumer.migration.policy"))
    timing = GroupTimings(configuration).of(MetadataImage(), "")
    offsets_retention_ms = number("offsets.retention.minutes") * 60_000
    if configuration.is_set("offsets.retention.minutes"):
        longest_offsets_retention_ms = offsets_retention_ms
    else:
        longest_offsets_retention_ms = GroupConfig().longest_offsets_retention_ms
    return GroupConfig(
        max_member_bytes=scaled(GroupConfig().max_member_bytes),
        min_session_timeout_ms=number("group.min.session.timeout.ms"),
        max_session_timeout_ms=number("group.max.session.timeout.ms"),
        initial_rebalance_delay_ms=number("group.initial.rebalance.delay.ms"),
        max_size=number("group.max.size"),
        offset_metadata_max_bytes=number("offset.metadata.max.bytes"),
        offsets_retention_ms=offsets_retention_ms,
        longest_offsets_retention_ms=longest_offsets_retention_ms,
        retention_check_interval_ms=number("offsets.retention.check.interval.ms"),
        consumer=ConsumerGroupConfig(
            enabled="consumer" in map(str.lower, protocols),
            heartbeat_interval_ms=timing.heartbeat_interval_ms,
            session_timeout_ms=timing.session_timeout_ms,
            assignment_interval_ms=timing.assignment_interval_ms,
            max_size=number("group.consumer.max.size"),
            assignors=tuple(ASSIGNOR_NAMES[assignor] for assignor in assignors),
            migration_policy=policy,
        ),
        share_max_size=number("group.share.max.size"),
        takeover_grace=isolation_timeout(configuration),
    )


class GroupTimings:
    """Resolves the times of KIP-848 groups. Results are kept until a config changes."""

    def __init__(self, configuration: BrokerConfiguration) -> None:
        self._configuration = configuration
        self._version: object = None
        self._known: dict[str | None, Timing] = {}
        """Times by group id; the key None covers all groups without overrides."""

    def of(self, image: MetadataImage, group_id: str) -> Timing:
        """The group's times. A heartbeat interval that would let every session expire is shortened."""
        if image.configs.version is not self._version:
            self._version = image.configs.version
            self._known = {}
        key = group_id if image.configs.group(group_id) else None
        if key not in self._known:
            heartbeat, session, assignment = (
                self._number(image, group_id, node_key) for node_key in _TIMING_KEYS
            )
            self._known[key] = Timing(heartbeat if heartbeat < session else session // 2, session, assignment)
        return self._known[key]

    def _number(self, image: MetadataImage, group_id: str, node_key: str) -> int:
        """A group's value. A dynamic value may predate the broker's limits, and is held within them."""
        configuration = self._configuration
        name = node_key.removeprefix("group.")
        value = configuration.group_number(image, group_id, name)
        if name not in image.configs.group(group_id) and value == configuration.number(node_key):
            return value
        low, high = map(configuration.number, GROUP_LIMITS[name])
        return max(low, min(value, high))

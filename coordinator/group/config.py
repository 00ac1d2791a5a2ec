"""The configuration of the group coordinator."""

import msgspec

from coordinator.group.consumer.config import ConsumerGroupConfig

_DAY_MS = 86_400_000


class GroupConfig(msgspec.Struct, frozen=True):
    """Settings of groups and offsets. Each field is Kafka's key of that name, unless noted."""

    min_session_timeout_ms: int = 6000
    max_session_timeout_ms: int = 1_800_000
    initial_rebalance_delay_ms: int = 3000
    max_size: int = 2**31 - 1
    offset_metadata_max_bytes: int = 4096
    offsets_retention_ms: int = 7 * _DAY_MS
    """`offsets.retention.minutes`."""
    longest_offsets_retention_ms: int = 365 * _DAY_MS
    """Up to this time, an offset lasts as long as its topic's records. A set key makes both times equal."""
    retention_check_interval_ms: int = 600_000
    """`offsets.retention.check.interval.ms`."""
    new_member_join_timeout_ms: int = 300_000
    """A new member's longest wait for its first rebalance (a constant in Kafka)."""
    max_member_bytes: int = 512 * 1024 * 1024
    """Memory of all classic members of a broker, with metadata and assignments (no limit in Kafka)."""
    consumer: ConsumerGroupConfig = msgspec.field(default_factory=ConsumerGroupConfig)
    """Settings of KIP-848 groups."""
    share_max_size: int = 200
    """`group.share.max.size`."""
    takeover_grace: float = 0.0
    """Seconds for which an isolated predecessor may confirm heartbeats. Loaded sessions start that late."""

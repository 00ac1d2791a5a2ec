"""The configuration of a replica."""

from collections.abc import Mapping

import msgspec

from metadata.configs.validation_keys import SchemaRule
from metadata.records import MirroredTopicRecord
from replication.fetches.throttles import ThrottleRule


class ReplicationSettings(msgspec.Struct, frozen=True):
    """The topic's and the broker's settings that replication obeys. Times in seconds."""

    min_insync_replicas: int = 1
    replica_lag_time_max: float = 30.0
    sync_before_acknowledging: bool = False
    """With flush.messages=1 only synced records are acknowledged, so they survive a total power loss."""
    syncs_single_copy: bool = False
    """`log.flush.single.copy.enable`: a leader that is alone in the ISR commits only synced records."""
    elects_uncleanly: bool = False
    """`unclean.leader.election.enable`: the partition would rather lose records than wait for a replica."""
    leader_throttle: ThrottleRule | None = None
    follower_throttle: ThrottleRule | None = None
    join_wait: float | None = None
    """The high watermark waits this long for a follower outside the ISR, from the time when the follower was
    last caught up. With None, or while the follower keeps pace, `replica_lag_time_max` applies."""
    hand_over_wait: float = 0.0
    """Followers that do not fetch stay in the ISR at least this long, if they are half of it or more."""
    mirrored: MirroredTopicRecord | None = None
    """The topic's state in its mirror, while the topic is read-only."""
    stop_offsets: Mapping[int, int] | None = None
    """The end of the copied records in each partition, if the topic was mirrored and is promoted."""
    promotion: MirroredTopicRecord | None = None
    """The topic's last state in its mirror, if the topic is promoted."""
    forgets_copied_producers: bool = False
    """Whether this cluster's producer ids can be those of the promoted mirror's source."""
    schema_rules: tuple[SchemaRule, ...] = ()
    """What the broker validates before it appends a client's batch."""
    has_bucket: bool = False
    """Whether records must be uploaded before retention or compaction may remove them."""

    @property
    def takes_copies(self) -> bool:
        """Whether the log's batches come from another cluster, with their offsets and timestamps."""
        return self.mirrored is not None

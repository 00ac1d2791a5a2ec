"""One topic of the metadata image, and its partitions. Other code imports them from `metadata.image`."""

from bisect import bisect_left
from typing import Final
from uuid import UUID

import msgspec

from kafkawire.private.mirrors import MirrorState
from metadata.records import (
    NO_LEADER,
    FormerMember,
    LeaderRecoveryState,
    MirroredTopicRecord,
    RestoredTopicRecord,
    TopicOrigin,
)

CONSUMER_OFFSETS: Final = "__consumer_offsets"
TRANSACTION_STATE: Final = "__transaction_state"
SHARE_GROUP_STATE: Final = "__share_group_state"
SCHEMAS: Final = "__kraft_schemas"
INTERNAL_TOPICS: Final = frozenset({CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE, SCHEMAS})
"""Kafka's `Topic.INTERNAL_TOPICS`, and the schema registry's topic."""

GROWN_REPLICAS: Final = 3
GROWN_MIN_ISR: Final = 2
"""The shape of a topic for which nobody has chosen another; see `metadata.durability`."""


class PartitionImage(msgspec.Struct, frozen=True, gc=False):
    """A partition. `replicas[0]` is the preferred leader; `leader` is NO_LEADER (-1) when there is none.

    `elr` are the eligible leader replicas (KIP-966): out of sync, yet known to hold every committed record.
    The ISR may therefore be empty. `former_isr` are the replicas that have left the ISR and not come back,
    the latest first. `unclean_elr` would be eligible if their brokers had stopped cleanly. The logs of the
    `offline` replicas lie in failed log directories.
    """

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int
    partition_epoch: int
    elr: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()
    leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState.RECOVERED
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()
    former_isr: tuple[FormerMember, ...] = ()
    unclean_elr: tuple[int, ...] = ()
    offline: tuple[int, ...] = ()

    @property
    def has_leader(self) -> bool:
        return self.leader != NO_LEADER

    @property
    def recovering(self) -> bool:
        """Whether the leader was elected uncleanly and has not reported recovery yet."""
        return self.leader_recovery_state is LeaderRecoveryState.RECOVERING

    @property
    def preferred_leader(self) -> int:
        return self.replicas[0]

    @property
    def target_factor(self) -> int:
        """The number of replicas once a running reassignment has ended."""
        return len(self.replicas) - len(self.removing)

    def counts_on(self, broker_id: int) -> bool:
        """Whether the broker has been in the ISR since it was last assigned this partition."""
        former = (member.broker_id for member in self.former_isr)
        return broker_id in (*self.isr, *self.elr, *self.last_known_elr, *former)


class TopicImage(msgspec.Struct, frozen=True):
    """A topic; `partitions[i]` is partition i. A user has chosen the replicas of the `placed` partitions."""

    name: str
    topic_id: UUID
    partitions: tuple[PartitionImage, ...] = ()
    origin: TopicOrigin = TopicOrigin.UNKNOWN
    placed: frozenset[int] = frozenset()
    mirrored: MirroredTopicRecord | None = None
    restored: RestoredTopicRecord | None = None
    wanted_replicas: int = 0
    """See `WantedReplicasRecord`."""
    restored_ms: int | None = None
    """See `RestoreEndRecord`."""
    default_min_isr: int | None = None
    """See `DefaultMinIsrRecord`."""

    @property
    def is_restoring(self) -> bool:
        """Whether some logs are still to be built from a backup."""
        return self.restored is not None and self.restored.needs_logs

    @property
    def awaits_groups(self) -> bool:
        """Whether the topic must not serve yet, because its groups lack their positions from a backup."""
        return self.restored is not None and self.restored.needs_groups

    def is_newly_restored(self, now_ms: int, period_ms: int) -> bool:
        """Whether the restore goes on, or has ended within the period. The end's date may be far ahead."""
        ended_ms = now_ms if self.is_restoring else self.restored_ms
        return ended_ms is not None and abs(now_ms - ended_ms) < period_ms

    def awaits_log(self, index: int) -> bool:
        """Whether a replica without this partition's log must build the log from a backup."""
        if self.restored is None or not self.restored.needs_logs:
            return False
        at = bisect_left(self.restored.built, index)
        return index not in self.restored.built[at : at + 1]

    @property
    def is_read_only(self) -> bool:
        """Whether the topic belongs to a mirror, and is not promoted yet."""
        return self.mirrored is not None and self.mirrored.state is not MirrorState.STOPPED

    def is_source_epoch(self, leader_epoch: int) -> bool:
        """Whether a consumer has this leader epoch from the source of the topic's mirror."""
        return self.mirrored is not None and leader_epoch in range(*self.mirrored.source_epochs)

    @property
    def is_replicated(self) -> bool:
        """Whether a partition has more than one replica."""
        return any(len(partition.replicas) > 1 for partition in self.partitions)

    @property
    def internal(self) -> bool:
        return self.name in INTERNAL_TOPICS

    @property
    def replication_factor(self) -> int:
        """Replicas of partition 0, as Kafka reports it."""
        return len(self.partitions[0].replicas) if self.partitions else 0

    @property
    def is_growing(self) -> bool:
        """Whether the topic may get further replicas even without the autopilot."""
        return self.origin is TopicOrigin.GROWING and len(self.placed) < len(self.partitions)

    @property
    def min_isr_may_rise(self) -> bool:
        """Whether the default minimum is still 1, although partition 0 has three replicas."""
        return self.default_min_isr is None and self.replication_factor >= GROWN_REPLICAS

    @property
    def min_isr_may_fall(self) -> bool:
        """Whether the default minimum is still 2, although a user has taken replicas from partition 0."""
        is_chosen = self.default_min_isr == GROWN_MIN_ISR and 0 in self.placed and bool(self.partitions)
        return is_chosen and self.partitions[0].target_factor < GROWN_REPLICAS

    def partition(self, index: int) -> PartitionImage | None:
        return self.partitions[index] if 0 <= index < len(self.partitions) else None

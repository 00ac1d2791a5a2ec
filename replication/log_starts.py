"""Propagates log start offsets after DeleteRecords.

Fetch replies carry the leader's log start, and fetch requests carry the follower's. The smallest log start is
the low watermark: no live replica has a record below it.
"""

from kafkawire.errors import ErrorCode, KafkaError
from replication.leader import LeaderRole
from replication.mirrors.rules import read_only_error
from replication.partition import LocalReplica

HIGH_WATERMARK = -1
"""The offset that deletes all committed records."""


def delete_records(partition: LocalReplica, offset: int) -> int:
    """Advance the log start to `offset`, or to the high watermark for HIGH_WATERMARK.

    Returns the resolved offset. Raises KafkaError NOT_LEADER_OR_FOLLOWER, POLICY_VIOLATION for a compact-only
    or mirrored topic, OFFSET_OUT_OF_RANGE beyond the high watermark; StorageError.
    """
    partition.leads()  # raises on a follower
    if partition.settings.mirrored is not None:
        raise read_only_error(partition.topic, partition.settings.mirrored)
    log = partition.log
    if log.config.compacts and not log.config.deletes:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"Records of partition {partition.topic}-{partition.index} can not be deleted due to the "
            "configured policy",
        )
    wanted = partition.high_watermark if offset == HIGH_WATERMARK else offset
    if not 0 <= wanted <= partition.high_watermark:
        raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
    if wanted > log.start_offset:
        log.request_start(wanted)
        partition.notify_watchers()
    return wanted


def low_watermark(partition: LocalReplica) -> int:
    """The earliest offset that a live replica still has. Raises KafkaError NOT_LEADER_OR_FOLLOWER."""
    leader = partition.leads()
    starts = (leader.followers[broker].log_start for broker in live_followers(leader))
    return min([partition.log.start_offset, *starts])


def live_followers(leader: LeaderRole) -> list[int]:
    """The followers for which DeleteRecords waits."""
    return [
        broker
        for broker in leader.followers
        if leader.broker_epochs(broker) is not None and broker not in leader.offline
    ]


def record_log_start(partition: LocalReplica, follower_id: int, log_start: int) -> None:
    """Record a follower's log start offset."""
    leader = partition.role
    progress = leader.followers.get(follower_id) if isinstance(leader, LeaderRole) else None
    if progress is None or log_start == progress.log_start:
        return
    progress.log_start = log_start
    partition.notify_watchers()

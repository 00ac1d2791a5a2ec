"""Keeps a replica from missing the tombstones and transaction markers that compaction purges.

A replica that misses them keeps deleted keys, shows aborted records, or never ends a transaction. For
example, a follower has the key "a" at offset 5, and is down for a week. Meanwhile the leader gets a tombstone
for "a" at offset 9, compacts, and purges the tombstone. If the follower went on from offset 6, it would keep
"a" for ever. Three rules prevent that:

- A leader purges nothing that a live follower still has to copy.
- A follower that ends below the leader's purges is copied anew, unless this leader has sent that follower
  everything since its log was empty, without a purge meanwhile. The leader first verifies its own copy of
  that follower's range (see `damaged_replicas`).
- A follower takes over the leader's purge offset with the records, because the follower may lead later.
"""

from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from logstore.log import EpochEnd, Log
from replication.leader import LeaderRole, ReplicaRole

COPY_ANEW: Final = EpochEnd(0, 0)
"""The diverging epoch that empties a follower's log."""


def has_missed_purges(leader: LeaderRole, log: Log, follower_id: int, broker_epoch: int) -> bool:
    """Whether a follower with records, whose log ends below `purged_to`, must be copied anew.

    An electable replica has all committed records, and is never emptied. Raises KafkaError
    NOT_LEADER_OR_FOLLOWER while the metadata cannot tell whether the follower's process is electable.
    """
    progress = leader.followers[follower_id]
    is_same_incarnation = progress.broker_epoch == broker_epoch
    if is_same_incarnation and progress.purges == log.compaction.purges:
        return False  # the leader has accepted this follower's last fetch, and has purged nothing since
    is_electable = follower_id in leader.maximal or follower_id in leader.eligible
    if not is_electable:
        return True
    if leader.broker_epochs(follower_id) != broker_epoch:
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    return False


def announced_purges(leader: LeaderRole, log: Log, follower_id: int, offset: int) -> int:
    """The purge offset to send with the records from `offset` on; -1 if no purge concerns these records.

    Raises KafkaError OFFSET_NOT_AVAILABLE after a purge since the follower's fetch. The follower then fetches
    again, and is judged again.
    """
    compaction = log.compaction
    if offset >= compaction.purged_to:
        return -1
    progress = leader.followers.get(follower_id)
    if progress is None or progress.purges != compaction.purges:
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE)
    return compaction.purged_to


def purge_limit(role: ReplicaRole, log: Log) -> int:
    """The offset from which a cleaning must keep all tombstones and markers.

    While a follower is being copied anew, the limit is 0: any purge would make that copy start again.
    """
    if not isinstance(role, LeaderRole):
        return log.end_offset
    ends = (
        follower.end_offset
        for broker, follower in role.followers.items()
        if role.broker_epochs(broker) is not None
    )
    slowest = min(ends, default=log.end_offset)
    return slowest if slowest >= log.compaction.purged_to else 0

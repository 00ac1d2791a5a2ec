"""The limits of compaction, which must not remove what a restore point will need.

A restore ends the log at a snapshot point, and aborts the transactions that are open there. So a record may
replace an older record only when the bucket has that record, and the marker of its transaction.
"""

from replication.missed_purges import purge_limit
from replication.partition import LocalReplica
from replication.tiers.limits import uploaded_end


def cleanable_end(replica: LocalReplica) -> int:
    """The offset below which a cleaning may collect keys and remove records."""
    stable = replica.log.last_stable_offset(replica.high_watermark)
    remote = replica.log.remote
    if not replica.settings.has_bucket:
        return stable
    if remote is None or uploaded_end(replica) < remote.end_offset:
        return 0
    return min(stable, remote.end_offset if remote.undecided_from is None else remote.undecided_from)


def purgeable_end(replica: LocalReplica) -> int:
    """As `purge_limit`. The bucket counts like a follower: a purge would make its new copy start again."""
    log = replica.log
    remote = log.remote if replica.settings.has_bucket else None
    if remote is not None and (remote.renewal is not None or remote.end_offset < log.compaction.purged_to):
        return 0
    return purge_limit(replica.role, log)

"""The offsets below which a replica may leave its records to the bucket, and their holds."""

from typing import Final

from logstore.log import Log
from logstore.remote.upload.basis import needs_last_renewal
from replication.holds import Hold
from replication.leader import LeaderRole
from replication.partition import LocalReplica

SMALL_LOG: Final = 1 << 20
"""Bytes of a log that a new follower copies whole. Skipping them would cost more, in syncs."""


def uploaded_end(replica: LocalReplica) -> int:
    """The offset below which the committed catalog has this log's records; 0 if none is known there."""
    remote = replica.log.remote
    return 0 if remote is None else intact_end(replica.log, replica.log.agreed_end(remote))


def offloadable_end(replica: LocalReplica) -> int:
    """The `covered_end` of a replica's log, or 0 while an offload could bring erased records back."""
    if replica.log.compaction.is_behind or _awaits_renewal(replica):
        return 0
    return covered_end(replica.log, replica.high_watermark, is_mirrored=replica.settings.takes_copies)


def _awaits_renewal(replica: LocalReplica) -> bool:
    """Whether the bucket may have records that compaction has removed from the disks.

    A follower goes by the catalog alone. Its own cleanings may have ended at later offsets than the leader's,
    and no renewal would ever reach those.
    """
    remote = replica.log.remote
    if remote is None:
        return False
    if isinstance(replica.role, LeaderRole):
        return needs_last_renewal(replica.log.view, remote)
    return remote.trails_compaction


def intact_end(log: Log, uploaded_end: int) -> int:
    """Lower `uploaded_end` to the first local record of which the bucket is known to have lost its copy.

    Damage below the local start does not count: no record on this disk can make up for that damage.
    """
    local_start = log.local_start_offset
    on_disk = (offsets for offsets in log.remote_damage if offsets and offsets.stop > local_start)
    return min((uploaded_end, *(max(offsets.start, local_start) for offsets in on_disk)))


def covered_end(log: Log, high_watermark: int, *, is_mirrored: bool) -> int:
    """The offset below which the bucket may stand in for the disk, from the log start on; else 0.

    A mirror keeps the segment with its last batch, so that it compares with its source without the store.
    """
    remote = log.remote
    if remote is None or not log.config.offloads or log.is_barred or remote.start_offset > log.start_offset:
        return 0
    end = min(intact_end(log, log.agreed_end(remote)), high_watermark)
    if is_mirrored and end == log.end_offset:
        end = log.view.segment_at(end - 1).base_offset
    return end if end >= log.compaction.purged_to else 0  # a follower below the purges is copied anew


def tail_start(log: Log, covered: int) -> int:
    """The offset from which an empty follower copies the leader's `log`, given its `covered_end`."""
    is_damaged = log.is_barred or log.integrity.damaged
    if covered <= log.local_start_offset or is_damaged:
        return log.local_start_offset
    is_small = not log.has_remote_head and log.size <= min(SMALL_LOG, log.config.segment_bytes)
    return log.local_start_offset if is_small else covered


class _Backup(Hold[LocalReplica]):
    """Keeps records until they are uploaded.

    Records below the log start are exempt, so that DeleteRecords frees space even while the store is down.
    """

    def deletable_end(self, replica: LocalReplica) -> int:
        return max(uploaded_end(replica), replica.log.start_offset)


class _TieredTopic(Hold[LocalReplica]):
    """Keeps a new follower from copying the records that it could offload at once (see `heads`)."""

    def start_of_new_copy(self, replica: LocalReplica) -> int:
        return tail_start(replica.log, offloadable_end(replica))


BACKUP: Final = _Backup("backup")
TIERED_TOPIC: Final = _TieredTopic("tiered topic")

"""Lets the bucket's copy of a tiered partition compete with the log of an elected replica.

An upload makes the bucket follow the leader. So a replica that may lack committed records is a *candidate*
first, without a role. If the bucket is ahead, the candidate begins at the remote end, and leads from there.
"""

from math import inf
from typing import Final, NamedTuple

from logstore.busy import Busy
from logstore.remote.remote_log import RemoteLog
from metadata.image import PartitionImage
from replication.follower import OfflineRole
from replication.leader import LeaderRole
from replication.partition import LocalReplica
from replication.tiers.heads import restart_at_remote_end

BRIEF_WAIT: Final = 10.0
"""Seconds for which a candidate waits for a store that is not expected to be ahead."""


class Candidacy(NamedTuple):
    """The metadata that make a replica the leader. `since` is monotonic seconds."""

    image: PartitionImage
    since: float


def is_candidate(replica: LocalReplica, image: PartitionImage) -> bool:
    """Whether a replica is elected, and no running replica vouches for its log.

    A replica that has followed a running leader, or has other in-sync replicas, has all committed records. A
    replica that is elected uncleanly, or returns as the only member of the ISR, may lack some. A clean stop
    proves nothing: all machines may have been restored from old disk images.
    """
    is_newly_elected = image.leader == replica.local_id and not isinstance(replica.role, LeaderRole)
    is_new_partition = image.partition_epoch == 0
    if not is_newly_elected or is_new_partition:
        return False
    earlier = replica.postponed_image
    if earlier is not None and (earlier.leader, earlier.leader_epoch) == (image.leader, image.leader_epoch):
        return False  # only a sync delays that election
    returns_alone = isinstance(replica.role, OfflineRole) and len(image.isr) == 1
    return image.recovering or returns_alone


def last_epoch(remote: RemoteLog) -> int:
    """The leader epoch of the last remote record; -1 without records."""
    return remote.epochs[-1].epoch if remote.epochs else -1


def is_ahead(remote: RemoteLog, replica: LocalReplica) -> bool:
    """Whether the bucket has the better log.

    The epoch of the last record decides first. A log that ends in a later epoch was written by a later
    leader, so it wins even if it is shorter. For example, a bucket that ends at offset 80 in epoch 5 is ahead
    of a replica that ends at 100 in epoch 4: the leader of epoch 5 never had that replica's last records. If
    the epochs are equal, or one side has no record, the longer log wins.
    """
    log = replica.log
    local_epoch = log.epoch_at(log.end_offset - 1)
    remote_epoch = last_epoch(remote)
    mirrored = replica.settings.mirrored
    if mirrored is not None and remote_epoch < mirrored.cut_epoch:
        truncation_offset = mirrored.cuts.get(replica.index, inf)
        if truncation_offset < remote.end_offset:
            return False  # the bucket still has records whose truncation the mirror has ordered
    are_epochs_known = local_epoch != -1 and remote_epoch != -1
    if are_epochs_known and local_epoch != remote_epoch:
        return remote_epoch > local_epoch
    return remote.end_offset > log.end_offset


def needs_store(replica: LocalReplica, image: PartitionImage, remote: RemoteLog | None) -> bool:
    """Whether a candidate waits beyond BRIEF_WAIT. `remote` is None while it is unknown."""
    if remote is not None:
        return is_ahead(remote, replica)
    is_empty = replica.log.start_offset == replica.log.end_offset
    return image.recovering and is_empty


def take_remote_log(replica: LocalReplica, remote: RemoteLog, producers: bytes) -> Busy | None:
    """Set a candidate's diverged records aside, and replace its log; see `restart_at_remote_end`."""
    busy = replica.set_aside(max(replica.log.agreed_end(remote), remote.start_offset))
    return busy or restart_at_remote_end(replica, remote, producers)


def take_remote_start(replica: LocalReplica, remote: RemoteLog) -> None:
    """Let a candidate delete the records that the bucket has deleted, before any consumer can read them."""
    replica.log.remote = remote
    replica.delete_before(min(remote.start_offset, replica.log.agreed_end(remote), replica.log.end_offset))

"""Detects logs that differ although their leader epochs agree.

Controllers that were restored from an older copy may assign an epoch a second time, while every broker that
knows the epoch is down. Fetches compare only epochs and offsets, and would accept both histories. For
example, broker 1 has written "a" at offset 7 in epoch 5, and broker 2 later writes "b" at 7 in epoch 5.

1. A follower whose log is from an earlier process asks for the leader's checksum of that log's last batch.
2. If the epochs disagree, the follower truncates as after a fetch, and asks again.
3. If the checksums differ, the follower removes that batch's whole epoch, and asks again.

The same steps remove an unverified last batch whose offset or epoch is corrupt.

A fetch acknowledges the follower's log, so the partition is fetched only after the comparison has ended.
"""

from functools import partial
from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kafkawire.records import check_crc, read_header
from logstore.log import EpochEnd, Log
from logstore.segments.loads import Load
from logstore.validation import comparable_checksum
from replication.leader import LeaderRole
from replication.partition import LocalReplica

NO_CHECKSUM: Final = -1
"""The batch is deleted, compacted or corrupt, and proves nothing."""
ASK_AGAIN: Final = -2
"""The broker does not lead in the follower's leader epoch."""


class ComparedBatch(NamedTuple):
    """The follower's batch that contains `offset`. `leader_epoch` is from the follower's metadata."""

    topic_id: bytes
    partition: int
    leader_epoch: int
    epoch: int
    offset: int


def batch_to_compare(follower: LocalReplica) -> ComparedBatch:
    """The follower's last batch."""
    offset = follower.log.end_offset - 1
    return ComparedBatch(*follower.key, follower.leader_epoch, follower.log.epoch_at(offset), offset)


def leader_checksum(leader: LocalReplica | None, batch: ComparedBatch) -> int | EpochEnd:
    """The checksum of the leader's batch at that offset, NO_CHECKSUM, ASK_AGAIN, or the diverging epoch.

    Raises StorageError.
    """
    if leader is None or not isinstance(leader.role, LeaderRole) or leader.leader_epoch != batch.leader_epoch:
        return ASK_AGAIN
    log = leader.log
    if batch.epoch < 0 or batch.offset < log.start_offset:
        return NO_CHECKSUM
    if batch.epoch > log.latest_epoch:
        return EpochEnd(log.latest_epoch, log.end_offset)  # no leader of these metadata has written the batch
    end = log.end_offset_for_epoch(batch.epoch)
    if end.epoch != batch.epoch or end.end_offset <= batch.offset:
        return end
    return _checksum(log, batch.offset)


def truncate_if_different(follower: LocalReplica, batch: ComparedBatch, checksum: int | EpochEnd) -> bool:
    """Apply the result of `leader_checksum`; return whether a reused epoch was found. Raises StorageError."""
    if follower.log.busy() is not None:
        return False  # the follower asks again
    if isinstance(checksum, EpochEnd):
        follower.truncate_to_agreement(checksum)
        return False
    if checksum == ASK_AGAIN:
        return False
    own = NO_CHECKSUM if checksum == NO_CHECKSUM else _checksum(follower.log, batch.offset)
    is_confirmed = own != NO_CHECKSUM and own == checksum
    if not is_confirmed and _may_end_at_wrong_offset(follower):
        follower.truncate_to_agreement(EpochEnd(batch.epoch, batch.offset))
        return False
    if own in (checksum, NO_CHECKSUM):
        follower.needs_comparison = False
        return False
    follower.truncate_to_agreement(EpochEnd(batch.epoch - 1, batch.offset))
    return follower.log.end_offset <= batch.offset


def _may_end_at_wrong_offset(follower: LocalReplica) -> bool:
    """Whether the last batch may follow an unconfirmed gap, which the follower would never fetch."""
    log = follower.log
    return log.view.is_compacted and log.witnessed_to < log.end_offset and not follower.is_electable


def load_for_comparison(follower: LocalReplica, batch: ComparedBatch) -> Load | None:
    """The load without which `truncate_if_different` would wait for the disk. Raises StorageError."""
    found = follower.log.loads.attempt(batch, partial(_checksum, follower.log, batch.offset))
    return found if isinstance(found, Load) else None


def _checksum(log: Log, offset: int) -> int:
    known = log.known_checksum(offset)
    if known is not None:
        return known
    try:
        data = log.read(offset, 1, up_to=log.end_offset).bytes()
        header = read_header(data)
        is_valid = header.base_offset <= offset and check_crc(data, 0, header)
    except KafkaError:
        return NO_CHECKSUM
    checksum = comparable_checksum(header) if is_valid else None
    return NO_CHECKSUM if checksum is None else checksum

"""Detects logs that differ although their leader epochs agree.

Controllers that were restored from an older copy may assign an epoch a second time, while every broker that
knows the epoch is down. Fetches compare only epochs and offsets, and would accept both histories.

1. A follower asks for the leader's checksum of the last batch that an earlier process wrote to its log.
2. If the checksums differ, the follower removes that batch's whole epoch, and asks again.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from kafkawire.errors import KafkaError
from kafkawire.records import check_crc, read_header
from logstore.log import EpochEnd, Log
from replication.partition import LocalReplica

NO_CHECKSUM: Final = -1
"""The batch is deleted, compacted or corrupt, and proves nothing."""
ASK_AGAIN: Final = -2
"""The leader lacks the log, or the epochs disagree. The next fetch truncates by epochs first."""


class ComparedBatch(NamedTuple):
    """The follower's batch that contains `offset`."""

    topic_id: bytes
    partition: int
    epoch: int
    offset: int


def batch_to_compare(follower: LocalReplica) -> ComparedBatch:
    """The last remaining batch below the follower's `uncompared_end`."""
    follower.uncompared_end = min(follower.uncompared_end, follower.log.end_offset)
    offset = follower.uncompared_end - 1
    return ComparedBatch(*follower.key, follower.log.epoch_at(offset), offset)


def leader_checksum(leader: LocalReplica | None, batch: ComparedBatch) -> int:
    """The checksum of the leader's batch at that offset, NO_CHECKSUM or ASK_AGAIN. Raises StorageError."""
    if leader is None:
        return ASK_AGAIN
    if batch.epoch < 0 or batch.offset < leader.log.start_offset:
        return NO_CHECKSUM
    end = leader.log.end_offset_for_epoch(batch.epoch)
    if end.epoch != batch.epoch or end.end_offset <= batch.offset:
        return ASK_AGAIN
    return _checksum(leader.log, batch.offset)


def truncate_if_different(follower: LocalReplica, batch: ComparedBatch, checksum: int) -> bool:
    """Apply the result of `leader_checksum`; return whether the log was truncated. Raises StorageError."""
    if checksum == ASK_AGAIN:
        return False
    if checksum == NO_CHECKSUM or _checksum(follower.log, batch.offset) in (checksum, NO_CHECKSUM):
        follower.uncompared_end = 0
        return False
    follower.truncate_to_agreement(EpochEnd(batch.epoch - 1, batch.offset))
    return True


def _checksum(log: Log, offset: int) -> int:
    try:
        data = log.read(offset, 1, up_to=log.end_offset).bytes()
        header = read_header(data)
        is_valid = header.base_offset <= offset and check_crc(data, 0, header)
    except KafkaError:
        return NO_CHECKSUM
    is_compacted = header.record_count <= header.last_offset_delta or header.has_delete_horizon
    return header.crc if is_valid and not is_compacted else NO_CHECKSUM

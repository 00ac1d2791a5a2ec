"""Ends the copied transactions and producers of a partition, for its promotion.

Both clusters count their producer ids from 0. So the last marker resets the log's producers: a batch of this
cluster would otherwise pass for the retry of a copied batch. Consumers see ordinary abort markers.

The markers have the promotion's timestamp. By that time a later leader knows them, and adds only the rest.
"""

from __future__ import annotations

from typing import TypeGuard

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import BatchHeader, ControlType, build_control_batch, stamp
from logstore.producers.producers import RESET_PRODUCER_ID
from replication.mirrors.comparison import batch_before
from replication.partition import LocalReplica


def append_stop_markers(replica: LocalReplica, stopped_ms: int, now: float) -> int:
    """Append the missing markers; return the end of the copied records. Raises KafkaError, StorageError."""
    log = replica.log
    if log.producers.incomplete:
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "the log is damaged, and may hide a transaction")
    stop_offset, is_reset = log.end_offset, not log.end_offset
    while _is_stop_marker(last := batch_before(replica, stop_offset), stopped_ms):
        stop_offset = last.base_offset
        is_reset |= last.producer_id == RESET_PRODUCER_ID
    if not is_reset:
        aborted = [
            (each.producer_id, each.epoch) for each in log.producers if each.transaction_start is not None
        ]
        markers = bytearray()
        for offset, (producer_id, epoch) in enumerate([*aborted, (RESET_PRODUCER_ID, 0)], log.end_offset):
            position = len(markers)
            markers += build_control_batch(
                ControlType.ABORT,
                timestamp=stopped_ms,
                producer_id=producer_id,
                producer_epoch=epoch,
                coordinator_epoch=0,
            )
            stamp(markers, position, offset, replica.leader_epoch)
        replica.append_mirrored(markers, now, uses_reserve=True)
    return stop_offset


def _is_stop_marker(header: BatchHeader | None, stopped_ms: int) -> TypeGuard[BatchHeader]:
    return header is not None and header.is_control and header.max_timestamp == stopped_ms

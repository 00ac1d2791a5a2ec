"""Ends the copied transactions of a partition, for its promotion.

A promotion appends one abort marker for each copied transaction that is still open, and nothing else. A
marker takes an offset without being a record, and some programs wait for a record at the last offset:
Debezium does so for its schema history, and Faust for its tables.

There is one exception, until `kraft features upgrade` has ended the upgrade to 0.11.0. A replica of an
earlier release does not forget the copied producers by itself (see `promoted`). So a cluster that counts its
producer ids from 0 then adds a last marker, which makes every release forget those producers.

The markers have the promotion's timestamp. By that time a later leader knows them, and adds only the rest.
"""

from typing import TypeGuard

from kafkawire.records import BatchHeader, ControlType, build_control_batch, stamp
from logstore.log import Busy, LogAppendInfo, QueuedAppend
from logstore.producers.producers import RESET_PRODUCER_ID
from replication.mirrors.comparison import batch_before
from replication.mirrors.holds import forget_deleted_transactions
from replication.partition import LocalReplica


def append_stop_markers(
    replica: LocalReplica, stopped_ms: int, now: float, *, resets_producers: bool
) -> int | QueuedAppend | Busy:
    """Append the missing markers; return the end of the copied records. Raises KafkaError, StorageError.

    After any other answer, call again later.
    """
    log = replica.log
    busy = log.busy_for_appends()
    if busy is not None:  # the last copied batches may be on their way
        return busy
    forget_deleted_transactions(replica)
    stop_offset = log.end_offset
    needs_reset = resets_producers and log.end_offset > 0
    last = batch_before(replica, stop_offset)
    while _is_stop_marker(last, stopped_ms):  # written by an earlier attempt
        if last.producer_id == RESET_PRODUCER_ID:
            needs_reset = False
        stop_offset = last.base_offset
        last = batch_before(replica, stop_offset)
    aborted = [
        (state.producer_id, state.epoch) for state in log.producers if state.transaction_start is not None
    ]
    if needs_reset:
        aborted.append((RESET_PRODUCER_ID, 0))
    markers = bytearray()
    for offset, (producer_id, epoch) in enumerate(aborted, log.end_offset):
        position = len(markers)
        markers += build_control_batch(
            ControlType.ABORT,
            timestamp=stopped_ms,
            producer_id=producer_id,
            producer_epoch=epoch,
            coordinator_epoch=0,
        )
        stamp(markers, position, offset, replica.leader_epoch)
    if markers:
        appended = replica.append_with_offsets(markers, now, is_urgent=True)
        if not isinstance(appended, LogAppendInfo):
            return appended
    return stop_offset


def is_stop_replicated(replica: LocalReplica) -> bool:
    """Whether each successor of this leader has all records and markers, and the leader's log start.

    A transaction whose records the leader has deleted gets no marker. A successor that still had those
    records would keep the transaction open, and hold back `read_committed`.
    """
    leader = replica.leads()
    log = replica.log
    starts = (follower.log_start for broker, follower in leader.followers.items() if broker in leader.maximal)
    has_start = not log.start_offset or all(start >= log.start_offset for start in starts)
    return has_start and replica.high_watermark == log.end_offset


def _is_stop_marker(header: BatchHeader | None, stopped_ms: int) -> TypeGuard[BatchHeader]:
    return header is not None and header.is_control and header.max_timestamp == stopped_ms

"""Finds the age of a queue's oldest task."""

from __future__ import annotations

from functools import partial
from typing import Final

from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageError
from logstore.segments.loads import Load
from replication.partition import LocalReplica
from replication.whole_log import header_at

NO_TIMESTAMP: Final = -1
_MOST_BATCHES: Final = 8
"""Limit of the transaction markers and emptied batches that are passed over."""


def timestamp_at(replica: LocalReplica, offset: int) -> int | Load:
    """The first timestamp (ms) of the first committed batch with records that ends after `offset`, or -1.

    Only the header is read, so the result may be that of an earlier record of the batch.
    """
    return replica.log.loads.attempt((timestamp_at, offset), partial(_read_timestamp, replica, offset))


def _read_timestamp(replica: LocalReplica, offset: int) -> int:
    log = replica.log
    try:
        for _ in range(_MOST_BATCHES):
            if (header := header_at(replica, max(offset, log.start_offset), replica.high_watermark)) is None:
                break
            if header.record_count and not header.is_control:
                has_first = not (header.log_append_time or header.has_delete_horizon)
                return header.base_timestamp if has_first else header.max_timestamp
            offset = header.next_offset
    except (KafkaError, StorageError):
        pass  # the next fetch reports the failure
    return NO_TIMESTAMP

"""Finds the age of a queue's oldest task."""

from functools import partial
from typing import Final

from kafkawire.errors import KafkaError
from logstore.disk.storage import StorageError
from logstore.segments.loads import Load
from replication.committed_reader import CommittedReader
from replication.partition import LocalReplica

NO_TIMESTAMP: Final = -1
_MOST_BATCHES: Final = 8
"""Limit of the transaction markers and emptied batches that are passed over."""


def timestamp_at(replica: LocalReplica, offset: int) -> int | Load:
    """The first timestamp (ms) of the first committed batch with records that ends after `offset`, or -1.

    Only the header is read, so the result may be that of an earlier record of the batch.
    """
    reader = CommittedReader(replica)
    offset = max(offset, replica.log.start_offset)
    return reader.attempt((timestamp_at, offset), partial(_read_timestamp, reader, offset))


def _read_timestamp(reader: CommittedReader, offset: int) -> int:
    try:
        for _ in range(_MOST_BATCHES):
            header = reader.header_at(offset, reader.end)
            if header is None:
                break
            if header.record_count and not header.is_control:
                has_first = not (header.log_append_time or header.has_delete_horizon)
                return header.base_timestamp if has_first else header.max_timestamp
            offset = header.next_offset
    except KafkaError, StorageError:
        pass  # the next fetch reports the failure
    return NO_TIMESTAMP

"""Measures a part of a log that cannot be read, so that a queue can go on behind that part."""

from contextlib import suppress

from kafkawire.errors import KafkaError
from logstore.log import Log
from logstore.segments.segment import SegmentView
from replication.partition import LocalReplica


def can_be_repaired(replica: LocalReplica) -> bool:
    """Whether unreadable records may return: from a follower, or from a disk that works again.

    Raises KafkaError.
    """
    return bool(replica.leads().followers) or replica.log.view.has_failed_reads


def end_of_unreadable(log: Log, offset: int) -> int:
    """The end of a range without a readable record, from the unreadable `offset` on. Raises StorageError.

    A damaged header may claim any range. Its claim counts only as far as the next header agrees.
    """
    segment = log.view.segment_at(offset)
    with suppress(KafkaError):
        return max(offset + 1, _proven_end(segment, offset))
    return offset + 1


def _proven_end(segment: SegmentView, offset: int) -> int:
    batches = segment.scan(segment.locate(offset))
    if (found := next(batches, None)) is None:
        lacks_end = segment.locate(segment.next_offset - 1) == segment.size
        return segment.next_offset if lacks_end else offset
    position, header = found
    end = header.base_offset if header.base_offset > offset else header.next_offset
    if (successor := next(batches, None)) is not None:
        return end if end <= successor[1].base_offset else offset
    return end if position + header.size == segment.size and end <= segment.next_offset else offset

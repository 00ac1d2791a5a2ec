"""Walks the records of a stored batch in steps: a few kilobytes may decompress to a hundred megabytes."""

from collections.abc import Callable

from kafkawire.aliases import Buffer
from kafkawire.batches.header import COMPRESSION_MASK
from kafkawire.batches.unpacking import give_back, unpack, unpack_quickly
from kafkawire.kernels.cursor import RecordCursor
from kafkawire.records import BATCH_OVERHEAD, BatchHeader
from logstore.steps import BlockingCall, LogSteps, in_thread

Kernel = Callable[[RecordCursor], bool | None]
"""Works on the records of one step. Returns True to end the walk."""


def walk_records(header: BatchHeader, batch: bytes, kernel: Kernel) -> LogSteps[bool]:
    """Run `kernel` over the batch's records, and return whether it ended the walk. Raises KafkaError."""
    section = memoryview(batch)[BATCH_OVERHEAD:]
    if not header.attributes & COMPRESSION_MASK:
        return (yield from walk_section(header, section, kernel))
    if (small := unpack_quickly(header.compression, section)) is not None:
        return (yield from walk_section(header, small, kernel))
    large = yield from in_thread(lambda: unpack(header.compression, section))
    has_ended = yield from walk_section(header, large, kernel)
    yield BlockingCall(lambda: give_back(large))
    return has_ended


def walk_section(header: BatchHeader, section: Buffer, kernel: Kernel) -> LogSteps[bool]:
    """Like `walk_records`, for a decompressed records section."""
    cursor = RecordCursor(section, header.record_count, header.last_offset_delta)
    while not kernel(cursor):
        if not cursor.next_step():
            return False
        yield None
    return True

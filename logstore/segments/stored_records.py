"""Decodes the records of a stored batch in steps: a few kilobytes may decompress to a hundred megabytes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from kafkawire.batches.unpacking import give_back, unpack
from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, BatchHeader, RawRecord, raw_records
from logstore.steps import RECORDS_PER_STEP, BlockingCall, LogSteps, in_thread

SMALL_SECTION = 32 * 1024
"""Limit of a codec's input bytes within a step. Larger input goes to a thread."""
_SMALL_PAYLOAD = 256 * 1024
"""Limit of the bytes that are decompressed within a step."""


def visit_records(
    header: BatchHeader, batch: bytes, visit: Callable[[RawRecord], bool | None]
) -> LogSteps[bool]:
    """Call `visit` with each record until it returns True; return whether it did. Raises KafkaError.

    A record's key and bytes are valid during the call only.
    """
    payload = yield from _decompress(header.compression, memoryview(batch)[BATCH_OVERHEAD:])
    stopped = yield from visit_payload(header, payload, visit)
    if header.compression is not Compression.NONE and len(payload) > _SMALL_PAYLOAD:
        yield BlockingCall(lambda: give_back(payload))
    return stopped


def visit_payload(
    header: BatchHeader, payload: memoryview, visit: Callable[[RawRecord], bool | None]
) -> LogSteps[bool]:
    """Like `visit_records`, for a decompressed records section."""
    for number, record in enumerate(raw_records(header, payload), 1):
        if visit(record):
            return True
        if number % RECORDS_PER_STEP == 0:
            yield None
    return False


def _decompress(kind: Compression, section: memoryview) -> LogSteps[memoryview]:
    if kind is Compression.NONE:
        return section
    if len(section) <= SMALL_SECTION:
        with contextlib.suppress(KafkaError):  # too large or corrupt: the second attempt tells which
            return unpack(kind, section, _SMALL_PAYLOAD)
    return (yield from in_thread(lambda: unpack(kind, section)))

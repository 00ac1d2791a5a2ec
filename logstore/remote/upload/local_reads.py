"""Reads of the local log for an upload. Unlike a fetch, these reads reach below the log start offset.

Each function raises StorageError, OvertakenError, or KafkaError for damage, which the log then knows of.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from crc32c import crc32c

from kafkawire.errors import KafkaError
from logstore.content import LogContent
from logstore.producers.producers import ProducerStates
from logstore.producers.replay import load_producers, replay_range
from logstore.recovery.integrity import Integrity
from logstore.remote.upload.basis import OvertakenError
from logstore.segments.loads import Load
from logstore.segments.segment import Segment
from logstore.segments.slices import LogSlice
from logstore.steps import LogSteps, guarded

_READ_AT_ONCE: Final = 128 << 10
"""Cached bytes that cost less than a thread."""


def find_batches(integrity: Integrity, offset: int, most_bytes: int, end: int) -> tuple[Segment, LogSlice]:
    """The unverified batches from `offset` on, in one open segment. Call this within an attempt."""
    segments = integrity.content.segments
    if offset < segments.first_offset:
        raise OvertakenError
    try:
        found = segments.read_closed(offset, most_bytes, end, True)
    except KafkaError as error:
        raise integrity.unreadable(offset) from error
    number = segments.holding(offset)
    while found.size and segments.all[number].file is not found.file:  # compaction may empty segments
        number += 1
    segments.all[number].file.open_at_hand()
    return segments.all[number], found


def confirm_gap(integrity: Integrity, offset: int, end: int) -> LogSteps[None]:
    """Check that compaction, and no damage, has removed `offset`."""

    def confirm() -> None:
        if offset < integrity.content.start_offset:  # the log no longer cares for damage there
            raise OvertakenError
        integrity.confirm(find_batches(integrity, offset, 1, end)[1], offset)

    return integrity.content.segments.files.loads.in_steps(confirm)


def read_range(segment: Segment, position: int, size: int) -> LogSteps[tuple[bytes, int]]:
    """Bytes of a segment as it is at the first step, and their CRC-32C. The file may be short."""
    read = partial(_with_checksum, segment.file.reader(), position, size)
    if size <= _READ_AT_ONCE and segment.file.is_cached(position, size):
        return read()
    # The few threads for loads give way to the event loop, and reuse the memory of their heaps.
    load = Load(segment.file.loads, segment.file.path, read, read)
    yield load
    result: tuple[bytes, int] = load.result
    return result


def _with_checksum(read_at: Callable[[int, int], bytes], position: int, size: int) -> tuple[bytes, int]:
    data = read_at(position, size)
    return data, crc32c(data)


def producers_at(content: LogContent, offset: int) -> LogSteps[ProducerStates]:
    """The state after the batches that begin below `offset`. Damage makes the state `incomplete`."""
    if not offset:
        return ProducerStates()
    segments = content.segments
    start, states = yield from segments.files.loads.in_steps(
        lambda: load_producers(content.snapshots, segments.all, offset)
    )
    replacements = content.replacements

    def check() -> None:
        if min(start, offset) < segments.first_offset or content.replacements != replacements:
            raise OvertakenError

    yield from guarded(
        replay_range(states, tuple(segments.all), start, offset, content.producer_expiry), check
    )
    return states

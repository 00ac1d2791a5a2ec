"""Reads of the local log for an upload. Unlike a fetch, these reads reach below the log start offset.

Each function raises StorageError, OvertakenError, or KafkaError for damage, which the log then knows of.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from crc32c import crc32c

from logstore.producers.producers import ProducerStates
from logstore.remote.upload.basis import OvertakenError
from logstore.segments.loads import DiskLoad
from logstore.segments.segment import SegmentView
from logstore.segments.slices import LogSlice
from logstore.steps import LogSteps, guarded
from logstore.view import LogView

_READ_AT_ONCE: Final = 128 << 10
"""Cached bytes that cost less than a thread."""


def find_batches(view: LogView, offset: int, most_bytes: int, end: int) -> tuple[SegmentView, LogSlice]:
    """The unverified batches from `offset` on, in one open segment. Call this within an attempt."""
    if offset < view.first_segment_offset:
        raise OvertakenError
    return view.find_batches(offset, most_bytes, end)


def confirm_gap(view: LogView, offset: int, end: int) -> LogSteps[None]:
    """Check that compaction, and no damage, has removed `offset`."""

    def confirm() -> None:
        if offset < view.local_start_offset:  # the log no longer cares for damage there
            raise OvertakenError
        view.confirm_gap(offset, end)

    return view.loads.in_steps(confirm)


def read_range(segment: SegmentView, position: int, size: int) -> LogSteps[tuple[bytes, int]]:
    """Bytes of a segment as it is at the first step, and their CRC-32C. The file may be short."""
    read = partial(_with_checksum, segment.file.reader(), position, size)
    if size <= _READ_AT_ONCE and segment.file.is_cached(position, size):
        return read()
    # The few threads for loads give way to the event loop, and reuse the memory of their heaps.
    load = DiskLoad(segment.file.loads, segment.file.path, read, read)
    yield load
    result: tuple[bytes, int] = load.result
    return result


def _with_checksum(read_at: Callable[[int, int], bytes], position: int, size: int) -> tuple[bytes, int]:
    data = read_at(position, size)
    return data, crc32c(data)


def producers_at(view: LogView, offset: int) -> LogSteps[ProducerStates]:
    """The state after the batches that begin below `offset`. Damage makes the state `incomplete`."""
    if not offset:
        return ProducerStates()
    start, states = yield from view.loads.in_steps(partial(view.load_producers, offset))
    replacements = view.replacements

    def check() -> None:
        if min(start, offset) < view.first_segment_offset or view.replacements != replacements:
            raise OvertakenError

    yield from guarded(view.replay_producers(states, start, offset), check)
    return states

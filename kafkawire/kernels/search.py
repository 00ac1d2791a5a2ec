"""Finds records by their offsets and timestamps."""

from __future__ import annotations

from kafkawire.kernels.cursor import RecordCursor


def seek(cursor: RecordCursor, offset_delta: int, timestamp_delta: int | None = None) -> bool:
    """Advance to the next record that has at least these deltas. Returns False if this step has none."""
    while cursor.advance():
        own_offset: int = cursor.offset_delta
        own_timestamp: int = cursor.timestamp_delta
        if own_offset >= offset_delta and (timestamp_delta is None or own_timestamp >= timestamp_delta):
            return True
    return False

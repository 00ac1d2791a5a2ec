"""Copies the records that stay in a batch, without decoding them. Source: `MemoryRecords.filterTo`."""

from __future__ import annotations

from typing import final

from mypy_extensions import i64

from kafkawire.codec.varints import zigzag
from kafkawire.kernels.cursor import WINDOW_BYTES, RecordCursor
from kafkawire.kernels.key_map import KeyMap
from kafkawire.kernels.varints import as_int64, varint


@final
class RecordFilter:
    """Collects the surviving records of one batch as an uncompressed section.

    All records from the offset `keep_from` on stay. An earlier record stays only if there are `keys`, the
    record is the newest of its key, and it is no tombstone that the filter purges.
    """

    def __init__(
        self, base_offset: int, keep_from: int, keys: KeyMap | None = None, purges_tombstones: bool = False
    ) -> None:
        self._base_offset = base_offset
        self._keep_from = keep_from
        self._keys = keys
        self._purges_tombstones = purges_tombstones
        self.section = bytearray()
        self.count: i64 = 0
        self.largest_timestamp_delta: i64 = 0
        self.has_tombstone = False
        self.has_purged = False

    def sift(self, cursor: RecordCursor) -> None:
        """Filter the records of one step. Adjacent survivors are copied together."""
        keys = self._keys
        run_start = cursor.end
        while cursor.advance():
            delta: int = cursor.offset_delta
            offset = self._base_offset + delta
            if offset < self._keep_from:
                is_removed = keys is None or cursor.key_length < 0 or keys.is_replaced(cursor, offset)
                if not is_removed and cursor.value_length < 0 and self._purges_tombstones:
                    is_removed = True
                    self.has_purged = True
                if is_removed:
                    _copy(cursor, run_start, cursor.start, self.section)
                    run_start = cursor.end
                    continue
            if cursor.timestamp_delta > self.largest_timestamp_delta or not self.count:
                self.largest_timestamp_delta = cursor.timestamp_delta
            if cursor.value_length < 0:
                self.has_tombstone = True
            self.count += 1
        _copy(cursor, run_start, cursor.end, self.section)


def shift_timestamps(shift: int, section: bytearray, cursor: RecordCursor) -> None:
    """Append the records of one step to `section`, with `shift` added to their timestamp deltas."""
    delta = 0
    prefix = b""
    while cursor.advance():
        if cursor.timestamp_delta != delta or not prefix:
            delta = cursor.timestamp_delta
            prefix = b"\0" + zigzag(as_int64(delta + shift))
        rest = cursor.offset_delta_at()
        section += zigzag(len(prefix) + cursor.end - rest) + prefix
        _copy(cursor, rest, cursor.end, section)


def renumber(section: bytearray, cursor: RecordCursor) -> None:
    """Append the records of one step to `section`, each with its position as its offset delta."""
    while cursor.advance():
        old_at = cursor.offset_delta_at()
        _, rest = varint(cursor.window, old_at)
        front = cursor.window[cursor.end - cursor.length : old_at] + zigzag(cursor.passed - 1)
        section += zigzag(len(front) + cursor.end - rest) + front
        _copy(cursor, rest, cursor.end, section)


def _copy(cursor: RecordCursor, start: i64, end: i64, section: bytearray) -> None:
    if start < end:
        section += cursor.window[start:end] if end <= WINDOW_BYTES else cursor.view(start, end)

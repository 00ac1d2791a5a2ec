"""Checks each record of a produced batch. Source: `LogValidator.validateRecord`."""

from __future__ import annotations

from typing import Final, final

from mypy_extensions import i64

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.kernels.cursor import RECORDS_PER_STEP, RecordCursor

MAX_RECORD_ERRORS: Final = 1000
"""Limit of the invalid records that one error lists."""
_NO_TIMESTAMP: Final = -1


def is_plain_record(section: Buffer, needs_key: bool) -> bool:
    """Whether a section is one well-formed record without headers, at its batch's base timestamp.

    For so little, setting up a `Validation` would cost several times more than the check.
    """
    cursor = RecordCursor(section, 1, 0)
    try:
        cursor.advance()
    except KafkaError:
        return False
    if needs_key and cursor.key_length < 0:
        return False
    return cursor.timestamp_delta == 0 and cursor.value_end + 1 == len(section)


@final
class Validation:
    """Finds the invalid records under a cursor, and the largest timestamp of the valid records.

    `times` has the earliest and the latest valid timestamp (ms), or is None if the broker replaces them.
    """

    def __init__(
        self,
        cursor: RecordCursor,
        base_timestamp: int,
        times: tuple[int, int] | None,
        needs_keys: bool,
        max_record_bytes: i64,
        checks_headers: bool,
    ) -> None:
        self._cursor = cursor
        self._base_timestamp = base_timestamp
        self._checks_times = times is not None
        self._earliest, self._latest = (0, 0) if times is None else times
        self._usual_from = max(self._earliest, 0)
        """Spares most comparisons with `_earliest`, whose default is too large for a native integer."""
        self._needs_keys = needs_keys
        self._max_record_bytes = max_record_bytes
        self._checks_headers = checks_headers
        self._headers_left: i64 = 0
        self._header_at: i64 = 0
        self._finished: i64 = 0
        self.largest_timestamp = _NO_TIMESTAMP
        self.has_invalid_timestamp = False
        self.errors: list[tuple[int, str]] = []
        """Indexes of records, with reasons. Bytes after the last record count as one more record."""

    def step(self) -> bool:
        """Check some records, and return whether another step must follow."""
        try:
            has_more = self._check_records() or self._cursor.next_step()
        except KafkaError as malformed:
            self.errors.append((self._finished, malformed.message))
            return False
        return has_more and len(self.errors) < MAX_RECORD_ERRORS

    def _check_records(self) -> bool:
        """Returns True if the step ends amid the headers of a record, which may be millions."""
        cursor = self._cursor
        header_budget: i64 = RECORDS_PER_STEP
        valid_delta: i64 = 0
        knows_valid_delta = False
        while True:
            while self._headers_left:
                if not header_budget:
                    return True
                header_budget -= 1
                self._headers_left -= 1
                self._header_at = cursor.header_at(self._header_at, not self._headers_left)[3]
            self._finished = cursor.passed
            if not cursor.advance():
                return False
            if cursor.key_length < 0 and self._needs_keys:
                self._refuse("a compacted topic does not accept a record without a key")
            elif cursor.length > self._max_record_bytes:
                limit = self._max_record_bytes
                self._refuse(f"{cursor.length} bytes, max.decompressed.message.bytes is {limit}")
            elif cursor.timestamp_delta != valid_delta or not knows_valid_delta:
                valid_delta = cursor.timestamp_delta
                knows_valid_delta = self._check_timestamp(valid_delta)
            if self._checks_headers and cursor.value_end + 1 != cursor.end:
                self._headers_left, self._header_at = cursor.header_count()

    def _check_timestamp(self, delta: int) -> bool:
        """The sum is an `int`, because a producer chooses both terms, and 64 bits may not hold it."""
        timestamp = self._base_timestamp + delta
        if not self._checks_times or timestamp == _NO_TIMESTAMP:
            return True
        if timestamp > self._latest or (timestamp < self._usual_from and timestamp < self._earliest):
            self.has_invalid_timestamp = True
            self._refuse(f"timestamp {timestamp} is not between {self._earliest} and {self._latest}")
            return False
        if timestamp > self.largest_timestamp:  # noqa: PLR1730 - `max` is slow when uncompiled
            self.largest_timestamp = timestamp
        return True

    def _refuse(self, reason: str) -> None:
        self.errors.append((self._finished, reason))

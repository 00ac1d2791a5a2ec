r"""Applies a RecordFilter. A search for bytes rejects most values before they are parsed.

JSON can spell a string in other bytes only with a backslash, as in `K\u00f6ln`. So only a value without a
backslash is rejected by its bytes.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Callable
from typing import Final

import msgspec

from kafkawire.records import DecodedRecord
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.operations.records.decoding.decoders import RecordDecoder
from kraft.operations.records.decoding.values import MALFORMED, plain_value
from kraft.operations.records.scanning.fields import FieldCondition, parse_document

_BACKSLASH: Final = ord("\\")


class RecordMatcher:
    """The filter of a decoder's query. An invalid condition raises OperationError."""

    def __init__(self, decoder: RecordDecoder) -> None:
        wanted = decoder.query.filter
        self._decoder = decoder
        self._key = None if wanted.key is None else _pattern(wanted.key)
        self._part = (wanted.value or "").encode()
        self._quoted_part = msgspec.json.encode(wanted.value or "")[1:-1]
        self._headers = [
            (name, _pattern(value) if sign else None)
            for name, sign, value in (each.partition("=") for each in wanted.headers)
        ]
        self._fields = [FieldCondition(each) for each in wanted.fields]
        self._needle = max((each.needle for each in self._fields), key=len, default=b"")

    def lacks_key(self, records: LazyRecords) -> bool:
        """Whether the undecoded keys rule out all records. This test is cheap, since it builds no Record."""
        if self._key is None:
            return False
        keys = [key for columns in records.columns() for key in columns.keys if key is not None]
        return not any(map(self._key, keys)) and self._decoder.keys.are_searchable(keys)

    async def matches(self, records: list[DecodedRecord]) -> list[DecodedRecord]:
        """The records that pass the filter."""
        _, keys, values = self._decoder
        if self._headers:
            records = [each for each in records if self._has_headers(each)]
        if is_key := self._key:
            await keys.prepare(each.key for each in records)
            records = [each for each in records if each.key is not None and is_key(keys.searchable(each.key))]
        if self._part or self._fields:
            await values.prepare(each.value for each in records)
        if self._part:
            records = [
                each
                for each in records
                if each.value is not None and self._has_part(values.searchable(each.value))
            ]
        if self._fields:
            records = [
                each
                for each in records
                if each.value is not None and self._has_fields(values.searchable(each.value))
            ]
        return records

    def _has_headers(self, record: DecodedRecord) -> bool:
        return all(
            any(
                name == wanted and (fits is None or (value is not None and fits(value)))
                for name, value in record.headers
            )
            for wanted, fits in self._headers
        )

    def _has_part(self, text: bytes) -> bool:
        if self._part in text:
            return True
        try:
            return _BACKSLASH in text and self._quoted_part in msgspec.json.encode(parse_document(text))
        except MALFORMED:
            return False

    def _has_fields(self, text: bytes) -> bool:
        if self._needle not in text and _BACKSLASH not in text:
            return False
        try:
            document = parse_document(text)
            return all(each.holds(document) for each in self._fields)
        except MALFORMED:
            return False


def _pattern(text: str) -> Callable[[bytes], object]:
    r"""Compile a test for whole values. `*` is any text, `\*` is a star, and `0x00ff` is a binary value."""
    if "*" in text:
        # fnmatch's expressions do not backtrack exponentially.
        glob = re.sub(r"[\[?]", r"[\g<0>]", text).replace(r"\*", "[*]")
        return re.compile(fnmatch.translate(glob).encode()).match
    spellings = {text.encode()}
    if (
        re.fullmatch(r"0x([0-9a-fA-F]{2})+", text)
        and plain_value(data := bytes.fromhex(text[2:])).format == "binary"
    ):
        spellings.add(data)
    return spellings.__contains__

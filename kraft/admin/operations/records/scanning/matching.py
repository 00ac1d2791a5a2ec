r"""Applies a query's filter and times. A search for bytes rejects most values before they are parsed.

JSON can spell a string in other bytes only with a backslash, as in `K\u00f6ln`. So only a value without a
backslash is rejected by its bytes.
"""

import fnmatch
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from typing import Final

import msgspec

from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import suggestion
from kraft.admin.operations.records.decoding.decoders import RecordDecoder, key_payload, value_payload
from kraft.admin.operations.records.decoding.group_records import translated_record
from kraft.admin.operations.records.decoding.values import MALFORMED, plain_value
from kraft.admin.operations.records.query import ALL_TIMES
from kraft.admin.operations.records.scanning.fields import (
    FieldExpression,
    field_paths,
    parse_document,
    parse_exactly,
)
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.schemas.prefix import KEY_ID_HEADER

_BACKSLASH: Final = ord("\\")
_LIKE_CONDITION: Final = re.compile(r"[\w.\[\]]+ ?([=!<>]=|[=<>]) ?\S")
PROBED_VALUES: Final = 10_000
"""Values that are parsed to notice a misspelt field."""
_SAMPLED_VALUES: Final = 100
"""Values whose fields are suggested in place of a misspelt field."""
_MAX_NAMES: Final = 1000
"""Names of fields, and of headers, that are kept for suggestions."""

_HeaderTest = tuple[str, Callable[[bytes], object] | None]


class RecordMatcher:
    """The filter of a decoder's query. An invalid condition raises OperationError."""

    def __init__(self, decoder: RecordDecoder) -> None:
        wanted = decoder.query.filter
        self._decoder = decoder
        self._timestamps = decoder.query.timestamps
        self._key = None if wanted.key is None else _pattern(wanted.key)
        self._part = (wanted.value or "").encode()
        self._quoted_part = msgspec.json.encode(wanted.value or "")[1:-1]
        self._headers = [
            (_header_test(text), [_part_test(part) or _header_test(part) for part in text.split(" && ")])
            for text in wanted.headers
        ]
        """Each condition as one literal text, and as its joined parts."""
        self._fields = [FieldExpression(text) for text in wanted.fields]
        self._needle = max((expression.needle for expression in self._fields), key=len, default=b"")
        conditions = [condition for expression in self._fields for condition in expression.conditions]
        self.doubts = tuple(condition.doubt for condition in conditions if condition.doubt)
        """Notes on the conditions that may mean something else than they seem to."""
        self._unmet_fields = conditions
        self._unmet_headers = {name for _, parts in self._headers for name, _ in parts}
        self._probed = 0
        self._seen_fields: set[str] = set()
        self._seen_headers: set[str] = set()

    def unmet(self, matched: int) -> tuple[str, ...]:
        """Notes on the conditions that applied to no record, for the end of a search."""
        missing = () if matched else sorted(self._unmet_headers)
        notes = [
            _with_hint(f"no searched record has the header {name!r}", name, self._seen_headers)
            for name in missing
        ]
        if self._probed:
            sample = (
                "no searched record" if self._probed < PROBED_VALUES else f"none of {self._probed:,} records"
            )
            notes += (
                _with_hint(
                    f"{sample} has {condition.subject}", condition.name.lstrip("$."), self._seen_fields
                )
                for condition in self._unmet_fields
            )
        if not matched and _LIKE_CONDITION.match(part := self._part.decode()):
            notes.append(f"{part!r} was searched as a part of the value, not as a condition on a field")
        return tuple(notes)

    def lacks_key(self, records: LazyRecords) -> bool:
        """Whether the undecoded keys rule out all records. This test is cheap, since it builds no Record."""
        if self._key is None or self._unmet_headers or self._decoder.reads_groups:
            return False
        parts = list(records.columns())
        keys = [key for columns in parts for key in columns.keys if key is not None]
        if any(map(self._key, keys)) or not self._decoder.keys.are_searchable(keys):
            return False
        return not any(
            name == KEY_ID_HEADER
            for columns in parts
            for row in filter(None, columns.headers)
            for name, _ in row
        )

    async def matches(self, records: list[DecodedRecord]) -> list[DecodedRecord]:
        """The records that pass the filter."""
        if (timestamps := self._timestamps) != ALL_TIMES:
            records = [record for record in records if record.timestamp in timestamps]
        if digest := self._decoder.query.filter.key_sha256:
            records = [record for record in records if _has_digest(record.key, digest)]
        if not self._decoder.reads_groups:
            return await self._passing(records)
        passing = {record.offset for record in await self._passing(list(map(translated_record, records)))}
        return [record for record in records if record.offset in passing]

    async def _passing(self, records: list[DecodedRecord]) -> list[DecodedRecord]:
        _, keys, values = self._decoder
        if self._unmet_headers:
            names = {name for record in records for name, _ in record.headers}
            self._unmet_headers -= names
            _remember(self._seen_headers, names)
        if self._headers:
            records = [record for record in records if self._has_headers(record)]
        if is_key := self._key:
            await keys.prepare(map(key_payload, records))
            records = [
                record
                for record in records
                if (key := key_payload(record)) is not None and is_key(keys.searchable(key))
            ]
        if self._part or self._fields:
            await values.prepare(map(value_payload, records))
        if self._part:
            records = [
                record
                for record in records
                if (value := value_payload(record)) is not None and self._has_part(values.searchable(value))
            ]
        if self._fields:
            self._probe(records)
            records = [
                record
                for record in records
                if (value := value_payload(record)) is not None and self._has_fields(values.searchable(value))
            ]
        return records

    def _probe(self, records: list[DecodedRecord]) -> None:
        for record in records:
            if not self._unmet_fields or self._probed == PROBED_VALUES:
                return
            self._probed += 1
            with suppress(*MALFORMED):
                document = parse_document(self._decoder.values.searchable(value_payload(record) or b"null"))
                self._unmet_fields = [
                    condition for condition in self._unmet_fields if not condition.applies(document)
                ]
                if self._unmet_fields and self._probed <= _SAMPLED_VALUES:
                    _remember(self._seen_fields, field_paths(document))

    def _has_headers(self, record: DecodedRecord) -> bool:
        return all(
            all(_has_header(record, part) for part in parts)
            or ((len(parts) > 1 or whole[0] != parts[0][0]) and _has_header(record, whole))
            for whole, parts in self._headers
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
            document = parse_exactly(text)
            passes = all(expression.holds(document) for expression in self._fields)
        except MALFORMED:
            return False
        if self._unmet_fields:
            self._unmet_fields = [
                condition for condition in self._unmet_fields if not condition.applies(document)
            ]
        return passes


def _has_digest(key: bytes | None, digest: str) -> bool:
    return key is not None and sha256(key).hexdigest() == digest


def _remember(known: set[str], names: Iterable[str]) -> None:
    if len(known) < _MAX_NAMES:
        known.update(islice(names, _MAX_NAMES))


def _with_hint(note: str, name: str, known: set[str]) -> str:
    """Add the nearest name to a note. A path that ends in the name counts as nearest."""
    if name in known:
        return note
    nested = min((path for path in known if path.endswith(f".{name}")), key=len, default=None)
    hint = f"Did you mean {nested!r}?" if nested else suggestion(name, sorted(known))
    return f"{note}. {hint}" if hint else note


def _part_test(text: str) -> _HeaderTest | None:
    name, sign, part = text.partition("~")
    wanted = part.encode()
    return (name, lambda value: wanted in value) if sign and "=" not in name else None


def _header_test(text: str) -> _HeaderTest:
    name, sign, value = text.partition("=")
    return name, _pattern(value) if sign else None


def _has_header(record: DecodedRecord, test: _HeaderTest) -> bool:
    wanted, fits = test
    return any(
        name == wanted and (fits is None or (value is not None and fits(value)))
        for name, value in record.headers
    )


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

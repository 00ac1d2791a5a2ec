"""Makes records of the lines and arguments of `kraft produce`."""

import re
from collections.abc import Callable, Container
from contextlib import suppress
from enum import StrEnum
from typing import Final

import msgspec

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.csv_rows import csv_header
from kraft.admin.operations.records.decoding.values import MALFORMED, json_text, text_of, to_json
from kraft.admin.operations.records.json_lines import (
    describes_record,
    has_record_fields,
    is_exported,
    parse_line,
)
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.scanning.fields import FieldCondition, parse_document
from kraft.client.producing.outbox import ignore, wall_clock_ms

_LIKE_JSON: Final = re.compile(rb'\s*(\{\s*("|$)|\[\s*(\{|$))')
_LIKE_CSV_HEADER: Final = re.compile(rb'("?)[A-Za-z_][\w .-]*\1([,;\t])("?)[A-Za-z_][\w .-]*\3(\2.*)?')
_BEGINS_DOCUMENT: Final = re.compile(
    rb"\s*(%PDF-.*|<\?xml[^<>]*>|<!(?i:DOCTYPE)[^<>]*>|<(?!null>)[A-Za-z][^<>]*(?<!/)>)\s*"
)
"""The first line of a PDF, or of XML that has several lines."""
_CSV_HEADERS: Final = tuple(
    csv_header(with_topic=with_topic).strip().encode() for with_topic in (False, True)
)
_ARRAY_ADVICE: Final = "Pass --input array for one record per element, or --input whole for one record."


class InputFormat(StrEnum):
    """The values of `--input`."""

    AUTO = "auto"
    LINES = "lines"
    JSON = "json"
    RECORDS = "records"
    CSV = "csv"
    ARRAY = "array"
    WHOLE = "whole"


_ADVICE: Final = {
    InputFormat.JSON: (
        "Write one JSON value per line in UTF-8 (`jq -c`), or pass --input lines, array or whole."
    ),
    InputFormat.RECORDS: 'Write one record per line in UTF-8, like {"key": "a", "value": "b"}.',
}


class DraftMaker(msgspec.Struct):
    """Parses input. The fields of `flags` override the input, and their headers are added.

    With AUTO or ARRAY, the first line or element decides the format, and no later one may contradict that.
    `encoded` names the parts, `key` and `value`, that the caller encodes.
    Each method raises OperationError.
    """

    format: InputFormat
    flags: RecordDraft
    key_separator: bytes | None = None
    key_field: FieldCondition | None = None
    repartition: bool = False
    on_doubt: Callable[[str], None] = ignore
    encoded: Container[str] = ()
    _is_guessed: bool = False

    def of_line(self, line: bytes) -> RecordDraft:
        """The record of a line of a file or a pipe, or of an array's element."""
        if self.format is InputFormat.ARRAY:
            self.format = InputFormat.RECORDS if is_exported(line) else InputFormat.JSON
            self._is_guessed = True
        if self.format is InputFormat.AUTO:
            self.format = _recognised(line, self.key_separator)
            self._is_guessed = True
            if (
                self.format is InputFormat.LINES
                and not self.key_separator
                and _LIKE_CSV_HEADER.fullmatch(line)
            ):
                self.on_doubt(
                    "each line is a value, although the first looks like a CSV header. "
                    "Pass --input csv for one record per row, or --input lines."
                )
            if self.format is InputFormat.JSON and describes_record(line):
                self.on_doubt(
                    "each line is stored as a value, although the first looks like a dumped record. "
                    "To import records, reshape the lines, and pass --input records."
                )
        if self._is_guessed and self.format is InputFormat.LINES:
            _check_text(line)
        if self._is_guessed and self.format is not InputFormat.RECORDS:
            _check_plain(line)
        return self.of_value(line)

    def of_value(self, data: bytes) -> RecordDraft:
        """The record of an argument or of a whole file."""
        try:
            draft = self._parsed(data)
            key = draft.key if self.key_field is None else _field_text(self.key_field, draft.value)
        except MALFORMED as error:
            raise invalid(str(error), _ADVICE.get(self.format, "--key-field needs JSON values.")) from None
        flags = self.flags
        return RecordDraft(
            draft.value,
            key if flags.key is None else flags.key,
            draft.headers + flags.headers,
            draft.partition if flags.partition is None and not self.repartition else flags.partition,
            draft.timestamp if flags.timestamp is None else flags.timestamp,
        )

    def _parsed(self, data: bytes) -> RecordDraft:
        if self.format is InputFormat.RECORDS:
            data.decode()  # the parser does not look into embedded documents
            return parse_line(data, wall_clock_ms(), self.on_doubt, self.encoded)
        key = None
        if self.key_separator:
            key, separator, data = data.partition(self.key_separator)
            if not separator:
                raise invalid("the key's separator is missing", "Correct the input or --key-separator.")
        if self.format is InputFormat.JSON:
            json_text(data := data.strip())
        return RecordDraft(data, key)


def array_elements(document: bytes) -> list[bytes]:
    """The elements of a JSON array, each on one line; raises OperationError."""
    try:
        elements = msgspec.json.decode(document, type=list[msgspec.Raw])
        return [msgspec.json.format(element, indent=-1) for element in elements]
    except MALFORMED as error:
        reason = str(error)
        if position := re.search(r"\(byte ([0-9]+)\)", reason):
            line = document.count(b"\n", 0, int(position[1])) + 1
            reason = f"line {line}: {reason.replace(position[0], '').strip()}"
        raise invalid(reason, "Correct the JSON array, or pass another --input.") from None


def _check_text(lines: bytes) -> None:
    """Raise OperationError for binary data, in which a line feed is a byte like any other."""
    if text_of(lines) is None:
        advice = "Unpack or convert the file, or pass --input whole or lines."
        raise invalid("the input is not UTF-8 text", advice)


def _check_plain(line: bytes) -> None:
    """Raise OperationError for a line of `kraft consume` or another tool that is not meant as a value."""
    if b'"offset"' in line and is_exported(line):
        advice = "Delete the lines that are not records, or pass --input lines to store whole lines."
        raise invalid("the line is an exported record, and the input is read as values", advice)
    if line == b"<null>" or line.startswith(b"<binary> 0x"):
        advice = "Export with `kraft consume --output json`, or pass --input lines to store the text."
        raise invalid("the line is a placeholder printed by `kraft consume`, not the value itself", advice)


def _recognised(line: bytes, key_separator: bytes | None) -> InputFormat:
    if key_separator:
        with suppress(*MALFORMED):
            if key_separator in line and isinstance(parse_document(line), dict):
                advice = "Use --key-field, or pass --input lines to split the line."
                raise invalid("--key-separator would cut a JSON object in two", advice)
        return InputFormat.LINES
    if not _LIKE_JSON.match(line):
        _check_text(line)
    if _BEGINS_DOCUMENT.fullmatch(line):
        advice = "Pass --input whole for one record, or --input lines for one record per line."
        raise invalid("the line looks like the start of a document", advice)
    if line.startswith((b"```", b"//", b"# ")):
        raise invalid("the line looks like a comment", "Delete the line, or pass --input lines to store it.")
    if line.startswith(_CSV_HEADERS):
        advice = "Export with `kraft consume --output json`, or pass --input lines to store the rows."
        raise invalid("the input is a CSV export, which does not keep records exactly", advice)
    if is_exported(line):
        return InputFormat.RECORDS
    if not _LIKE_JSON.match(line):
        return InputFormat.LINES
    if has_record_fields(line):
        advice = "Pass --input records to use its key and value, or --input json to store the whole line."
        raise invalid("the line may be a record or a value", advice)
    if line.lstrip().startswith(b"["):
        raise invalid("the input is a JSON array", _ARRAY_ADVICE)
    return InputFormat.JSON


def _field_text(field: FieldCondition, value: bytes | None) -> bytes | None:
    match field.values(parse_document(value or b"null")):
        case [None]:
            return None
        case [found]:
            return (found if isinstance(found, str) else to_json(found)).encode()
    raise invalid("the value has no single field for the key", "Correct the input or --key-field.")

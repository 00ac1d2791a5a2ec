"""Records as JSON lines, without loss.

A key or value is null, a string for text, or the stored JSON object or array itself. If that form changes
the bytes, the line also has `key_base64` or `value_base64`, which takes precedence on reading.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Annotated, Final

import msgspec
from msgspec import Raw

from kafkawire.records import DecodedRecord
from kraft.operations.records.decoding.decoders import FoundRecord
from kraft.operations.records.decoding.values import MALFORMED, DecodedValue
from kraft.operations.records.producing import RecordDraft
from kraft.operations.records.query import RecordQuery
from kraft.operations.records.scanning.ranges import require_online
from kraft.operations.records.scanning.scan import TopicScan
from kraft.operations.safe_text import printable_json
from kraft.operations.target import Target
from kraft.operations.units import parse_time_ms

_NULL: Final = Raw(b"null")
_ABSENT: Final = Raw()
_EXPORTED: Final = frozenset({"topic", "partition", "offset", "timestamp", "key", "value", "headers"})


class _Header(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    value: Raw = _NULL
    value_base64: bytes | None = None


class _Line(msgspec.Struct, forbid_unknown_fields=True):
    partition: Annotated[int, msgspec.Meta(ge=0)] | None = None
    timestamp: Annotated[int, msgspec.Meta(ge=-1, le=2**63 - 1)] | str | None = None
    key: Raw = _NULL
    key_base64: bytes | None = None
    value: Raw = _ABSENT
    value_base64: bytes | None = None
    headers: list[_Header] | dict[str, Raw] | None = None
    # The remaining fields are written for readers, and ignored here.
    topic: object = None
    offset: object = None
    key_format: object = None
    key_problem: object = None
    value_format: object = None
    value_problem: object = None


_decode_line: Final = msgspec.json.Decoder(_Line).decode


def format_line(found: FoundRecord, stored: DecodedRecord) -> bytes:
    """Write a record, safe for a terminal and without a line end. The text of `found` must be uncut."""
    line: dict[str, object] = {
        "topic": found.topic,
        "partition": found.partition,
        "offset": found.offset,
        "timestamp": found.timestamp,
    }
    for name, decoded, data in (("key", found.key, stored.key), ("value", found.value, stored.value)):
        line[name], is_exact = _shown(decoded, data)
        if not is_exact:
            line[f"{name}_format"], line[f"{name}_base64"] = decoded.format, data
        if decoded.problem:
            line[f"{name}_problem"] = decoded.problem
    line["headers"] = headers = list[dict[str, object]]()
    for header, (name, data) in zip(found.headers, stored.headers, strict=True):
        shown, is_exact = _shown(header.value, data)
        headers.append({"name": name, "value": shown, **({} if is_exact else {"value_base64": data})})
    return _inert(msgspec.json.encode(line))


def _inert(document: bytes) -> bytes:
    if document.isascii() and b"\x7f" not in document:
        return document
    return printable_json(document.decode()).encode()


def _shown(decoded: DecodedValue, data: bytes | None) -> tuple[object, bool]:
    """A value as the line shows it, and whether `_stored` restores the same bytes from that form."""
    if data is None:
        return None, True
    if not decoded.is_json:
        return decoded.text, decoded.format == "text"
    document = decoded.text.encode().strip()
    if b"\n" in document or b"\r" in document:
        document = msgspec.json.format(document, indent=-1)
    return Raw(document), _inert(document) == data and document[0] in b"{["


def parse_line(line: bytes, now_ms: int) -> RecordDraft:
    """Read a record; raises one of MALFORMED, or OperationError for a time. Headers may be an object."""
    parsed = _decode_line(line)
    if not parsed.value and parsed.value_base64 is None:
        raise ValueError("the field `value` is missing")  # a tombstone must be asked for, by null
    headers = parsed.headers or []
    if isinstance(headers, dict):
        headers = [_Header(name, value) for name, value in headers.items()]
    return RecordDraft(
        _stored(parsed.value, parsed.value_base64),
        _stored(parsed.key, parsed.key_base64),
        tuple((each.name, _stored(each.value, each.value_base64)) for each in headers),
        parsed.partition,
        parse_time_ms(parsed.timestamp, now_ms) if isinstance(parsed.timestamp, str) else parsed.timestamp,
    )


def _stored(shown: Raw, exact: bytes | None) -> bytes | None:
    if exact is not None or shown == _NULL:
        return exact
    document = bytes(shown)
    return msgspec.json.decode(document, type=str).encode() if document.startswith(b'"') else document


def is_exported(line: bytes) -> bool:
    """Whether a line has all the fields that `format_line` always writes."""
    return _field_names(line) >= _EXPORTED


def has_record_fields(line: bytes) -> bool:
    """Whether a line has a value with a key or headers, and no field that `parse_line` refuses."""
    names = _field_names(line)
    return {"value"} <= names <= set(_Line.__struct_fields__) and not names.isdisjoint({"key", "headers"})


def _field_names(line: bytes) -> set[str]:
    try:
        return set(msgspec.json.decode(line, type=dict[str, Raw]))
    except MALFORMED:
        return set()


async def export_records(target: Target, query: RecordQuery) -> AsyncGenerator[bytes, None]:
    """Yield a query's matches in pieces of whole lines; raises OperationError."""
    scan = await TopicScan.prepare(target, msgspec.structs.replace(query, max_text=None))
    require_online(query.topic, scan.resolved.offline)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            if matches:
                pairs = zip(await scan.decoder.decode(matches), matches, strict=True)
                yield b"".join(format_line(found, stored) + b"\n" for found, (_, stored) in pairs)

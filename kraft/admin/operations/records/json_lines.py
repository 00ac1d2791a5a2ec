"""Records as JSON lines, without loss.

A key or value is null, a string for text, or the stored JSON object or array itself. If that form changes
the bytes, the line also has `key_base64` or `value_base64`. Reading refuses a line whose two forms disagree.
A form that needs a schema cannot be derived again, so a checksum ties that form to the bytes.

The lines of `kcat -J` and of `rpk topic consume` are read too.
"""

import json
import re
import zlib
from collections.abc import AsyncGenerator, Callable, Container
from contextlib import aclosing, suppress
from typing import Annotated, Final, NamedTuple

import msgspec
from msgspec import Raw

from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.decoding.decoders import FoundRecord
from kraft.admin.operations.records.decoding.values import MALFORMED, DecodedValue, integer_text, msgpack_text
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.safe_text import printable_json
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import parse_time_ms
from kraft.client.producing.outbox import ignore

_NULL: Final = Raw(b"null")
_ABSENT: Final = Raw()
_POSITION: Final = frozenset({"topic", "partition", "offset"})
_CONTENT: Final = frozenset({"key", "key_base64", "value", "value_base64"})
_LONG_NUMBER: Final = re.compile(rb"[0-9]{16}")
"""Digits that a float cannot hold. jq and JavaScript round such an integer."""
_FORMS: Final[dict[str, Callable[[bytes], bytes]]] = {
    "text": lambda data: msgspec.json.encode(data.decode()),
    "binary": lambda data: msgspec.json.encode(data.hex()),
    "hex": lambda data: msgspec.json.encode(data.hex()),
    "json": lambda data: data,
    "msgpack": lambda data: msgpack_text(data).encode(),
    "int": lambda data: integer_text(data).encode(),
}
"""The JSON that shows bytes in each format that needs no schema."""

_Partition = Annotated[int, msgspec.Meta(ge=0)]
_Milliseconds = Annotated[int, msgspec.Meta(ge=-1, le=2**63 - 1)]


class _Header(msgspec.Struct, forbid_unknown_fields=True):
    name: str | None = None
    key: str | None = None
    """The name, as rpk writes it."""
    value: Raw = _ABSENT
    value_base64: bytes | None = None


class _Line(msgspec.Struct, forbid_unknown_fields=True):
    partition: _Partition | None = None
    timestamp: _Milliseconds | str | None = None
    key: Raw = _ABSENT
    key_base64: bytes | None = None
    key_format: str | None = None
    key_checksum: str | None = None
    value: Raw = _ABSENT
    value_base64: bytes | None = None
    value_format: str | None = None
    value_checksum: str | None = None
    headers: list[_Header] | dict[str, Raw] | None = None
    # The remaining fields are written for readers, and ignored here.
    topic: object = None
    offset: object = None
    key_problem: object = None
    value_problem: object = None


class _KcatLine(msgspec.Struct, forbid_unknown_fields=True):
    payload: str | None
    key: str | None = None
    partition: _Partition | None = None
    ts: _Milliseconds | None = None
    headers: list[str | None] | dict[str, str | None] = []
    """Names and values in turn, or an object."""
    topic: object = None
    offset: object = None
    tstype: object = None
    broker: object = None

    def draft(self) -> RecordDraft:
        given = self.headers
        pairs = given.items() if isinstance(given, dict) else zip(given[::2], given[1::2], strict=True)
        headers = tuple((name or "", _encoded(value)) for name, value in pairs)
        return RecordDraft(_encoded(self.payload), _encoded(self.key), headers, self.partition, self.ts)


class _Payload(NamedTuple):
    """The fields of a line that describe a key, a value, or a header's value."""

    name: str
    shown: Raw
    exact: bytes | None
    format: str | None = None
    checksum: str | None = None


_decode_line: Final = msgspec.json.Decoder(_Line).decode
_decode_kcat_line: Final = msgspec.json.Decoder(_KcatLine).decode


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
            line[f"{name}_format"] = decoded.format
            line[f"{name}_base64"] = data
            if data is not None and decoded.format not in _FORMS:
                line[f"{name}_checksum"] = _checksum(msgspec.json.encode(line[name]), data)
        if decoded.problem:
            line[f"{name}_problem"] = decoded.problem
    headers = list[dict[str, object]]()
    line["headers"] = headers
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


def parse_line(
    line: bytes, now_ms: int, on_doubt: Callable[[str], None] = ignore, as_shown: Container[str] = ()
) -> RecordDraft:
    """Read a record; raises one of MALFORMED, or OperationError. Headers may be an object.

    `as_shown` may name `key` and `value`. The caller encodes their shown form, so their base64 is ignored.
    """
    try:
        parsed = _decode_line(line)
    except msgspec.ValidationError:
        if "payload" in _field_names(line) or b',"tstype":' in line:
            return _decode_kcat_line(line).draft()
        raise
    if not parsed.value and parsed.value_base64 is None:
        raise ValueError("the field `value` is missing")  # a tombstone must be asked for, by null
    if rb"\ufffd" in line:  # Go's JSON writes this escape only for invalid bytes
        on_doubt("the input has U+FFFD, which rpk writes in place of binary bytes. `kraft copy` keeps them")
    headers = parsed.headers or []
    if isinstance(headers, dict):
        headers = [_Header(name, value=value) for name, value in headers.items()]
    value = _Payload("value", parsed.value, parsed.value_base64, parsed.value_format, parsed.value_checksum)
    key = _Payload("key", parsed.key, parsed.key_base64, parsed.key_format, parsed.key_checksum)
    if as_shown:
        value, key = (
            _Payload(part.name, part.shown, None) if part.name in as_shown and part.shown else part
            for part in (value, key)
        )
    return RecordDraft(
        _stored(value, on_doubt),
        _stored(key, on_doubt),
        tuple(_stored_header(header, on_doubt) for header in headers),
        parsed.partition,
        parse_time_ms(parsed.timestamp, now_ms) if isinstance(parsed.timestamp, str) else parsed.timestamp,
    )


def _stored_header(header: _Header, on_doubt: Callable[[str], None]) -> tuple[str, bytes | None]:
    name = header.key if header.name is None else header.name
    if name is None or header.key not in (None, name):
        raise ValueError("a header needs one name, in `name` or `key`")
    return name, _stored(_Payload("value", header.value, header.value_base64), on_doubt)


def _stored(payload: _Payload, on_doubt: Callable[[str], None]) -> bytes | None:
    name, shown, exact, form, checksum = payload
    if not shown or (exact is None and shown == _NULL):
        return exact
    document = bytes(shown)
    if exact is None:
        if form not in (None, "text", "json", "json-schema"):
            on_doubt(
                f"`{name}` was {form}, and is stored as the text shown, since `{name}_base64` is missing"
            )
        return msgspec.json.decode(document, type=str).encode() if document.startswith(b'"') else document
    if form in ("avro", "protobuf", "json-schema") and checksum is None:
        on_doubt(f"`{name}_base64` is stored; without `{name}_checksum`, an edit of `{name}` goes unnoticed")
    elif form is None and shown == _NULL:
        on_doubt(f"`{name}_base64` is stored, although `{name}` is null")
    elif _agree(payload, exact, _canonical):
        pass
    elif _agree(payload, exact, _rounded):
        on_doubt(f"`{name}_base64` is stored; `{name}` differs in the last digits of a long integer")
    else:
        advice = f"Delete `{name}_base64` to store the edited text, or delete `{name}` to store the bytes."
        raise invalid(f"`{name}` and `{name}_base64` disagree", advice)
    return exact


def _agree(payload: _Payload, data: bytes, spell: Callable[[bytes], bytes]) -> bool:
    """Whether the shown form fits the bytes: by its checksum, its format, or else any format."""
    document = spell(bytes(payload.shown))
    form = payload.format
    if payload.checksum is not None:
        return _crc(document, data) in payload.checksum.split("/")
    for show in [_FORMS[form]] if form in _FORMS else _FORMS.values():
        with suppress(*MALFORMED):
            if spell(show(data)) == document:
                return True
    return False


def _checksum(document: bytes, data: bytes) -> str:
    """A document with a long integer gets a second checksum, which survives rounding."""
    spellings = (_canonical, _rounded) if _LONG_NUMBER.search(document) else (_canonical,)
    return "/".join(_crc(spell(document), data) for spell in spellings)


def _crc(document: bytes, data: bytes) -> str:
    return f"{zlib.crc32(document, zlib.crc32(data)):08x}"


def _rounded(document: bytes) -> bytes:
    """As `_canonical`, with all numbers as floats."""
    try:
        return json.dumps(json.loads(document, parse_int=float), sort_keys=True).encode()
    except ValueError, RecursionError:
        return _canonical(document)


def _number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() else number


_decode_numbers: Final = msgspec.json.Decoder(float_hook=_number).decode


def _canonical(document: bytes) -> bytes:
    """One spelling for all that tools like jq make of a document: spaces, escapes, `1.0`, order of keys."""
    try:
        return msgspec.json.encode(_decode_numbers(document), order="sorted")
    except MALFORMED:  # too deep, or a lone surrogate
        return _inert(document.translate(None, b" \t\r\n"))


def _encoded(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def is_exported(line: bytes) -> bool:
    """Whether a line is a whole record as `format_line`, kcat or rpk write it."""
    names = _field_names(line)
    return names >= _POSITION and (
        names >= {"payload", "tstype"}
        or names >= {"timestamp", "key", "value", "headers"}
        or ({"timestamp"} <= names <= set(_Line.__struct_fields__) and not names.isdisjoint(_CONTENT))
    )


def has_record_fields(line: bytes) -> bool:
    """Whether a line has a value with a key or headers, and no field that `parse_line` refuses."""
    names = _field_names(line)
    return {"value"} <= names <= set(_Line.__struct_fields__) and not names.isdisjoint({"key", "headers"})


def describes_record(line: bytes) -> bool:
    """Whether a line has a value, a partition and an offset, like another tool's dump or a dead letter."""
    plain = {name.lower().removesuffix("id") for name in _field_names(line)}
    return plain >= {"partition", "offset"} and not plain.isdisjoint({"value", "payload", "value_base64"})


def _field_names(line: bytes) -> set[str]:
    try:
        return set(msgspec.json.decode(line, type=dict[str, Raw]))
    except MALFORMED:
        return set()


async def export_records(target: Target, query: RecordQuery) -> AsyncGenerator[bytes]:
    """Yield a query's matches in pieces of whole lines; raises OperationError."""
    scan = await TopicScan.prepare(target, msgspec.structs.replace(query, max_text=None))
    require_online(query.topic, scan.resolved.offline)
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            if matches:
                pairs = zip(await scan.decoder.decode(matches), matches, strict=True)
                yield b"".join(format_line(found, stored) + b"\n" for found, (_, stored) in pairs)
    scan.require_complete()

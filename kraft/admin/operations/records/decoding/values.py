"""Decodes the formats that need no schema."""

import re
from contextlib import suppress
from itertools import accumulate
from typing import Final

import msgspec

MALFORMED: Final = (ValueError, msgspec.MsgspecError, RecursionError, OverflowError, TypeError)
"""The exceptions of bytes that do not have the expected format."""

_BINARY: Final = bytes(set(range(0x20)) - set(b"\a\b\t\n\v\f\r\x1b"))
"""Control characters that mark a value as binary. Even a terminal's log does not contain them."""
MAX_DEPTH: Final = 1000
"""Indenting JSON takes memory in the square of its depth, and Python 3.14 parses very deep documents."""
_ALL_BUT_BRACKETS: Final = re.compile(rb'[^][{}"]+|"[^"\\]*(?:\\.[^"\\]*)*"')
_LONG_BYTES: Final = 8
_LIKE_JSON: Final = re.compile(rb'\s*(\{\s*"|\[\s*[{"])')
_MSGPACK_CONTAINERS: Final = frozenset((*range(0x81, 0xA0), *range(0xDC, 0xE0)))
_check_json: Final = msgspec.json.Decoder(msgspec.Raw).decode


class DecodedValue(msgspec.Struct, frozen=True):
    """A key or value of `size` bytes as text. The text is not escaped.

    `format` is `null`, `binary`, or a ValueFormat. The text of `binary` is hexadecimal. A value without the
    expected format has a `problem`, and is shown as well as possible.
    """

    format: str
    text: str
    size: int
    truncated: bool = False
    problem: str | None = None
    schema_id: int | None = None

    @property
    def is_json(self) -> bool:
        """Whether the uncut text is a JSON document."""
        return self.format not in ("null", "binary", "text", "hex")

    @property
    def as_long(self) -> int | None:
        """The number that 8 binary bytes would be, as the SDK's `int` and Java's Long are stored.

        A double or an id has 8 bytes too, so views show this number only beside the bytes.
        """
        if self.format != "binary" or self.size != _LONG_BYTES or self.truncated:
            return None
        return int.from_bytes(bytes.fromhex(self.text), signed=True)

    def cut(self, characters: int | None) -> DecodedValue:
        """The value with a text of at most this length."""
        if characters is None or len(self.text) <= characters:
            return self
        return msgspec.structs.replace(self, text=self.text[:characters], truncated=True)


NULL: Final = DecodedValue("null", "", 0)


def text_of(data: bytes) -> str | None:
    """The text in UTF-8, or None for binary data."""
    if len(data.translate(None, _BINARY)) != len(data):
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return None


def plain_value(data: bytes | None, problem: str | None = None) -> DecodedValue:
    """Decode bytes as text, or else as binary."""
    if data is None:
        return NULL
    if (text := text_of(data)) is not None:
        return DecodedValue("text", text, len(data), problem=problem)
    return DecodedValue("binary", data.hex(), len(data), problem=problem)


def recognised_value(data: bytes) -> DecodedValue:
    """Decode an object or array of JSON or MessagePack. Anything else is text or binary."""
    if data.lstrip()[:1] in (b"{", b"["):
        try:
            return DecodedValue("json", json_text(data), len(data))
        except MALFORMED as error:
            return plain_value(data, f"not json: {error}" if _LIKE_JSON.match(data) else None)
    plain = plain_value(data)
    if plain.format == "binary" and data[0] in _MSGPACK_CONTAINERS:
        with suppress(*MALFORMED):
            return DecodedValue("msgpack", msgpack_text(data), len(data))
    return plain


def json_text(data: bytes) -> str:
    """Check a JSON document, and return the document as it was written."""
    _check_json(data)
    if data.count(b"[") + data.count(b"{") > MAX_DEPTH and _depth_of(data) > MAX_DEPTH:
        raise ValueError(f"nested more than {MAX_DEPTH} levels deep")
    return data.decode()


def _depth_of(document: bytes) -> int:
    brackets = _ALL_BUT_BRACKETS.sub(b"", document)
    return max(accumulate(1 if bracket in b"[{" else -1 for bracket in brackets), default=0)


def msgpack_text(data: bytes) -> str:
    """Translate MessagePack to JSON."""
    return to_json(
        msgspec.msgpack.decode(data, ext_hook=lambda code, body: {"ext": code, "data": body.hex()})
    )


def integer_text(data: bytes) -> str:
    """Decode a signed big-endian integer, as Kafka's serializers write."""
    if len(data) not in (1, 2, 4, 8):
        raise ValueError(f"expected 1, 2, 4 or 8 bytes, got {len(data)}")
    return str(int.from_bytes(data, signed=True))


def to_json(document: object) -> str:
    """Encode a decoded document. Bytes become base64, and times become ISO 8601."""
    return msgspec.json.encode(document).decode()

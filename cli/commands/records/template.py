"""The templates of `kraft consume --template`, which have the directives of kcat and rpk."""

import re
from collections.abc import Callable
from typing import Final

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.records.decoding.values import MALFORMED, DecodedValue, to_json
from kraft.admin.operations.records.scanning.fields import FieldCondition, parse_document
from kraft.admin.operations.records.scanning.several import ReadRecord
from kraft.admin.operations.safe_text import printable
from kraft.admin.operations.units import format_time

Spelling = Callable[[str, DecodedValue, bytes | None], str]
"""Writes a `key`, `value` or `header`, from its decoded form or its bytes."""
_Part = Callable[[ReadRecord, Spelling], str]

DIRECTIVE: Final = re.compile(r"%[ksvtpoh](?![A-Za-z0-9])|%\{")
"""Finds a template that was given to another flag."""
_TOKEN: Final = re.compile(r"%\{[^}]*\}|%.?|\\x[0-7][0-9a-fA-F]|\\.?|[^%\\]+", re.DOTALL)
_LITERALS: Final = {"%%": "%", r"\n": "\n", r"\t": "\t", r"\r": "\r", r"\0": "\0", r"\\": "\\"}
_ADVICE: Final = (
    "Use %k (key), %s (value), %h (headers), %t (topic), %p (partition), %o (offset), %T (timestamp), "
    r"%{time}, %{.FIELD}, %{header:NAME}, %% and \n."
)


def _size(data: bytes | None) -> str:
    return "-1" if data is None else str(len(data))


def _value(record: ReadRecord, spell: Spelling) -> str:
    return spell("value", record.found.value, record.stored.value)


def _headers(record: ReadRecord, spell: Spelling) -> str:
    return ",".join(
        f"{printable(header.name)}={spell('header', header.value, None)}" for header in record.found.headers
    )


_DIRECTIVES: Final[dict[str, _Part]] = {
    "%k": lambda record, spell: spell("key", record.found.key, record.stored.key),
    **dict.fromkeys(("%s", "%v"), _value),
    "%h": _headers,
    "%t": lambda record, _: printable(record.found.topic),
    "%p": lambda record, _: str(record.found.partition),
    "%o": lambda record, _: str(record.found.offset),
    **dict.fromkeys(("%T", "%d"), lambda record, _: str(record.found.timestamp)),
    "%{time}": lambda record, _: format_time(record.found.timestamp),
    "%K": lambda record, _: _size(record.stored.key),
    **dict.fromkeys(("%S", "%V"), lambda record, _: _size(record.stored.value)),
}


class RecordTemplate:
    """A parsed template. An unknown directive raises OperationError. Null and missing parts are empty."""

    def __init__(self, text: str) -> None:
        tokens = _TOKEN.findall(text)
        self._parts = list(map(_part, tokens))
        if not any(token.startswith("%") and token != "%%" for token in tokens):
            raise invalid(f"--template {text!r} prints no part of a record", _ADVICE)

    def text(self, record: ReadRecord, spell: Spelling) -> str:
        """The template with a record's parts. As in kcat, no line end is added."""
        return "".join(part(record, spell) for part in self._parts)


def _part(token: str) -> _Part:
    if token in _DIRECTIVES:
        return _DIRECTIVES[token]
    if found := re.fullmatch(r"%\{header:(.*)\}", token):
        return _header(found[1])
    if (found := re.fullmatch(r"%\{([.$].*)\}", token)) and not (path := FieldCondition(found[1])).sign:
        return lambda record, _: _field(path, record.found.value)
    if re.fullmatch(r"\\x..", token):
        token = bytes.fromhex(token[2:]).decode()
    elif token in _LITERALS:
        token = _LITERALS[token]
    elif token.startswith(("%", "\\")):
        raise invalid(f"--template has the unknown placeholder {token}", _ADVICE)
    return lambda _record, _spell: token


def _header(name: str) -> _Part:
    def last(record: ReadRecord, spell: Spelling) -> str:
        values = [header.value for header in record.found.headers if header.name == name]
        return spell("header", values[-1], None) if values else ""

    return last


def _field(path: FieldCondition, value: DecodedValue) -> str:
    try:
        found = path.values(parse_document(value.text)) if value.is_json else []
        return printable(",".join(field if isinstance(field, str) else to_json(field) for field in found))
    except MALFORMED:
        return ""

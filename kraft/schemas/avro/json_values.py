"""Translates between Avro's binary encoding and JSON.

The JSON is plain: a union is its value, bytes are base64, times are ISO 8601, and decimals are texts.
Writing also takes a number for a time or a decimal, and a union as `{"string": "a"}`, as Java's tools do.

The *standard* JSON of Avro's specification differs: bytes and decimals are texts in Latin-1, and a label
always chooses a union's branch.
"""

from __future__ import annotations

import sys
from base64 import b64decode
from collections.abc import Callable, Iterable
from datetime import date, datetime, time
from decimal import Context, Decimal, Inexact, InvalidOperation
from difflib import get_close_matches
from io import BytesIO
from typing import Any, Final
from uuid import UUID

import fastavro
import msgspec
from fastavro.write import LOGICAL_WRITERS

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.types import (
    INTEGERS,
    AvroTypes,
    Definition,
    branch_name,
    logical_family,
    logical_type,
    short_name,
)

_LARGEST: Final = {"float": 3.4028235e38, "double": sys.float_info.max}
_LONGEST_QUOTE: Final = 40
_parse: Final = msgspec.json.Decoder(float_hook=Decimal).decode


def read_avro(schema: ParsedAvro, body: bytes) -> str:
    """Translate a value to JSON; raises ValueError."""
    stream = BytesIO(body)
    try:
        document = schema.read(stream)
    except (EOFError, LookupError, ArithmeticError) as error:
        raise ValueError("the bytes do not fit the schema") from error
    if rest := len(body) - stream.tell():
        raise ValueError(f"{rest} bytes follow the value")
    return msgspec.json.encode(document).decode()


def write_avro(schema: ParsedAvro, text: bytes, *, is_standard: bool = False) -> bytes:
    """Encode a JSON document; raises one of MISFITS. A string or an enum's symbol needs no quotes."""
    root = schema.types.expand(schema.types.root)
    is_bare = not is_standard and root["type"] in ("string", "enum") and not text.startswith(b'"')
    conversion = _Conversion(schema.types, is_standard=is_standard)
    value = conversion.of(root, text.decode() if is_bare else _parse(text), "$")
    if schema.is_raw:
        return bytes(value)
    fastavro.schemaless_writer(output := BytesIO(), schema.record, {"$": value})
    return output.getvalue()


class _MisfitError(ValueError):
    """A part of a document that does not fit its schema."""

    def __init__(self, reason: str, path: str, hint: str = "") -> None:
        super().__init__(f"{reason} - at `{path}`{f' ({hint})' if hint else ''}")
        self.path = path


class _Conversion:
    """Checks JSON against a schema, and makes the values that fastavro writes without guessing.

    fastavro itself ignores unknown fields, and takes the first branch of a union that roughly fits.
    """

    def __init__(self, types: AvroTypes, *, is_default: bool = False, is_standard: bool = False) -> None:
        self._is_standard = is_standard
        self._types = types
        self._is_default = is_default
        """Whether the JSON is a field's default. A schema spells bytes and decimals in Latin-1."""

    def of(self, declared: Any, datum: object, path: str) -> Any:
        schema = self._types.expand(declared)
        match schema["type"], datum:
            case "union", _:
                return self._union([self._types.expand(each) for each in schema["branches"]], datum, path)
            case "record", dict() as fields:
                return self._record(schema, fields, path)
            case "array", list() as items:
                return [self.of(schema["items"], each, f"{path}[{at}]") for at, each in enumerate(items)]
            case "map", dict() as entries:
                return {
                    key: self.of(schema["values"], each, f"{path}.{key}") for key, each in entries.items()
                }
        try:
            if self._is_standard and isinstance(datum, str) and schema["type"] in ("bytes", "fixed"):
                return self._scalar(schema, datum.encode("latin-1"))
            return self._scalar(schema, datum if self._is_default else _stored_form(schema, datum))
        except (ValueError, TypeError, ArithmeticError):
            expected = _described(schema).replace(
                "in base64", "in Latin-1" if self._is_standard else "in base64"
            )
            raise _MisfitError(f"expected {expected}, got {_quoted(datum)}", path) from None

    def _record(self, schema: Definition, given: dict[str, object], path: str) -> dict[str, object]:
        fields = {each["name"]: each for each in schema["fields"]}
        for name in given:
            if name not in fields:
                raise _MisfitError(f"{schema['name']} has no field {name!r}", path, _nearest(name, fields))
        record = {}
        for name, field in fields.items():
            if name in given:
                record[name] = self.of(field["type"], given[name], f"{path}.{name}")
            elif "default" in field:
                defaults = _Conversion(self._types, is_default=True)
                record[name] = defaults.of(field["type"], field["default"], f"{path}.{name}")
            else:
                raise _MisfitError(f"the field {name!r} of {schema['name']} is missing", path)
        return record

    def _union(self, branches: list[Definition], datum: object, path: str) -> tuple[str, object]:
        if self._is_standard and isinstance(datum, dict) and len(datum) == 1:
            for branch in branches:
                if (name := branch_name(branch)) in datum:
                    return name, self.of(branch, datum[name], path)
        fitting, misfits = [], []
        for branch in branches:
            try:
                fitting.append((branch_name(branch), self.of(branch, datum, path)))
            except _MisfitError as error:
                misfits += [error] if branch["type"] != "null" else []
        if len(fitting) > 1 and isinstance(datum, dict) and not self._is_default:
            names = " and ".join(name for name, _ in fitting)
            raise _MisfitError(f"the object fits {names}", path, f'Write {{"{fitting[0][0]}": {{…}}}}.')
        if fitting:
            return fitting[0]
        if isinstance(datum, dict) and len(datum) == 1:
            ((label, inner),) = datum.items()
            for branch in branches:
                if label in (name := branch_name(branch), short_name(name)):
                    return name, self.of(branch, inner, path)
        if len(misfits) == 1:
            raise misfits[0]
        unfit = _MisfitError(f"expected {' or '.join(map(_described, branches))}, got {_quoted(datum)}", path)
        raise max([unfit, *misfits], key=lambda each: len(each.path))

    def _scalar(self, schema: Definition, datum: Any) -> object:
        kind = schema["type"]
        if kind in ("bytes", "fixed") and isinstance(datum, str | bytes):
            if isinstance(datum, str):
                datum = datum.encode("latin-1") if self._is_default else b64decode(datum, validate=True)
            fits = len(datum) == schema.get("size", len(datum))
        elif kind in INTEGERS:
            fits = type(datum) is int and datum in INTEGERS[kind]
        elif kind in ("float", "double") and (type(datum) in (int, Decimal) or self._is_default):
            datum = float(datum)
            fits = self._is_default or abs(datum) <= _LARGEST[kind]
        elif kind == "enum":
            fits = datum in schema["symbols"]
        else:
            fits = type(datum) is {"null": type(None), "boolean": bool, "string": str}.get(kind)
        if not fits:
            raise ValueError(kind)
        return datum


def _with_zone(text: str) -> datetime:
    moment = datetime.fromisoformat(text)
    if moment.tzinfo is None:
        raise ValueError(text)
    return moment


_LOGICAL_FORMS: Final[dict[str, tuple[Callable[[str], object], str]]] = {
    "date": (date.fromisoformat, "a date like 2025-01-31"),
    "time": (time.fromisoformat, "a time like 14:30:00"),
    "timestamp": (_with_zone, "a time like 2025-01-31T14:30:00Z"),
    "local-timestamp": (datetime.fromisoformat, "a time like 2025-01-31T14:30:00"),
    "uuid": (UUID, "a UUID"),
    "decimal": (Decimal, "a decimal of {precision} digits, {scale} of them after the point"),
}
"""For each logical type without its unit: the parser of its text, and the words for that text."""


def _logical_form(schema: Definition) -> tuple[Callable[[str], object], str] | None:
    is_known = f"{schema['type']}-{logical_type(schema)}" in LOGICAL_WRITERS
    return _LOGICAL_FORMS.get(logical_family(schema)) if is_known else None


def _stored_form(schema: Definition, datum: object) -> object:
    """The number, text or bytes that stand for the text of a logical type."""
    form = _logical_form(schema)
    is_decimal = schema.get("logicalType") == "decimal"
    if form is None or not (isinstance(datum, str) or (is_decimal and type(datum) in (int, Decimal))):
        return datum
    value = _fitted(str(datum), schema) if is_decimal else form[0](str(datum))
    prepare: Any = LOGICAL_WRITERS[f"{schema['type']}-{schema['logicalType']}"]
    return prepare(value, schema)


def _fitted(text: str, schema: Definition) -> Decimal:
    """A decimal with the schema's scale. Raises ArithmeticError for rounding, or for too many digits."""
    exact = Context(prec=schema["precision"], traps=[Inexact, InvalidOperation])
    number = Decimal(text).quantize(Decimal(1).scaleb(-schema.get("scale", 0)), context=exact)
    if number.is_nan():
        raise ValueError(text)
    return number


def _described(schema: Definition) -> str:
    if form := _logical_form(schema):
        return form[1].format_map({"scale": 0, **schema})
    match schema["type"]:
        case "enum":
            return _cut(f"one of {', '.join(schema['symbols'])}", 200)
        case "bytes" | "fixed":
            return f"{schema.get('size', '')} bytes in base64".lstrip()
    return branch_name(schema)


def _nearest(name: str, fields: Iterable[str]) -> str:
    spellings = {each.lower(): each for each in fields}
    return "".join(
        f"Did you mean {spellings[each]!r}?" for each in get_close_matches(name.lower(), spellings, 1)
    )


def _cut(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[:limit]}…"


def _quoted(datum: object) -> str:
    if isinstance(datum, dict | list):
        return "an object" if isinstance(datum, dict) else "an array"
    return _cut(
        str(datum) if isinstance(datum, Decimal) else msgspec.json.encode(datum).decode(), _LONGEST_QUOTE
    )

"""Translates between Avro's binary encoding and JSON.

The JSON is plain: a union is its value, bytes are base64, times are ISO 8601, and decimals are texts.
Writing also takes a number for a time or a decimal, and a union as `{"string": "a"}`, as Java's tools do.

The *standard* JSON of Avro's specification differs: bytes and decimals are texts in Latin-1, and a label
always chooses a union's branch.

No conversion guesses. JSON that could stand for two values is refused, with the path of its field.
"""

import json
import math
import re
from base64 import b64decode
from collections.abc import Iterable
from decimal import Decimal
from difflib import get_close_matches
from fractions import Fraction
from io import BytesIO
from typing import Any, Final

import fastavro
import msgspec

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.logical_values import described_form, family_of, is_in_range, stored_form
from kraft.schemas.avro.types import INTEGERS, AvroTypes, Definition, branch_name, short_name
from kraft.schemas.documents import NOT_FINITE, nearest_float, read_document

_LONGEST_QUOTE: Final = 40
_FLOATS: Final = ("float", "double")
_NUMBER: Final = re.compile(r"[-+]?([0-9]++([.,][0-9]++)*+|\.[0-9]++)([eE][-+]?[0-9]++)?")


def read_avro(schema: ParsedAvro, body: bytes) -> str:
    """Translate a value to JSON; raises ValueError."""
    stream = BytesIO(body)
    try:
        try:
            document = schema.read(stream)
        except ValueError, OverflowError:
            stream = BytesIO(body)
            document = schema.read_stored_forms(stream)
    except (EOFError, LookupError, ArithmeticError) as error:
        raise ValueError("the bytes do not fit the schema") from error
    if rest := len(body) - stream.tell():
        raise ValueError(f"{rest} bytes follow the value")
    return msgspec.json.encode(_with_named_floats(document)).decode()


def _with_named_floats(value: object) -> object:
    """Spell out NaN and the infinities, which msgspec would print as null."""
    match value:
        case dict():
            return {key: _with_named_floats(member) for key, member in value.items()}
        case list():
            return list(map(_with_named_floats, value))
        case float() if not math.isfinite(value):
            return str(Decimal(value))
    return value


def write_avro(schema: ParsedAvro, text: bytes, *, is_standard: bool = False) -> bytes:
    """Encode a JSON document; raises one of MISFITS. A string or an enum's symbol needs no quotes."""
    root = schema.types.expand(schema.types.root)
    is_bare = not is_standard and root["type"] in ("string", "enum") and not text.startswith(b'"')
    conversion = _Conversion(schema.types, is_standard=is_standard)
    value = conversion.of(root, text.decode() if is_bare else read_document(text), "$")
    if schema.is_raw:
        return bytes(value)
    output = BytesIO()
    fastavro.schemaless_writer(output, schema.record, {"$": value})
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
                return self._union([self._types.expand(branch) for branch in schema["branches"]], datum, path)
            case "record", dict() as fields:
                return self._record(schema, fields, path)
            case "array", list() as items:
                return [self.of(schema["items"], item, f"{path}[{at}]") for at, item in enumerate(items)]
            case "map", dict() as entries:
                return {
                    key: self.of(schema["values"], entry, f"{path}.{key}") for key, entry in entries.items()
                }
        is_latin = self._is_standard or self._is_default
        if self._is_standard and family_of(schema) == "decimal" and _looks_like_number(datum):
            hint = "Leave out the quotes. If the text does represent bytes, begin it with \\u0000."
            raise _MisfitError(
                f"{_quoted(datum)} may be a number, or a decimal's bytes in Latin-1", path, hint
            )
        try:
            return self._scalar(schema, datum, is_latin=is_latin)
        except ValueError, TypeError, ArithmeticError:
            expected = _described(schema).replace("in base64", "in Latin-1" if is_latin else "in base64")
            is_inexact = schema["type"] in _FLOATS and type(datum) in (int, Decimal)
            hint = "The type cannot hold this number." if is_inexact else ""
            raise _MisfitError(f"expected {expected}, got {_quoted(datum)}", path, hint) from None

    def _record(self, schema: Definition, given: dict[str, object], path: str) -> dict[str, object]:
        fields = {field["name"]: field for field in schema["fields"]}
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
        fitting = []
        misfits = []
        for branch in branches:
            try:
                fitting.append((branch, self.of(branch, datum, path)))
            except _MisfitError as error:
                misfits += [error] if branch["type"] != "null" else []
        if fitting:
            branch, value = fitting[0] if self._is_default else _meant_branch(fitting, datum, path)
            return branch_name(branch), value
        if isinstance(datum, dict) and len(datum) == 1:
            ((label, inner),) = datum.items()
            labelled = [branch for branch in branches if branch_name(branch) == label]
            labelled = labelled or [branch for branch in branches if short_name(branch_name(branch)) == label]
            if len(labelled) > 1:
                names = " and ".join(map(branch_name, labelled))
                raise _MisfitError(f"the label {label!r} fits {names}", path, "Write the full name.")
            if labelled:
                return branch_name(labelled[0]), self.of(labelled[0], inner, path)
        if len(misfits) == 1:
            raise misfits[0]
        unfit = _MisfitError(f"expected {' or '.join(map(_described, branches))}, got {_quoted(datum)}", path)
        raise max([unfit, *misfits], key=lambda misfit: len(misfit.path))

    def _scalar(self, schema: Definition, datum: Any, *, is_latin: bool) -> object:
        kind = schema["type"]
        family = "" if self._is_default else family_of(schema)
        is_binary = kind in ("bytes", "fixed")
        is_text = isinstance(datum, str)
        if is_binary and is_text and is_latin:
            datum = datum.encode("latin-1")
        elif (family and is_text) or (family == "decimal" and type(datum) in (int, Decimal)):
            datum = stored_form(schema, str(datum))
        elif is_binary and is_text:
            datum = b64decode(datum, validate=True)
        elif kind in _FLOATS:
            return _float(datum, is_single=kind == "float")
        elif is_text:
            datum.encode()  # raises for half of a surrogate pair
        if not (_has_type(schema, datum) and is_in_range(schema, datum)):
            raise ValueError(kind)
        return datum


def _looks_like_number(datum: object) -> bool:
    return isinstance(datum, str) and _NUMBER.fullmatch(datum) is not None


def _float(datum: Any, *, is_single: bool) -> float:
    if type(datum) is float:  # only a schema's default
        return datum
    if type(datum) in (int, Decimal):
        return nearest_float(datum, is_single=is_single)
    if datum not in NOT_FINITE:
        raise ValueError(datum)
    return NOT_FINITE[datum]


def _has_type(schema: Definition, stored: Any) -> bool:
    match kind := schema["type"]:
        case "bytes":
            return isinstance(stored, bytes)
        case "fixed":
            return isinstance(stored, bytes) and len(stored) == schema["size"]
        case "int" | "long":
            return type(stored) is int and stored in INTEGERS[kind]
        case "enum":
            return stored in schema["symbols"]
    return type(stored) is {"null": type(None), "boolean": bool, "string": str}.get(kind)


def _meant_branch(fitting: list[tuple[Definition, Any]], datum: Any, path: str) -> tuple[Definition, Any]:
    """Choose among the branches that take a value without a label, each with its stored value.

    The branches must agree about the meaning: an int and a double are both numbers, but a date is not.
    A number then goes to the first branch that stores it most exactly.
    """
    if len({_meaning(branch, datum) for branch, _ in fitting}) > 1:
        names = [branch_name(branch) for branch, _ in fitting]
        what, inner = ("the object", "{…}") if isinstance(datum, dict) else (_quoted(datum), _quoted(datum))
        raise _MisfitError(f"{what} fits {' and '.join(names)}", path, f'Write {{"{names[0]}": {inner}}}.')
    if len(fitting) == 1 or type(datum) not in (int, Decimal):
        return fitting[0]

    def rounding_error(choice: tuple[Definition, Any]) -> Fraction:
        branch, stored = choice
        return abs(Fraction(stored) - Fraction(datum)) if branch["type"] in _FLOATS else Fraction(0)

    return min(fitting, key=rounding_error)


def _meaning(branch: Definition, datum: object) -> str:
    kind = branch["type"]
    family = family_of(branch)
    is_decimal_number = family == "decimal" and not isinstance(datum, str)
    if is_decimal_number or (not family and kind in (*INTEGERS, *_FLOATS)):
        return "a number"
    return "a text" if kind in ("string", "enum") else branch_name(branch)


def _described(schema: Definition) -> str:
    if family_of(schema):
        return described_form(schema)
    match schema["type"]:
        case "enum":
            return _cut(f"one of {', '.join(schema['symbols'])}", 200)
        case "bytes" | "fixed":
            return f"{schema.get('size', '')} bytes in base64".lstrip()
    return branch_name(schema)


def _nearest(name: str, fields: Iterable[str]) -> str:
    spellings = {field.lower(): field for field in fields}
    return "".join(
        f"Did you mean {spellings[match]!r}?" for match in get_close_matches(name.lower(), spellings, 1)
    )


def _cut(text: str, limit: int) -> str:
    return text if len(text) <= limit else f"{text[:limit]}…"


def _quoted(datum: object) -> str:
    if isinstance(datum, dict | list):
        return "an object" if isinstance(datum, dict) else "an array"
    text = str(datum) if isinstance(datum, Decimal) else json.dumps(datum, ensure_ascii=False)
    return _cut(text.encode(errors="backslashreplace").decode(), _LONGEST_QUOTE)

"""Decodes Avro that was written with another schema than the reader's, by Avro's rules of schema resolution.

fastavro's resolution alters values: it takes a promotion in a union before the exact branch, and it ignores
the reader's logical types, also in defaults. This module builds a tree of functions for a pair of schemas.
A mismatch raises ValueError only when a value reaches it, since a record may never use a union's branch.
"""

import struct
from collections.abc import Callable, Iterator
from io import BytesIO
from typing import Any

from fastavro.read import LOGICAL_READERS

from kraft.schemas.avro.types import (
    NAMED,
    PROMOTIONS,
    AvroTypes,
    Definition,
    has_name,
    logical_family,
    logical_type,
    written_names,
)

MAX_EMPTY_ITEMS = 1 << 16
"""Items of an array beyond the number of bytes that are left. Nulls and empty records take no bytes."""

_Decode = Callable[[BytesIO], Any]


def resolving_decoder(writer: AvroTypes, reader: AvroTypes, *, is_derived: bool) -> _Decode:
    """Make the function that reads a value of `writer` as a value of `reader`.

    A derived reader's schema stands for a Python type, which checks the result. Names of records and enums
    then need not match, and the type itself deals with unknown symbols, and with unknown or missing fields.
    """
    return _Resolution(writer, reader, is_derived=is_derived).decoder(writer.root, reader.root, "$")


class _Resolution:
    def __init__(self, writer: AvroTypes, reader: AvroTypes, *, is_derived: bool) -> None:
        self._writer = writer
        self._reader = reader
        self._is_derived = is_derived
        self._records: dict[tuple[str, str], _Decode] = {}
        self._unchanged = self
        if writer is not reader:
            self._unchanged = (_Resolution if is_derived else _Skipping)(writer, writer, is_derived=False)

    def decoder(self, written: Any, wanted: Any, path: str) -> _Decode:
        old = self._writer.expand(written)
        new = self._reader.expand(wanted)
        if old["type"] == "union":
            return branch_decoder([self.decoder(branch, wanted, path) for branch in old["branches"]])
        if new["type"] == "union":
            new = self._branch(old, [self._reader.expand(branch) for branch in new["branches"]]) or new
        if not self._matches(old, new):
            if self._is_derived and not self._is_numeric(wanted):
                return self._as_written(old, path)  # such as an enum for a `str`, or text for a `date`
            return _failing(old, new, path)
        match old["type"]:
            case "record":
                return self._record(old, new, path)
            case "enum":
                return branch_decoder([self._symbol(symbol, new, path) for symbol in old["symbols"]])
            case "array":
                item = self.decoder(old["items"], new["items"], f"{path}[...]")
                return lambda stream: [item(stream) for _ in _items(stream)]
            case "map":
                value = self.decoder(old["values"], new["values"], f"{path}[...]")
                return lambda stream: {_text(stream): value(stream) for _ in _items(stream)}
        return self._scalar(old, new, path)

    def _is_numeric(self, wanted: Any) -> bool:
        new = self._reader.expand(wanted)
        if new["type"] == "union":
            return all(map(self._is_numeric, new["branches"]))
        return new["type"] in ("null", "boolean", "long", "double") and not logical_type(new)

    def _as_written(self, written: Any, path: str) -> _Decode:
        old = self._writer.expand(written)
        if old["type"] == "union":
            return branch_decoder([self._as_written(branch, path) for branch in old["branches"]])
        return self._unchanged.decoder(written, written, path)

    def _matches(self, old: Definition, new: Definition) -> bool:
        if old["type"] != new["type"]:
            return new["type"] in PROMOTIONS.get(old["type"], ())
        if old["type"] not in NAMED:
            return True
        return old.get("size") == new.get("size") and (self._is_derived or has_name(new, old["name"]))

    def _branch(self, old: Definition, branches: list[Definition]) -> Definition | None:
        """The first of the best branches. As in Java, the writer's own type comes before a promotion."""

        def rank(new: Definition) -> tuple[bool, ...]:
            return (
                logical_family(old) != "" and logical_family(new) == logical_family(old),
                new["type"] == old["type"],
                logical_family(new) == logical_family(old),
                new.get("name") == old.get("name"),
                "name" in old and "name" in new and has_name(new, old["name"]),
            )

        fitting = [branch for branch in branches if self._matches(old, branch)]
        best = max(fitting, key=rank, default=None)
        is_guess = best is not None and len(fitting) > 1 and old["type"] in NAMED and not rank(best)[-1]
        return None if is_guess else best

    def _symbol(self, symbol: str, new: Definition, path: str) -> _Decode:
        known = symbol if symbol in new["symbols"] or self._is_derived else new.get("default")
        if known is None:
            return _raising(f"The enum {new['name']} has no symbol {symbol} and no default - at `{path}`")
        return lambda _: known

    def _record(self, old: Definition, new: Definition, path: str) -> _Decode:
        if (known := self._records.get((old["name"], new["name"]))) is not None:
            return known
        steps: list[tuple[str | None, _Decode]] = []

        def decode(stream: BytesIO) -> dict[Any, Any]:
            record = {name: step(stream) for name, step in steps}
            record.pop(None, None)
            return record

        self._records[old["name"], new["name"]] = decode  # first, since a record may contain itself
        sources = _sources([field["name"] for field in old["fields"]], new["fields"])
        for field in old["fields"]:
            name = field["name"]
            place = f"{path}.{field['name']}"
            if (target := sources.get(name)) is not None:
                steps.append((target["name"], self.decoder(field["type"], target["type"], place)))
            elif self._is_derived:
                steps.append((name, self._as_written(field["type"], place)))
            else:
                steps.append((None, self._as_written(field["type"], place)))
        filled = {field["name"] for field in sources.values()}
        missing = (
            [] if self._is_derived else [field for field in new["fields"] if field["name"] not in filled]
        )
        steps += [(field["name"], self._filler(field, f"{path}.{field['name']}")) for field in missing]
        return decode

    def _filler(self, field: Definition, path: str) -> _Decode:
        if "default" not in field:
            return _raising(f"The writer's schema lacks this field, which has no default - at `{path}`")
        return lambda _: self._default(field["type"], field["default"])  # a new object for each record

    def _default(self, wanted: Any, value: Any) -> Any:
        """The value of a default, which the schema holds as JSON."""
        new = self._reader.expand(wanted)
        match new["type"], value:
            case "union", _:
                for branch in new["branches"]:
                    try:
                        return self._default(branch, value)
                    except ValueError:
                        continue
            case "record", dict():
                given = {field["name"]: field.get("default", ...) for field in new["fields"]} | value
                return {f["name"]: self._default(f["type"], given[f["name"]]) for f in new["fields"]}
            case "array", list():
                return [self._default(new["items"], item) for item in value]
            case "map", dict():
                return {key: self._default(new["values"], item) for key, item in value.items()}
            case "bytes" | "fixed", str():
                return _converter(new)(value.encode("latin-1"))
            case "float" | "double", int() | float() | "NaN" | "Infinity" | "-Infinity":
                return float(value)
            case ("null", None) | ("boolean", bool()) | ("int" | "long", int()) | ("string", str()):
                return _converter(new)(value)
            case "enum", str() if value in new["symbols"]:
                return value
        raise ValueError(f"The default {value!r} does not fit Avro's `{_described(new)}`")

    def _scalar(self, old: Definition, new: Definition, path: str) -> _Decode:
        """A number keeps its meaning: the writer's unit or scale applies, never the reader's."""
        read = _stored(old)
        was = logical_type(old)
        now = logical_type(new)
        if (
            was
            and now
            and was != now
            and not (logical_family(old) == logical_family(new) and _knows(old) and _knows(new))
        ):
            return (
                self._as_written(old, path) if self._is_derived and _knows(old) else _failing(old, new, path)
            )
        if was == "decimal" and new["type"] == "string":  # a derived schema holds a Decimal as text
            return self._as_written(old, path) if self._is_derived else _failing(old, new, path)
        if was and now and _knows(old):
            return _then(read, _converter(old))
        if old["type"] != new["type"] and new["type"] != "long":
            read = _then(read, _PROMOTERS[new["type"]])
        # A derived schema's unit is not the application's choice, so a plain number is left to the type.
        return _then(read, _converter(new)) if _knows(new) and not self._is_derived else read


class _Skipping(_Resolution):
    """Passes over the fields that the reader lacks. Their values need not be valid text or valid dates."""

    def _scalar(self, old: Definition, new: Definition, path: str) -> _Decode:  # noqa: ARG002
        return _bytes if old["type"] == "string" else _stored(old)


def _sources(written: list[str], fields: list[Definition]) -> dict[str, Definition]:
    """The reader's field for each name of a writer's field. A name counts before an alias."""
    sources = {field["name"]: field for field in fields if field["name"] in written}
    for field in fields:
        free = [name for name in written_names(field, written) if name not in sources]
        if free and field["name"] not in written:
            sources[free[0]] = field
    return sources


def _knows(schema: Definition) -> bool:
    return f"{schema['type']}-{logical_type(schema)}" in LOGICAL_READERS


def _converter(schema: Definition) -> Callable[[Any], Any]:
    """The function from a stored value to the value of its logical type. Avro ignores unknown types."""
    convert: Any = LOGICAL_READERS.get(f"{schema['type']}-{logical_type(schema)}")
    return (lambda value: value) if convert is None else (lambda value: convert(value, schema, None))


def _described(schema: Definition) -> str:
    return str(schema.get("name") or logical_type(schema) or schema["type"])


def _failing(old: Definition, new: Definition, path: str) -> _Decode:
    return _raising(f"Avro cannot read `{_described(old)}` as `{_described(new)}` - at `{path}`")


def _raising(message: str) -> _Decode:
    def decode(_: BytesIO) -> None:
        raise ValueError(message)

    return decode


def _then(read: _Decode, convert: Callable[[Any], Any]) -> _Decode:
    return lambda stream: convert(read(stream))


# -- the binary encoding ------------------------------------------------------------------------------


def _stored(scalar: Definition) -> _Decode:
    return _SCALARS.get(scalar["type"]) or (lambda stream: _exactly(stream, scalar["size"]))


def _exactly(stream: BytesIO, size: int) -> bytes:
    data = stream.read(size)
    if len(data) != size:
        raise ValueError("The bytes end inside the value")
    return data


def _long(stream: BytesIO) -> int:
    number = 0
    for shift in range(0, 70, 7):
        if not (byte := stream.read(1)):
            break
        number |= (byte[0] & 0x7F) << shift
        if byte[0] < 0x80:
            return (number >> 1) ^ -(number & 1)
    raise ValueError("The bytes end inside a number, or the number is too long")


def _bytes(stream: BytesIO) -> bytes:
    return _exactly(stream, _long(stream))


def _text(stream: BytesIO) -> str:
    return _bytes(stream).decode()


def branch_decoder(choices: list[_Decode]) -> _Decode:
    """Read the index of a union's branch or of an enum's symbol, and continue with that choice."""

    def decode(stream: BytesIO) -> Any:
        if not 0 <= (index := _long(stream)) < len(choices):
            raise ValueError(f"The writer's schema has no branch or symbol {index}")
        return choices[index](stream)

    return decode


def _items(stream: BytesIO) -> Iterator[int]:
    """Yield once for each item of an array or a map. A block with a negative count also states its size."""
    room = len(stream.getvalue()) - stream.tell() + MAX_EMPTY_ITEMS
    while count := _long(stream):
        if count < 0:
            _long(stream)
        if (room := room - abs(count)) < 0:
            raise ValueError("An array or a map has more items than the bytes can hold")
        yield from range(abs(count))


_SCALARS: dict[str, _Decode] = {
    "null": lambda _: None,
    "boolean": lambda stream: _exactly(stream, 1) != b"\0",
    "int": _long,
    "long": _long,
    "float": lambda stream: struct.unpack("<f", _exactly(stream, 4))[0],
    "double": lambda stream: struct.unpack("<d", _exactly(stream, 8))[0],
    "bytes": _bytes,
    "string": _text,
}
_PROMOTERS: dict[str, Callable[[Any], Any]] = {
    "float": float,
    "double": float,
    "bytes": str.encode,
    "string": bytes.decode,
}

"""JSON: msgspec is the reference, and Arrow's parser is the fast decoder.

The values give the types, and a schema only adds to them. Values whose types conflict form separate groups.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.decoder import DecodedRows, Decoder, bad_row, converted
from kraft.sdk.arrow.decoders.shapes import (
    MAX_DEPTH,
    MAX_FIELDS,
    NUMBERS_AS_TIMES,
    TEXTS_AS_TIMES,
    FieldBudget,
    fields_of,
    struct_of,
    with_items,
)
from kraft.sdk.arrow.json_objects import parse_objects
from kraft.sdk.arrow.untyped import leaves, may_be_rounded

Kind = Any
"""None for null, a Python type for a scalar, a list with one kind, or a dict of kinds."""

_ARROW: Final = {None: pa.null(), bool: pa.bool_(), int: pa.int64(), float: pa.float64(), str: pa.string()}
_DECLARED: Final = {"boolean": bool, "integer": int, "number": float, "string": str}
MAX_OBJECTS: Final = 50_000
_MAX_GROUPS: Final = 16
_SAMPLE: Final = 32
_EXACT: Final = 2**53


class _ConflictError(Exception):
    """Two values need different columns."""


class Declared(NamedTuple):
    """The kind of a schema's values. `meanings` has the same form, with a format in place of each scalar."""

    kind: Kind = None
    meanings: Any = None


class JsonDecoder(Decoder):
    """Decodes plain JSON, or the values of a JSON Schema."""

    def __init__(self, declared: Declared | None = None) -> None:
        self._declared = declared if declared and isinstance(declared.kind, dict) else Declared({})

    def decode(self, bodies: pa.Array, *, is_careful: bool = False) -> Iterator[DecodedRows]:
        """See `Decoder`. Each object may take a cell of every column, so MAX_OBJECTS go at a time."""
        objects = pc.sum(pc.count_substring(bodies, "{")).as_py() or 0
        if objects <= MAX_OBJECTS:
            yield from super().decode(bodies, is_careful=is_careful)
        elif len(bodies) == 1:
            yield bad_row(0, f"it has more than {MAX_OBJECTS:,} opening braces", "the value is too large")
        else:
            half = len(bodies) // 2
            yield from self.decode(bodies.slice(0, half), is_careful=is_careful)
            for part in self.decode(bodies.slice(half), is_careful=is_careful):
                yield part._replace(rows=pc.add(part.rows, half))

    def fast(self, bodies: pa.Array) -> pa.Array | None:
        """See `Decoder`. The parser never guesses: endless keys would make endless columns."""
        kind = self._declared.kind
        for body in bodies.slice(0, _SAMPLE).to_pylist():
            kind = _merged(kind, _normal(msgspec.json.decode(body), 0)[1])
        if not kind or _count(kind) > MAX_FIELDS:
            return None
        objects = parse_objects(bodies, _arrow_type(kind), others="error")
        has_nan = any(pa.types.is_floating(it.type) and pc.is_nan(it).true_count for it in leaves(objects))
        return None if has_nan or may_be_rounded(objects) else _refined(objects, self._declared.meanings)

    def reference(self, bodies: pa.Array, rows: Sequence[int]) -> Iterator[DecodedRows]:
        """See `Decoder`."""
        kinds: list[Kind] = [self._declared.kind]
        groups: list[list[tuple[int, object]]] = [[]]
        for row, body in zip(rows, bodies.to_pylist(), strict=True):
            try:
                value = msgspec.json.decode(body.removeprefix(b"\xef\xbb\xbf"))
                value, kind = _normal(value if isinstance(value, dict) else {"value": value}, 0)
            except (ValueError, RecursionError, msgspec.DecodeError) as error:
                yield bad_row(row, error, "the value is no JSON")
                continue
            number = _join_group(kinds, kind)
            if number is None:
                yield bad_row(row, "too many keys or types", "the value does not fit the columns")
                continue
            if number == len(groups):
                groups.append([])
            groups[number].append((row, value))
        for kind, group in zip(kinds, groups, strict=True):
            yield from converted(group, partial(self._array, _arrow_type(kind)))

    def _array(self, kind: pa.DataType, items: list[Any]) -> pa.Array:
        return _refined(pa.array(items, kind), self._declared.meanings)


def _join_group(kinds: list[Kind], kind: Kind) -> int | None:
    """The number of the first group that takes a value of this kind, or None beyond the limits."""
    for number, known in enumerate(kinds):
        try:
            merged = _merged(known, kind)
        except _ConflictError:
            continue
        if merged is known or _count(merged) <= MAX_FIELDS:
            kinds[number] = merged
            return number
    if len(kinds) == _MAX_GROUPS or _count(kind) > MAX_FIELDS:
        return None
    kinds.append(kind)
    return len(kinds) - 1


class _Wide:
    """The kind of an integer that a float would round."""


def _normal(value: Any, depth: int) -> tuple[Any, Kind]:
    """A value with its kind. Huge integers, mixed lists and deep parts become JSON text."""
    kind = type(value)
    if kind is int and not -_EXACT <= value <= _EXACT:
        return (value, _Wide) if -(2**63) <= value < 2**63 else (str(value), str)
    if kind is not dict and kind is not list:
        return value, None if value is None else kind
    if depth >= MAX_DEPTH:
        return msgspec.json.encode(value).decode(), str
    if kind is dict:
        parts = {name: _normal(part, depth + 1) for name, part in value.items()}
        return {name: it[0] for name, it in parts.items()}, {name: it[1] for name, it in parts.items()}
    items, common = [], None
    for part in value:
        item, item_kind = _normal(part, depth + 1)
        items.append(item)
        try:
            common = _merged(common, item_kind)
        except _ConflictError:
            return msgspec.json.encode(value).decode(), str
    return items, [common]


def _merged(known: Kind, new: Kind) -> Kind:
    """The kind of both. The result is `known` itself if `new` adds nothing."""
    if new is None or known is new:
        return known
    if known is None:
        return new
    if isinstance(known, dict) and isinstance(new, dict):
        changes = {}
        for name, part in new.items():
            merged = _merged(known.get(name), part)
            if name not in known or merged is not known[name]:
                changes[name] = merged
        return known | changes if changes else known
    if isinstance(known, list) and isinstance(new, list):
        item = _merged(known[0], new[0])
        return known if item is known[0] else [item]
    for wider in (float, _Wide):
        if (known, new) in ((int, wider), (wider, int)):
            return wider
    raise _ConflictError


def _count(kind: Kind) -> int:
    if isinstance(kind, dict):
        return sum(1 + _count(part) for part in kind.values())
    return 1 + _count(kind[0]) if isinstance(kind, list) else 0


def _arrow_type(kind: Kind) -> pa.DataType:
    if isinstance(kind, dict):
        return pa.struct([(name, _arrow_type(part)) for name, part in kind.items()])
    if isinstance(kind, list):
        return pa.list_(_arrow_type(kind[0]))
    return pa.int64() if kind is _Wide else _ARROW[kind]


def _refined(values: pa.Array, meanings: Any) -> pa.Array:
    """Convert the texts and numbers that a schema calls times."""
    if not meanings:
        return values
    if isinstance(meanings, dict) and pa.types.is_struct(values.type):
        parts = {name: _refined(part, meanings.get(name)) for name, part in fields_of(values).items()}
        return struct_of(parts, values)
    if isinstance(meanings, list) and pa.types.is_list(values.type):
        return with_items(values, lambda items: _refined(items, meanings[0]))
    if callable(meanings):
        return meanings(values)
    conversions = {pa.string(): TEXTS_AS_TIMES, pa.int64(): NUMBERS_AS_TIMES}.get(values.type, {})
    return conversions[meanings](values) if isinstance(meanings, str) and meanings in conversions else values


def declared_by(text: str, referenced: Mapping[str, str]) -> Declared:
    """The types that a JSON Schema names. Raises ValueError for a huge schema."""
    budget = FieldBudget()

    def walk(node: Any, document: Any, outer: tuple[int, ...]) -> Declared:
        if not isinstance(node, dict) or id(node) in outer or len(outer) >= MAX_DEPTH:
            return Declared()
        budget.spend()
        outer = (*outer, id(node))
        if isinstance(reference := node.get("$ref"), str):
            name, _, pointer = reference.partition("#")
            target = document = documents.get(name) if name else document
            for step in pointer.split("/")[1:]:
                target = target.get(step) if isinstance(target, dict) else None
            return walk(target, document, outer)
        options = node.get("oneOf") or node.get("anyOf") or node.get("allOf")
        if isinstance(options, list) and "properties" not in node:
            present = [it for it in options if not (isinstance(it, dict) and it.get("type") == "null")]
            return walk(present[0], document, outer) if len(present) == 1 else Declared()
        if isinstance(properties := node.get("properties"), dict):
            parts = {name: walk(part, document, outer) for name, part in properties.items()}
            return declared_object(parts)
        types = node.get("type")
        names = [str(it) for it in (types if isinstance(types, list) else [types]) if it != "null"]
        if names == ["array"]:
            item = walk(node.get("items"), document, outer)
            return Declared([item.kind], [item.meanings])
        title = str(node.get("title"))
        meaning = node.get("format") or (title if "." in title else None)  # Kafka Connect's name of a type
        return Declared(_DECLARED.get(names[0]), meaning) if len(names) == 1 else Declared()

    documents = {name: msgspec.json.decode(other) for name, other in referenced.items()}
    root = msgspec.json.decode(text.removeprefix("\ufeff"))
    return walk(root, root, ())


def declared_object(parts: Mapping[str, Declared]) -> Declared:
    """An object with these fields."""
    kinds = {name: part.kind for name, part in parts.items()}
    return Declared(kinds, {name: part.meanings for name, part in parts.items()})

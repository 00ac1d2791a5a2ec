"""JSON: msgspec is the reference, and Arrow's parser is the fast decoder.

The values give the types, and a schema only adds to them. Values whose types conflict form separate groups.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from kraft.sdk.arrow.decoders.decoder import DecodedRows, Decoder, bad_row, converted
from kraft.sdk.arrow.decoders.misfits import SURPLUS, leniently
from kraft.sdk.arrow.decoders.shapes import (
    MAX_DEPTH,
    MAX_FIELDS,
    FieldBudget,
    fields_of,
    struct_of,
    with_entries,
    with_items,
)
from kraft.sdk.arrow.decoders.times import NUMBERS_AS_TIMES, TEXTS_AS_TIMES
from kraft.sdk.arrow.json_objects import parse_objects
from kraft.sdk.arrow.untyped import leaves, may_be_rounded

Kind = Any
"""None for null, a Python type for a scalar, a list with one kind, a MapOf, or a dict of kinds."""

_ARROW: Final = {None: pa.null(), bool: pa.bool_(), int: pa.int64(), float: pa.float64(), str: pa.string()}
_DECLARED: Final = {"boolean": bool, "integer": int, "number": float, "string": str}
_NOT_FINITE: Final = ("NaN", "Infinity", "-Infinity")
MAX_OBJECTS: Final = 12_500
_MAX_GROUP_FIELDS: Final = 2 * MAX_FIELDS
"""Each object may take a cell of every field, so these two limits together bound the memory of a group."""
_MAX_OPEN_GROUPS: Final = 32
_SAMPLE: Final = 32
_EXACT: Final = 2**53


class _ConflictError(Exception):
    """Two values need different columns."""


class MapOf(NamedTuple):
    """The kind of an object whose keys are data. Its meanings are a list with those of the values."""

    item: Kind


class Declared(NamedTuple):
    """The kind of a schema's values. `meanings` has the same form, with a format in place of each scalar."""

    kind: Kind = None
    meanings: Any = None


class JsonDecoder(Decoder):
    """Decodes plain JSON, or the values of a JSON Schema."""

    def __init__(self, declared: Declared | None = None) -> None:
        self._declared = declared if declared and isinstance(declared.kind, dict) else Declared({})

    def decode(self, bodies: pa.Array, *, is_careful: bool = False) -> Iterator[DecodedRows]:
        """See `Decoder`. MAX_OBJECTS go at a time."""
        objects = pc.sum(pc.count_substring(bodies, "{")).as_py() or 0
        if objects <= MAX_OBJECTS or len(bodies) == 1:
            yield from super().decode(bodies, is_careful=is_careful)
        else:
            half = len(bodies) // 2
            yield from self.decode(bodies.slice(0, half), is_careful=is_careful)
            for part in self.decode(bodies.slice(half), is_careful=is_careful):
                yield part._replace(rows=pc.add(part.rows, half))

    def fast(self, bodies: pa.Array) -> pa.Array | None:
        """See `Decoder`. The parser never guesses: endless keys would make endless columns."""
        kind = self._declared.kind
        for body in bodies.slice(0, _SAMPLE).to_pylist():
            kind = _merged(kind, _normal(msgspec.json.decode(body), self._declared.kind, 0)[1])
        if not kind or _count(kind) > _most_fields(bodies[0].as_py()):
            return None
        objects = parse_objects(bodies, _arrow_type(kind), others="error")
        has_nan = any(
            pa.types.is_floating(leaf.type) and pc.is_nan(leaf).true_count for leaf in leaves(objects)
        )
        return None if has_nan or may_be_rounded(objects) else _refined(objects, self._declared.meanings)

    def reference(self, bodies: pa.Array, rows: Sequence[int]) -> Iterator[DecodedRows]:
        """See `Decoder`."""
        groups = [_Group(self._declared.kind)]
        for row, body in zip(rows, bodies.to_pylist(), strict=True):
            try:
                value, kind = self._read(body)
            except (ValueError, RecursionError) as error:
                yield bad_row(row, error, "the value is not JSON")
                continue
            group = next((group for group in groups if group.grow_to(kind)), None)
            if group is None:
                if len(groups) == _MAX_OPEN_GROUPS:
                    yield from self._converted(groups.pop(0))
                groups.append(group := _Group(kind))
            group.items.append((row, value))
        for group in groups:
            yield from self._converted(group)

    def _read(self, body: bytes) -> tuple[Any, Kind]:
        """An object with its kind. If it has too many fields, its largest parts move to SURPLUS."""
        parsed = _parsed(body.removeprefix(b"\xef\xbb\xbf"))
        document = parsed if isinstance(parsed, dict) else {"value": parsed}
        value, kind = _normal(document, self._declared.kind, 0)
        room = _most_fields(body)
        if len(body) <= room or _count(kind) <= room:
            return value, kind
        surplus = {}
        for name in sorted(kind, key=lambda name: _count(kind[name])):
            room -= 1 + _count(kind[name])
            if room <= 0:
                surplus[name] = document[name]
                del value[name], kind[name]
        return value | {SURPLUS: json_text(surplus)}, kind | {SURPLUS: str}

    def _converted(self, group: _Group) -> Iterator[DecodedRows]:
        kind = _arrow_type(group.kind)
        return converted(group.items, lambda items: _refined(pa.array(items, kind), self._declared.meanings))


class _Group:
    """Numbered values whose types do not conflict."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.items: list[tuple[int, object]] = []

    def grow_to(self, kind: Kind) -> bool:
        """Make room for a value of this kind, and return whether that was possible."""
        try:
            merged = _merged(self.kind, kind)
        except _ConflictError:
            return False
        if merged is not self.kind and _count(merged) > _MAX_GROUP_FIELDS:
            return False
        self.kind = merged
        return True


def _most_fields(body: bytes) -> int:
    """The limit of fields, which is lower for a single value with more than MAX_OBJECTS objects."""
    return _MAX_GROUP_FIELDS * MAX_OBJECTS // max(MAX_OBJECTS, body.count(b"{"))


def json_text(value: object) -> str:
    """Compact JSON. Unlike msgspec, this keeps NaN and Infinity, which DuckDB reads."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _parsed(body: bytes) -> Any:
    """Also accepts Python's NaN and Infinity. Half of a surrogate pair becomes U+FFFD, as in a browser."""
    try:
        return msgspec.json.decode(body)
    except msgspec.DecodeError:
        text = json_text(json.loads(body.decode()))
        return json.loads(text.encode("utf-16", "surrogatepass").decode("utf-16", "replace"))


class _Wide:
    """The kind of an integer that a float would round."""


def _normal(value: Any, declared: Kind, depth: int) -> tuple[Any, Kind]:
    """A value with its kind. Huge integers, mixed lists and deep parts become JSON text."""
    kind = type(value)
    if kind is int and not -_EXACT <= value <= _EXACT:
        return (value, _Wide) if -(2**63) <= value < 2**63 else (str(value), str)
    if declared is float and value in _NOT_FINITE:
        return float(value), float
    if kind is not dict and kind is not list:
        return value, None if value is None else kind
    if depth >= MAX_DEPTH:
        return json_text(value), str
    try:
        return _normal_collection(value, declared, depth + 1)
    except _ConflictError:
        return json_text(value), str


def _normal_collection(value: Any, declared: Kind, depth: int) -> tuple[Any, Kind]:
    if isinstance(value, list):
        items, common = _normal_items(value, declared[0] if isinstance(declared, list) else None, depth)
        return items, [common]
    if isinstance(declared, MapOf):
        items = list(value.values())
        if declared.item is str:
            items = [item if isinstance(item, str | None) else json_text(item) for item in items]
        items, common = _normal_items(items, declared.item, depth)
        return list(zip(value, items, strict=True)), MapOf(common)
    fields = declared if isinstance(declared, dict) else {}
    parts = {}
    kinds = {}
    for name, part in value.items():
        parts[name], kinds[name] = _normal(part, fields.get(name), depth)
    return parts, kinds


def _normal_items(values: list[Any], declared: Kind, depth: int) -> tuple[list[Any], Kind]:
    items = []
    common = None
    for value in values:
        item, kind = _normal(value, declared, depth)
        items.append(item)
        common = _merged(common, kind)
    return items, common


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
    if isinstance(known, MapOf) and isinstance(new, MapOf):
        item = _merged(known.item, new.item)
        return known if item is known.item else MapOf(item)
    for wider in (float, _Wide):
        if (known, new) in ((int, wider), (wider, int)):
            return wider
    raise _ConflictError


def _count(kind: Kind) -> int:
    if isinstance(kind, dict):
        return sum(1 + _count(part) for part in kind.values())
    return 1 + _count(kind[0]) if isinstance(kind, (list, MapOf)) else 0


def _arrow_type(kind: Kind) -> pa.DataType:
    if isinstance(kind, dict):
        return pa.struct([(name, _arrow_type(part)) for name, part in kind.items()])
    if isinstance(kind, list):
        return pa.list_(_arrow_type(kind[0]))
    if isinstance(kind, MapOf):
        return pa.map_(pa.string(), _arrow_type(kind.item))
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
    if isinstance(meanings, list) and pa.types.is_map(values.type):
        return with_entries(values, lambda keys: keys, lambda items: _refined(items, meanings[0]))
    if callable(meanings):
        return leniently(meanings, values)
    conversions = {pa.string(): TEXTS_AS_TIMES, pa.int64(): NUMBERS_AS_TIMES}.get(values.type, {})
    is_time = isinstance(meanings, str) and meanings in conversions
    return leniently(conversions[meanings], values) if is_time else values


def declared_by(text: str, referenced: Mapping[str, str]) -> Declared:
    """The types that a JSON Schema names, for as many fields as a table can have."""
    budget = FieldBudget()

    def walk(node: Any, document: Any, outer: tuple[int, ...]) -> Declared:
        if not isinstance(node, dict) or id(node) in outer or len(outer) >= MAX_DEPTH:
            return Declared()
        outer = (*outer, id(node))
        if isinstance(reference := node.get("$ref"), str):
            name, _, pointer = reference.partition("#")
            target = documents.get(name) if name else document
            document = target
            for step in pointer.split("/")[1:]:
                target = target.get(step) if isinstance(target, dict) else None
            return walk(target, document, outer)
        options = node.get("oneOf") or node.get("anyOf") or node.get("allOf")
        if isinstance(options, list) and "properties" not in node:
            present = [
                option
                for option in options
                if not (isinstance(option, dict) and option.get("type") == "null")
            ]
            return walk(present[0], document, outer) if len(present) == 1 else Declared()
        budget.spend()
        if isinstance(properties := node.get("properties"), dict) and properties:
            return declared_object(
                {
                    name: walk(part, document, outer)
                    for name, part in properties.items()
                    if not budget.is_spent
                }
            )
        if entries := _map_entries(node):
            item = walk(entries[0], document, outer) if len(entries) == 1 else Declared()
            return Declared(MapOf(item.kind or str), [item.meanings])
        types = node.get("type")
        names = [
            str(type_name)
            for type_name in (types if isinstance(types, list) else [types])
            if type_name != "null"
        ]
        if names == ["array"]:
            item = walk(node.get("items"), document, outer)
            return Declared([item.kind], [item.meanings])
        title = str(node.get("title"))
        meaning = node.get("format") or (title if "." in title else None)  # Kafka Connect's name of a type
        return Declared(_DECLARED.get(names[0]), meaning) if len(names) == 1 else Declared()

    documents = {name: msgspec.json.decode(other) for name, other in referenced.items()}
    root = msgspec.json.decode(text.removeprefix("\ufeff"))
    return walk(root, root, ())


def _map_entries(node: Mapping[str, Any]) -> list[Any]:
    """The schemas of the values whose keys an object's schema leaves open."""
    patterns = node.get("patternProperties")
    entries = list(patterns.values()) if isinstance(patterns, dict) else []
    return [entry for entry in (*entries, node.get("additionalProperties", False)) if entry is not False]


def declared_object(parts: Mapping[str, Declared]) -> Declared:
    """An object with these fields."""
    kinds = {name: part.kind for name, part in parts.items()}
    return Declared(kinds, {name: part.meanings for name, part in parts.items()})

"""Encodes and decodes long commands and replies in steps, as a tree whose leaves are short pieces of CBOR.

- A short value is one piece: bytes.
- A long struct or NamedTuple is a map from field names to trees.
- A long tuple is a list. Each entry is a piece with several short items, or the tree of one long item.

The transport copies the pieces without decoding them.
"""

from collections.abc import Mapping
from functools import cache
from types import NoneType
from typing import Any, Final, cast, get_args, get_origin, get_type_hints

import cbor2
import msgspec
from msgspec.structs import astuple

from kafkawire.steps import Steps
from metadata.serde import MalformedError, from_wire, load_cbor, to_wire

type PieceTree = bytes | list[PieceTree] | dict[str, PieceTree]

VALUES_PER_PIECE: Final = 1000
"""Fields and items, at any depth, that fill a piece. Coding them takes about a millisecond."""
_CONTAINERS: Final = (tuple, msgspec.Struct)


def is_long(value: object, limit: int = VALUES_PER_PIECE) -> bool:
    """Whether a value has more fields and items than `limit`. By default it then needs several pieces."""
    return _count_values(value, limit) > limit


def to_pieces(value: msgspec.Struct) -> Steps[dict[str, PieceTree]]:
    """Encode a struct as a map of its fields, one piece in each step."""
    return _cut_fields(type(value), value)


def from_pieces[T](cls: type[T], tree: object) -> Steps[T]:
    """Decode a struct, one piece in each step. Ignores unknown fields. Raises MalformedError."""
    return cast(T, (yield from _join(cls, tree)))


def _count_values(value: object, limit: int = VALUES_PER_PIECE) -> int:
    """Count a value with its fields and items. Counting stops beyond `limit`."""
    if not isinstance(value, _CONTAINERS):
        return 1
    count = 1
    for part in value if isinstance(value, tuple) else astuple(value):
        count += _count_values(part, limit) if isinstance(part, _CONTAINERS) else 1
        if count > limit:
            break
    return count


def _cut(declared: Any, value: Any) -> Steps[PieceTree]:
    yield
    if not is_long(value):
        return cbor2.dumps(to_wire(value, declared))
    if type(value) is tuple:
        return (yield from _cut_items(_without_none(declared), value))
    return (yield from _cut_fields(_without_none(declared), value))


def _cut_fields(cls: type, value: object) -> Steps[dict[str, PieceTree]]:
    fields = {}
    for name, field_type in _field_types(cls).items():
        fields[name] = yield from _cut(field_type, getattr(value, name))
    return fields


def _cut_items(declared: Any, items: tuple[object, ...]) -> Steps[PieceTree]:
    entries: list[PieceTree] = []
    short: list[object] = []
    filled = 0
    for item in items:
        count = _count_values(item)
        if short and filled + count > VALUES_PER_PIECE:
            entries.append(cbor2.dumps(to_wire(short, declared)))
            short = []
            filled = 0
            yield
        if count > VALUES_PER_PIECE:
            entries.append((yield from _cut(get_args(declared)[0], item)))
        else:
            short.append(item)
            filled += count
    return [*entries, cbor2.dumps(to_wire(short, declared))]


def _join(declared: Any, tree: object) -> Steps[Any]:
    yield
    if isinstance(tree, bytes):
        return from_wire(declared, load_cbor(tree))
    declared = _without_none(declared)
    if isinstance(tree, list) and get_origin(declared) is tuple:
        items = []
        for entry in tree:
            if isinstance(entry, bytes):
                items += yield from _join(declared, entry)
            else:
                items.append((yield from _join(get_args(declared)[0], entry)))
        return tuple(items)
    if isinstance(tree, dict) and isinstance(declared, type) and issubclass(declared, _CONTAINERS):
        return (yield from _join_fields(declared, tree))
    raise MalformedError(f"expected pieces of {declared}, got {type(tree).__name__}")


def _join_fields(cls: type, tree: Mapping[object, object]) -> Steps[object]:
    fields = {}
    for name, field_type in _field_types(cls).items():
        if name in tree:
            fields[name] = yield from _join(field_type, tree[name])
    try:
        return cls(**fields)
    except TypeError as error:
        raise MalformedError(f"{cls.__name__}: {error}") from error


def _without_none(declared: Any) -> Any:
    options = get_args(declared)
    return next(option for option in options if option is not NoneType) if NoneType in options else declared


@cache
def _field_types(cls: type) -> Mapping[str, Any]:
    return get_type_hints(cls)

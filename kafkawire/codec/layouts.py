"""Resolves a message's declaration into its wire layout in one version."""

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from functools import cache
from itertools import groupby
from types import NoneType
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints
from uuid import UUID

import msgspec

from kafkawire.codec.declarations import LAST_VERSION, Fixed, Message, NullableSince, Since, Tag, Until


class Scalar(msgspec.Struct, frozen=True):
    """A value that the functions `read_<kind>` and `encode_<kind>` in `values` handle."""

    kind: str
    nullable: bool


class Array(msgspec.Struct, frozen=True):
    """A count, followed by the items."""

    item: WireType
    nullable: bool


class Nested(msgspec.Struct, frozen=True):
    """A struct. A nullable struct is preceded by one byte, which is negative for null."""

    layout: Layout
    nullable: bool


WireType = Fixed | Scalar | Array | Nested


class Layout(msgspec.Struct, frozen=True, eq=False):
    """The fields of a struct in one version: `fields` in wire order, `tagged` by ascending tag."""

    struct: type[Message]
    flexible: bool
    fields: dict[str, WireType]
    tagged: dict[int, tuple[str, WireType]]

    def runs(self) -> Iterator[tuple[list[str], WireType]]:
        """The untagged fields. Adjacent fields of fixed size are merged, so that one call packs them."""
        for is_fixed, group in groupby(self.fields.items(), lambda field: isinstance(field[1], Fixed)):
            if is_fixed:
                codes = {name: kind.code for name, kind in group if isinstance(kind, Fixed)}
                yield list(codes), Fixed("".join(codes.values()))
            else:
                yield from (([name], kind) for name, kind in group)

    @property
    def has_loops(self) -> bool:
        """Whether the struct contains an array that is coded item by item."""
        return any(
            (isinstance(kind, Array) and not isinstance(kind.item, Fixed))
            or (isinstance(kind, Nested) and kind.layout.has_loops)
            for kind in self.fields.values()
        )


_FIXED: Final = {bool: Fixed("?"), float: Fixed("d")}
_SCALARS: Final = {str: "string", bytes: "bytes", UUID: "uuid", AbstractSet[int]: "operations"}


@cache
def layout_of(struct: type[Message], version: int, flexible: bool) -> Layout:
    """The layout of a struct. A flexible version has compact lengths and tagged fields (KIP-482)."""
    hints = get_type_hints(struct, include_extras=True)
    fields = {}
    tagged = {}
    for name in struct.__struct_fields__:
        marks = _marks(hints[name])
        if marks[Since].version <= version <= marks[Until].version:
            kind = _wire_type(hints[name], version, flexible)
            if Tag in marks:
                tagged[marks[Tag].number] = (name, kind)
            else:
                fields[name] = kind
    return Layout(struct, flexible, fields, dict(sorted(tagged.items())))


def _marks(hint: object) -> dict[type, Any]:
    marks = (Since(0), Until(LAST_VERSION), NullableSince(0), *getattr(hint, "__metadata__", ()))
    return {type(mark): mark for mark in marks}


def _wire_type(hint: Any, version: int, flexible: bool) -> WireType:
    marks = _marks(hint)
    if get_origin(hint) is Annotated:
        hint = get_args(hint)[0]
    nullable = False
    if NoneType in get_args(hint):
        (hint,) = set(get_args(hint)) - {NoneType}
        nullable = version >= marks[NullableSince].version
    fixed: Fixed | None = marks.get(Fixed, _FIXED.get(hint))
    if fixed is not None:
        return fixed
    if hint in _SCALARS:
        return Scalar(_SCALARS[hint], nullable)
    if get_origin(hint) is list:
        return Array(_wire_type(get_args(hint)[0], version, flexible), nullable)
    # A tagged struct is omitted when it is None, and needs no null byte.
    return Nested(layout_of(hint, version, flexible), nullable and Tag not in marks)

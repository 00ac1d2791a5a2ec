"""Recovers two things from a text that descriptors lack: type names as written, and the order of options."""

import re
from collections.abc import Iterable
from typing import Final

from google.protobuf.descriptor_pb2 import SourceCodeInfo

Place = tuple[int, ...]
"""The path to a part of a file's descriptor: field numbers of descriptor.proto, and indexes in lists."""

_TYPE: Final = re.compile(rb"([\w.]++)|map\s*+<\s*+\w++\s*+,\s*+([\w.]++)\s*+>")
_TAB_COLUMNS: Final = 8
"""protoc's columns count bytes, with this distance between tab stops."""


class Spelling:
    """The spelling of one text. Without a text, names are qualified and options have no order."""

    def __init__(self, text: bytes = b"", locations: Iterable[SourceCodeInfo.Location] = ()) -> None:
        self._lines = text.replace(b"\r", b" ").expandtabs(_TAB_COLUMNS).split(b"\n")
        self._spans: dict[Place, tuple[int, ...]] = {}
        for location in locations:
            place = tuple(location.path)
            span = tuple(location.span)
            # `(meta).doc = "…"` has a location only for `doc`. The option itself begins there too.
            while place and place not in self._spans:
                self._spans[place] = span
                place = place[:-1]

    def type_at(self, place: Place, qualified: str) -> str:
        """A type's name as written; for a map, the type of its values."""
        match self._spans.get(place):
            case (line, start, end) if found := _TYPE.fullmatch(self._lines[line], start, end):
                return (found[1] or found[2]).decode()
        return qualified

    def position(self, place: Place) -> tuple[int, ...]:
        """The line and column of a part, for sorting."""
        return self._spans.get(place, ())[:2]

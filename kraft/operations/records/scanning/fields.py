"""Conditions on a field of a JSON document, such as `items[].price>=10`."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from typing import Any, Final

import msgspec

from kraft.operations.errors import invalid
from kraft.operations.records.decoding.values import MALFORMED, to_json

_PATH_ELEMENT: Final = r'\.?(?:"([^"]*)"|([^\s."\[\]=!<>~]++)|\[(-?[0-9]{1,9}|\*?)\])'
_CONDITION: Final = re.compile(
    rf"(?:\$(?=[.\[]))?(?P<path>(?:{_PATH_ELEMENT})+)\s*(?:(?P<sign>[=!<>]=|[=<>~])\s*(?P<operand>.*))?",
    re.DOTALL,
)
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}

parse_document: Final = msgspec.json.Decoder(float_hook=float).decode
"""Parses JSON. A number beyond the range of floats becomes infinite instead of failing the document."""


class FieldCondition:
    """A path, optionally with a comparison. `[]` in the path stands for any element of an array.

    A bare operand matches by value and as text: `id=42` finds 42, 42.0 and "42". `id="42"` finds only text.
    A document without the field never matches.
    """

    def __init__(self, text: str) -> None:
        found = _CONDITION.fullmatch(text.strip())
        if found is None:
            advice = "Write it like status=paid, 'total>=10' or 'items[].name~tea'."
            raise invalid(f"{text!r} is not a condition on a field", advice)
        self._path = [_step(*each.groups()) for each in re.finditer(_PATH_ELEMENT, found["path"])]
        self._sign = "=" if found["sign"] == "==" else found["sign"]
        written = found["operand"] or ""
        self._operand = _scalar(written)
        self._text = self._operand if isinstance(self._operand, str) else written

    @property
    def needle(self) -> bytes:
        """Bytes that every matching document holds, unless the document has a backslash."""
        if self._sign == "=" and isinstance(self._operand, str):
            return self._text.encode()
        return max((step for step in self._path if isinstance(step, str)), key=len, default="").encode()

    def holds(self, document: object) -> bool:
        """Whether a value at the path passes the comparison."""
        return any(map(self._passes, self.values(document)))

    def values(self, document: object) -> list[object]:
        """The values at the path."""
        nodes = [document]
        for step in self._path:
            if isinstance(step, str):
                nodes = [node[step] for node in nodes if isinstance(node, dict) and step in node]
            else:
                nodes = [element for node in nodes if isinstance(node, list) for element in node[step]]
        return nodes

    def _passes(self, value: object) -> bool:
        match self._sign:
            case None:
                return True
            case "=" | "!=":
                return self._equals(value) == (self._sign == "=")
            case "~":
                return self._text in (value if isinstance(value, str) else to_json(value))
        if _is_number(self._operand):
            number = _scalar(value) if isinstance(value, str) else value  # Protobuf's JSON quotes an int64
            return _is_number(number) and _ORDERS[self._sign](number, self._operand)
        return isinstance(value, str) and _ORDERS[self._sign](value, self._text)

    def _equals(self, value: object) -> bool:
        if isinstance(value, str):
            return value == self._text
        return value == self._operand and isinstance(value, bool) == isinstance(self._operand, bool)


def _step(quoted: str | None, name: str | None, index: str | None) -> str | slice:
    if index is None:
        return name or quoted or ""
    return slice(None) if index in ("", "*") else slice(int(index), int(index) + 1 or None)


def _scalar(text: str) -> object:
    try:
        return parse_document(text)
    except MALFORMED:
        return text


def _is_number(value: object) -> bool:
    return type(value) in (int, float)

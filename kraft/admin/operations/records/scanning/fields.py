"""Conditions on the fields of a JSON document, such as `items[].price>=10 && status=paid`."""

import operator
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from decimal import Decimal, InvalidOperation
from typing import Any, Final, NamedTuple

import msgspec

from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.records.decoding.values import MALFORMED

_PATH_ELEMENT: Final = r'\.?(?:"([^"]*)"|([^\s."\[\]=!<>~]++)|\[(-?[0-9]{1,9}|\*?)\])'
_CONDITION: Final = re.compile(
    rf"(?:\$(?=[.\[]))?(?P<path>(?:{_PATH_ELEMENT})+)\s*(?:(?P<sign>[=!<>]=|[=<>~])\s*(?P<operand>.*))?",
    re.DOTALL,
)
_JOINER: Final = re.compile(
    r'"(?:[^"\\]|\\.)*+"|(&&|\|\||(?<=\s)(?:and|or)(?=\s+(?:"[^"]*"|[^\s"=!<>~])++\s*(?:[=<>~]|!=)))',
    re.IGNORECASE,
)
"""Skips quoted text. The words join only before a comparison, so that `title=Tom and Jerry` is one text."""
_SYNTAX: Final = re.compile(r"""^['"]|[=<>~&|*]|\s(and|or)(\s|$)""", re.IGNORECASE)
"""Parts of an unquoted operand that other query languages interpret."""
_PLAIN_NAME: Final = re.compile(r'[^\s."\[\]=!<>~]+')
_DEEPEST_PATH: Final = 10
_QUOTING: Final = "Join conditions with && or ||, and put a text in double quotes."
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_FORMATTED_NUMBER: Final = re.compile(r"(?=.*[,%$€£¥])[-+( $€£¥]{0,4}[0-9][0-9,.]{0,40}[)% $€£¥]{0,4}")
_TIME: Final = re.compile(
    r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(?P<fraction>\.\d+)?)?(Z|[-+]\d\d(:?\d\d)?)?)?", re.ASCII
)
_ORDERS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}

parse_document: Final = msgspec.json.Decoder(float_hook=float).decode
"""Parses JSON. A number beyond the range of floats becomes infinite instead of failing the document."""


def _exact_number(text: str) -> Decimal:
    try:
        return Decimal(text)
    except InvalidOperation:  # the exponent has 19 digits or more
        return Decimal(float(text))


parse_exactly: Final = msgspec.json.Decoder(float_hook=_exact_number).decode
"""Parses JSON for conditions, with all digits of each number."""
_encode_exactly: Final = msgspec.json.Encoder(decimal_format="number").encode


class FieldExpression:
    """Conditions that are joined either by `&&` and `and`, or by `||` and `or`. Raises OperationError.

    A joiner may also be a part of a text, as in `command=make && make install`. So the expression is one
    condition if a part is no condition, and a document that has the very text always passes.
    """

    def __init__(self, text: str) -> None:
        joiners = [match for match in _JOINER.finditer(text) if match[1]]
        is_choice = {joiner[1].lower() in ("||", "or") for joiner in joiners}
        if len(is_choice) > 1:
            raise invalid(f"{text!r} mixes `and` with `or`", "Give each choice its own --field.")
        starts = [0, *(joiner.end() for joiner in joiners)]
        stops = [*(joiner.start() for joiner in joiners), len(text)]
        parts = [text[a:b].strip() for a, b in zip(starts, stops, strict=True)]
        if not all(map(_CONDITION.fullmatch, parts)):
            parts = [text]
        if len(parts) > 1 and any(
            part.startswith("(") and part.count("(") > part.count(")") for part in parts
        ):
            raise invalid(f"{text!r} has conditions in parentheses", "Give each choice its own --field.")
        self.conditions = [FieldCondition(part) for part in parts]
        is_also_text = len(parts) > 1 and self.conditions[0].sign in ("=", "~")
        self._as_text = FieldCondition(text) if is_also_text else None
        self._combine = any if True in is_choice else all

    @property
    def needle(self) -> bytes:
        """As `FieldCondition.needle`."""
        return (
            max((condition.needle for condition in self.conditions), key=len) if self._combine is all else b""
        )

    def holds(self, document: object) -> bool:
        """Whether a document of `parse_exactly` passes."""
        if self._combine(condition.holds(document) for condition in self.conditions):
            return True
        return self._as_text is not None and self._as_text.holds(document)


class FieldCondition:
    """A path, optionally with a comparison. `[]` in the path stands for any element of an array.

    A bare number compares with numbers, and with texts that spell a number: `id=42` finds 42, 42.0 and
    "42.00". `id="42"` finds only that text. A document without the field never matches.

    Two times in ISO 8601 compare as instants, except that a quoted time equals only its own text.

    A bare operand that looks like syntax is a text, and gives a `doubt`.
    """

    def __init__(self, text: str) -> None:
        text = text.strip()
        found = _CONDITION.fullmatch(text)
        if found is None:
            advice = "Write it like status=paid, 'total>=10' or 'items[].name~tea'."
            raise invalid(f"{text!r} is not a condition on a field", advice)
        self.name = found["path"]
        self._path = [_step(*element.groups()) for element in re.finditer(_PATH_ELEMENT, found["path"])]
        self.sign = "=" if found["sign"] == "==" else found["sign"]
        written = found["operand"] or ""
        self._operand = _scalar(written)
        self._text = self._operand if isinstance(self._operand, str) else written
        is_exact_text = self._text != written and self.sign not in _ORDERS
        self._instant = None if is_exact_text else _as_instant(self._text)
        self.doubt: str | None = None
        if self._operand == written and (_SYNTAX.search(written) or (not written and self.sign in _ORDERS)):
            self.doubt = f"{text!r} compares {self.name} with the literal text {written!r}. {_QUOTING}"

    @property
    def needle(self) -> bytes:
        """Bytes that every matching document holds, unless the document has a backslash."""
        if self.sign == "=" and isinstance(self._operand, str) and self._instant is None:
            return self._text.encode()
        return max((step for step in self._path if isinstance(step, str)), key=len, default="").encode()

    @property
    def subject(self) -> str:
        """The words for what `applies` looks for."""
        kind = "a text in the field" if self._needs_text else "the field"
        hint = f", to compare with {self._text!r}" if self._needs_text else ""
        return f"{kind} {self.name}{hint}"

    @property
    def _needs_text(self) -> bool:
        return self.sign not in (None, "~") and isinstance(self._operand, str)

    def applies(self, document: object) -> bool:
        """Whether the path leads to a value that the operand can be compared with."""
        return any(isinstance(value, str) or not self._needs_text for value in self.values(document))

    def holds(self, document: object) -> bool:
        """Whether a value at the path passes. Raises OperationError if a formatted number is ordered."""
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
        match self.sign:
            case None:
                return True
            case "=" | "!=":
                return self._equals(value) == (self.sign == "=")
            case "~":
                return self._text in (value if isinstance(value, str) else _encode_exactly(value).decode())
        if _is_number(self._operand):
            number = _as_number(value)
            if number is None and isinstance(value, str) and _FORMATTED_NUMBER.fullmatch(value):
                reason = f"{self.name} has the formatted number {value!r}, which cannot be compared"
                raise OperationError(FailureKind.REFUSED, reason, "Convert the field in `kraft sql`.")
            return number is not None and _ORDERS[self.sign](number, self._operand)
        if self._instant and (instant := _as_instant(value)):
            return _ORDERS[self.sign](instant, self._instant)
        return isinstance(value, str) and _ORDERS[self.sign](value, self._text)

    def _equals(self, value: object) -> bool:
        if _is_number(self._operand):
            return _as_number(value) == self._operand
        if self._instant:
            return _as_instant(value) == self._instant
        if isinstance(value, str):
            return value == self._text
        return value == self._operand and isinstance(value, bool) == isinstance(self._operand, bool)


def field_paths(document: object, prefix: str = "", depth: int = _DEEPEST_PATH) -> Iterator[str]:
    """The paths of a document's fields, as conditions spell them. An array counts by its first element."""
    if depth and isinstance(document, dict):
        for name, value in document.items():
            spelled = name if _PLAIN_NAME.fullmatch(name) else f'"{name}"'
            path = f"{prefix}.{spelled}" if prefix else spelled
            yield path
            yield from field_paths(value, path, depth - 1)
    elif depth and isinstance(document, list) and document:
        yield from field_paths(document[0], f"{prefix}[]", depth - 1)


def _step(quoted: str | None, name: str | None, index: str | None) -> str | slice:
    if index is None:
        return name or quoted or ""
    return slice(None) if index in ("", "*") else slice(int(index), int(index) + 1 or None)


def _scalar(text: str) -> object:
    try:
        return parse_exactly(text)
    except MALFORMED:
        return text


def _is_number(value: object) -> bool:
    return type(value) in (int, Decimal)


def _as_number(value: object) -> object:
    """The one reading of a value as a number, or None. JSON has decimals and Protobuf's int64 as text."""
    if isinstance(value, str):
        return _exact_number(value) if _NUMBER.fullmatch(value) else None
    return value if _is_number(value) else None


class _Instant(NamedTuple):
    """A time with all digits of its second."""

    second: datetime
    fraction: Decimal


def _as_instant(value: object) -> _Instant | None:
    """The one reading of a value as a time, or None. A time without a zone is in UTC, as in SQL."""
    if not isinstance(value, str) or (found := _TIME.fullmatch(value)) is None:
        return None
    try:
        time = datetime.fromisoformat(value)
    except ValueError:  # such as February 30
        return None
    return _Instant(time.replace(microsecond=0, tzinfo=time.tzinfo or UTC), Decimal(found["fraction"] or 0))

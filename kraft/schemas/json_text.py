"""Reads JSON within limits, and prints JSON as Java's Jackson does. A GUID depends on each character."""

import json
import re
from collections.abc import Callable
from decimal import Decimal
from json.encoder import encode_basestring
from typing import Any, NoReturn

from kraft.schemas.limits import MAX_NESTING, Budget
from kraft.schemas.schema import InvalidSchemaError

TOO_DEEP = f"the schema is nested more than {MAX_NESTING} levels deep"
_MAX_DIGITS = 400
"""The most digits of a number, and its largest exponent. Each double fits."""
_LONGEST_QUOTE = 120
_ESCAPE = re.compile(r"\\\\|\\u(....)")


def read_json(text: str, fraction: Callable[[Decimal], object], budget: Budget) -> Any:
    """Parse a text; raises InvalidSchemaError. `fraction` converts numbers with a point or an exponent."""
    try:
        document = json.loads(
            text,
            parse_float=lambda digits: fraction(bounded_number(digits)),
            parse_int=lambda digits: int(bounded_number(digits)),
            parse_constant=_refuse_constant,
        )
    except RecursionError:
        raise InvalidSchemaError(TOO_DEEP) from None
    except ArithmeticError:
        raise InvalidSchemaError("the schema has a number that is out of range") from None
    except ValueError as error:
        raise InvalidSchemaError(f"the schema is not JSON: {error}") from None
    check_nesting(document, budget)
    return document


def bounded_number(digits: str) -> Decimal:
    """The exact number; raises ArithmeticError if calculating with the number could take long."""
    number = Decimal(digits)
    if len(number.as_tuple().digits) > _MAX_DIGITS or abs(number.adjusted()) > _MAX_DIGITS:
        raise OverflowError
    return number


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} needs quotes")


def check_nesting(document: object, budget: Budget) -> None:
    """Raise InvalidSchemaError if a document is too deep for recursive functions."""
    level = [document]
    for _ in range(MAX_NESTING + 1):
        budget.spend(len(level))
        inner = [
            member.values() if type(member) is dict else member
            for member in level
            if isinstance(member, dict | list)
        ]
        if not inner:
            return
        level = [value for container in inner for value in container]
    raise InvalidSchemaError(TOO_DEEP)


def print_json(value: object) -> str:
    """The text of a value, without white space."""
    match value:
        case str():
            text = encode_basestring(value)
            return _ESCAPE.sub(_in_upper_case, text) if "\\u" in text else text
        case dict():
            return (
                "{"
                + ",".join([f"{print_json(key)}:{print_json(member)}" for key, member in value.items()])
                + "}"
            )
        case list():
            return "[" + ",".join(map(print_json, value)) + "]"
        case None:
            return "null"
        case float():
            return _java_double(Decimal(repr(value)))
        case Decimal():
            return str(value or value.copy_abs())  # Java's BigDecimal has no negative zero
    return str(value).lower()


def _in_upper_case(escape: re.Match[str]) -> str:
    return f"\\u{escape[1].upper()}" if escape[1] else escape[0]


def _java_double(number: Decimal) -> str:
    if not number.is_finite():
        return f'"{number}"'
    if not number or -3 <= number.adjusted() < 7:
        return str(number)
    sign, digits, _ = number.normalize().as_tuple()
    return f"{'-' if sign else ''}{digits[0]}.{''.join(map(str, digits[1:])) or 0}E{number.adjusted()}"


def with_sorted_keys(value: Any) -> Any:
    """A copy of a value, in which each object has its keys in order."""
    if isinstance(value, dict):
        return {key: with_sorted_keys(value[key]) for key in sorted(value)}
    return list(map(with_sorted_keys, value)) if isinstance(value, list) else value


def quoted(value: object) -> str:
    """A value as JSON for a message."""
    return one_line(print_json(value))


def one_line(text: str) -> str:
    """A text from a schema, shortened and without control characters."""
    if len(text) > _LONGEST_QUOTE:
        text = text[:_LONGEST_QUOTE] + "…"
    return text if text.isprintable() else repr(text)[1:-1]

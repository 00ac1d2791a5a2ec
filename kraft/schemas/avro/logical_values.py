"""Turns JSON into the numbers, texts and bytes that Avro stores for its logical types. Nothing is rounded.

Each function raises ValueError or ArithmeticError for a value that its type cannot hold.
"""

import re
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Context, Decimal, Inexact, InvalidOperation
from typing import Any, Final
from uuid import UUID

from fastavro.write import LOGICAL_WRITERS

from kraft.schemas.avro.types import Definition, logical_family, logical_type

_FORMS: Final = {
    "date": "a date like 2025-01-31",
    "time": "a time like 14:30:00, in whole {unit}",
    "timestamp": "a time like 2025-01-31T14:30:00Z, in whole {unit}",
    "local-timestamp": "a time like 2025-01-31T14:30:00, in whole {unit}",
    "uuid": "a UUID",
    "decimal": "a decimal of {precision} digits, {scale} of them after the point",
}
"""For each logical type without its unit, the words for its text."""
_FRACTION: Final = re.compile(r"(\d\d:\d\d:\d\d|\d{6})?[.,](\d+)")
_SECONDS_A_DAY: Final = 86_400


def family_of(schema: Definition) -> str:
    """The logical type without its unit. Empty if the schema has no logical type with a text form."""
    is_known = f"{schema['type']}-{logical_type(schema)}" in LOGICAL_WRITERS
    return logical_family(schema) if is_known and logical_family(schema) in _FORMS else ""


def described_form(schema: Definition) -> str:
    """The words for the text of a logical type."""
    unit = "milliseconds" if _fraction_digits(schema) == 3 else "microseconds"
    return _FORMS[family_of(schema)].format_map({"scale": 0, **schema, "unit": unit})


def stored_form(schema: Definition, text: str) -> object:
    """The number, text or bytes for the text of a logical type."""
    prepare: Any = LOGICAL_WRITERS[f"{schema['type']}-{logical_type(schema)}"]
    match family_of(schema):
        case "decimal":
            return prepare(_decimal(schema, text), schema)
        case "uuid":
            return prepare(UUID(text), schema)
    return prepare(_date_or_time(schema, text), schema)


def is_in_range(schema: Definition, stored: Any) -> bool:
    """Whether a stored number or stored bytes are a value of the logical type."""
    match family_of(schema):
        case "decimal":
            unscaled = Decimal(int.from_bytes(stored, signed=True))
            return bool(stored) and bool(unscaled.adjusted() < schema["precision"])
        case "time":
            return bool(0 <= stored < _SECONDS_A_DAY * 10 ** _fraction_digits(schema))
    return True


def _decimal(schema: Definition, text: str) -> Decimal:
    exact = Context(prec=schema["precision"], traps=[Inexact, InvalidOperation])
    number = Decimal(text).quantize(Decimal(1).scaleb(-schema.get("scale", 0)), context=exact)
    if number.is_nan():
        raise ValueError(text)
    return number or number.copy_abs()  # older fastavro writes other bytes for a negative zero


def _fraction_digits(schema: Definition) -> int:
    return 3 if logical_type(schema).endswith("-millis") else 6


def _date_or_time(schema: Definition, text: str) -> object:
    family = family_of(schema)
    if text.isdigit():  # ISO 8601's short form, or the stored number in quotes
        raise ValueError(text)
    for seconds, digits in _FRACTION.findall(text):  # Python takes 14:30.5 for 14:30:00.5
        if not seconds or len(digits.rstrip("0")) > _fraction_digits(schema):
            raise ValueError(text)
    if family == "date":
        return date.fromisoformat(text)
    parse: Callable[[str], time | datetime] = (
        time.fromisoformat if family == "time" else datetime.fromisoformat
    )
    moment = parse(text)
    if (moment.tzinfo is not None) != (family == "timestamp"):
        raise ValueError(text)
    return moment

"""Reads the JSON of a key or a value without changing a digit. All formats share these rules."""

import json
import math
import struct
from collections import Counter
from decimal import Context, Decimal
from typing import Any, Final, NoReturn

from kraft.schemas.json_text import bounded_number, one_line

NOT_FINITE: Final = {"NaN": math.nan, "Infinity": math.inf, "-Infinity": -math.inf}
"""The texts for the floating-point values that JSON lacks, in Avro and in Protobuf."""


def read_document(text: bytes) -> Any:
    """Parse JSON; raises ValueError. A number with a point or an exponent becomes a Decimal."""
    try:
        return _DECODER.decode(text.decode())
    except json.JSONDecodeError as error:
        raise ValueError(f"JSON is malformed: {error}") from None


def _fraction(digits: str) -> Decimal:
    try:
        return bounded_number(digits)
    except ArithmeticError:
        raise ValueError(f"the number {one_line(digits)} is out of range") from None


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Parsers disagree about which of two values counts, so a repeated key is refused."""
    entries = dict(pairs)
    if len(entries) < len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"an object has the key {one_line(name)!r} twice")
    return entries


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON is malformed: {name} needs quotes")


_DECODER: Final = json.JSONDecoder(
    parse_float=_fraction, parse_constant=_refuse_constant, object_pairs_hook=_object
)


def nearest_float(number: int | Decimal, *, is_single: bool) -> float:
    """The value that a field of 32 or 64 bits stores for a number; raises ValueError.

    A number with a point or an exponent is rounded, as its type asks, but never to zero or to infinity.
    An integer must keep each digit that it states. Its final zeros state nothing: JavaScript prints the
    double 2**70 / 10 as 118059162071741130000.
    """
    exact = Decimal(number)
    stored = float(exact)
    if is_single:
        try:
            (stored,) = struct.unpack("<f", struct.pack("<f", stored))
        except OverflowError:
            stored = math.inf
    if math.isinf(stored) or (exact and not stored):
        raise ValueError("the number is out of range")
    if isinstance(number, int) and stored != number:
        stated_digits = len(str(abs(number)).rstrip("0"))
        if Context(prec=stated_digits).create_decimal_from_float(stored) != number:
            raise ValueError("the number would be rounded")
    return stored

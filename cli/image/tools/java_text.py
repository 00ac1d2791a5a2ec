"""Formats values as Kafka's tools print them."""

import math
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Final

MISSING: Final = "-"


def java_double(number: float) -> str:
    """A number as by Java's `Double.toString`, such as `1024.0` and `1.048576E7`."""
    if not math.isfinite(number):
        return str(Decimal(number))
    if not number or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    digits, _, exponent = f"{Decimal(repr(number)).normalize():E}".partition("E")
    return f"{digits if '.' in digits else f'{digits}.0'}E{int(exponent)}"


def table(widths: Mapping[str, int], rows: Iterable[Sequence[object]], end: str = "") -> str:
    """The lines of a table with its heading. None is a missing value.

    A column has its fixed width in `widths`. As in Kafka, a column with a negative number grows from that
    width to its longest value. `end` ends each line.
    """
    texts = [[MISSING if cell is None else str(cell) for cell in row] for row in rows]
    fitted = [
        width if width >= 0 else max([-width, *(len(row[index]) for row in texts)])
        for index, width in enumerate(widths.values())
    ]
    return "\n".join(
        " ".join(text.ljust(width) for text, width in zip(row, fitted, strict=True)) + end
        for row in (list(widths), *texts)
    )

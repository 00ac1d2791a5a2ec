"""The size of the Arrow type that holds a `Decimal`."""

from typing import Final

DECIMAL_DIGITS: Final = 38
DECIMAL_SCALE: Final = 18
"""The default number of a decimal's digits that lie after the point."""

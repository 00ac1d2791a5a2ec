"""Matches the patterns of a schema in linear time. Python's `re` can take exponential time."""

import math
import re
from typing import Final

from pydantic_core import SchemaError, SchemaValidator, core_schema

from kraft.schemas.limits import Budget

_MAX_WEIGHT: Final = 20_000
_ASCII_CLASSES: Final = {r"\w": "[[:word:]]", r"\W": "[[:^word:]]", r"\d": "[0-9]", r"\D": "[^0-9]"}
"""The meaning in ECMA 262, which also compiles to far smaller programs than Unicode's classes."""


class Patterns:
    """The compiled patterns of one check."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._compiled: dict[str, tuple[SchemaValidator | None, int]] = {}

    def matches(self, pattern: str, text: str) -> bool | None:
        """Whether a text contains a match. None for a huge or invalid pattern, or one that looks around."""
        if pattern not in self._compiled:
            self._compiled[pattern] = self._compile(pattern)
        validator, weight = self._compiled[pattern]
        self._budget.spend(2 + weight * len(text) // 1000)
        return None if validator is None else validator.isinstance_python(text)

    def _compile(self, pattern: str) -> tuple[SchemaValidator | None, int]:
        counts = re.findall(r"(\d{1,9})[\s,]{0,9}\}", pattern[:_MAX_WEIGHT])
        weight = (len(pattern) + 500 * pattern.lower().count(r"\p")) * math.prod(int(n) or 1 for n in counts)
        if weight > _MAX_WEIGHT:
            return None, 0
        self._budget.spend(1000 + 8 * weight)
        plain = re.sub(r"\\.", lambda escape: _ASCII_CLASSES.get(escape[0], escape[0]), pattern)
        try:
            return SchemaValidator(core_schema.str_schema(pattern=plain, regex_engine="rust-regex")), weight
        except SchemaError, UnicodeError:
            return None, 0

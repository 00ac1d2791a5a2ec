"""Paragraphs and tables of the generated pages."""

import textwrap
from collections.abc import Sequence

GLUE = "\N{NO-BREAK SPACE}"
"""A space at which `paragraph` does not break the line."""


def paragraph(text: str) -> str:
    """The text, wrapped at the code's width."""
    return textwrap.fill(text, 110, break_on_hyphens=False).replace(GLUE, " ") + "\n"


def table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """A table with a line for each row."""
    return "".join(f"| {' | '.join(row)} |\n" for row in (heads, ["---"] * len(heads), *rows))

"""Keeps text from a cluster inert in a terminal and in a spreadsheet."""

import re
from typing import Final

from kraft.process.printable import printable, printable_json

__all__ = [
    "FORMULA_START",
    "counted",
    "key_only",
    "printable",
    "printable_json",
    "shortened",
    "spreadsheet_cell",
]

FORMULA_START: Final = re.compile(r"[\t\r\n]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20]")
_NUMBER: Final = re.compile(r"-[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?")


def shortened(text: str, limit: int) -> str:
    """The first `limit` characters, with a mark that counts the rest."""
    return text if len(text) <= limit else f"{text[:limit]}… (+{len(text) - limit:,} characters)"


def spreadsheet_cell(text: str) -> str:
    """Put an apostrophe before text that a spreadsheet would run as a formula."""
    return f"'{text}" if FORMULA_START.match(text) and not _NUMBER.fullmatch(text) else text


def counted(count: int, noun: str) -> str:
    """`1 topic`, `2 topics`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def key_only(text: str) -> str:
    """The key at the start of an argument. An ellipsis replaces the rest, which may be a secret."""
    return re.sub(r"(?s)[:=\s].*", "…", text.strip())

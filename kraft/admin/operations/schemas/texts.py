"""Reads, indents and compares the texts of schemas."""

from collections.abc import Iterator
from contextlib import suppress
from difflib import SequenceMatcher
from itertools import takewhile
from operator import eq
from pathlib import Path
from typing import Final, Literal

import msgspec

from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.admin.operations.records.decoding.values import MALFORMED

MAX_FILE_BYTES: Final = 16 << 20
MAX_COMPARED_LINES: Final = 2000
"""A longer stretch between the first and the last change counts as replaced. Matching is quadratic."""
_CONTEXT_LINES: Final = 4


class DifferenceLine(msgspec.Struct, frozen=True):
    """A line that is added, removed or kept. `…` stands for kept lines that are left out."""

    sign: Literal["+", "-", " ", "…"]
    text: str = ""


def read_schema_file(path: Path) -> str:
    """The text of a file with any line ends. Raises OSError or ValueError."""
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise ValueError(f"the file is larger than {MAX_FILE_BYTES >> 20} MiB")
    try:
        return tidied(decode_text(content))
    except NotTextError as error:
        raise ValueError(f"{error}; save it as UTF-8") from None


def tidied(text: str) -> str:
    """The text without the marks and line ends that editors add."""
    return text.lstrip("\ufeff").removesuffix("\x1a").replace("\r\n", "\n").replace("\r", "\n")


def indented(text: str) -> str:
    """A schema for people to read. Protobuf keeps its layout."""
    with suppress(*MALFORMED):
        return msgspec.json.format(text)
    return tidied(text).strip()


def difference(before: str, after: str) -> tuple[DifferenceLine, ...]:
    """The changed lines with their surroundings; none for equal texts."""
    lines = list(_all_lines(*(text.split("\n") if text else [] for text in (before, after))))
    _align_with_brackets(lines)
    shown: list[DifferenceLine] = []
    for index, line in enumerate(lines):
        if any(
            neighbour.sign != " "
            for neighbour in lines[max(0, index - _CONTEXT_LINES) : index + _CONTEXT_LINES + 1]
        ):
            shown.append(line)
        elif not shown or shown[-1].sign != "…":
            shown.append(DifferenceLine("…"))
    return tuple(shown) if any(line.sign in "+-" for line in shown) else ()


def _align_with_brackets(lines: list[DifferenceLine]) -> None:
    """Let an added or removed field end with its own bracket, and not begin with that of its neighbour."""
    start = 0
    for end, line in enumerate(lines):
        if (first := lines[start]).sign == line.sign:
            continue
        if line.sign == " " and "}" in line.text and first.text.rstrip(",") == line.text.rstrip(","):
            lines[start] = DifferenceLine(" ", first.text)
            lines[end] = DifferenceLine(first.sign, line.text)
            start += 1
        else:
            start = end


def _equal_lines(left: list[str], right: list[str]) -> int:
    return sum(takewhile(bool, map(eq, left, right, strict=False)))


def _all_lines(old: list[str], new: list[str]) -> Iterator[DifferenceLine]:
    """A line that only gains or loses its comma is kept."""
    left, right = ([line.removesuffix(",") for line in lines] for lines in (old, new))
    head = _equal_lines(left, right)
    tail = _equal_lines(left[head:][::-1], right[head:][::-1])
    left = left[head : len(old) - tail]
    right = right[head : len(new) - tail]
    blocks = [(0, 0, head)]
    if max(len(left), len(right)) <= MAX_COMPARED_LINES:
        matches = SequenceMatcher(None, left, right).get_matching_blocks()
        blocks += ((head + match.a, head + match.b, match.size) for match in matches)
    old_end = 0
    new_end = 0
    for old_start, new_start, size in (*blocks, (len(old) - tail, len(new) - tail, tail)):
        yield from (DifferenceLine("-", line) for line in old[old_end:old_start])
        yield from (DifferenceLine("+", line) for line in new[new_end:new_start])
        old_end = old_start + size
        new_end = new_start + size
        yield from (DifferenceLine(" ", line) for line in new[new_start:new_end])

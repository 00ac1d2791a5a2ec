"""Wraps the prose of Markdown files at the code's width. The arguments are the files.

Only a paragraph or list item with a long line changes. Tables, code blocks, headings and comments stay.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

WIDTH = 110

_FIXED = re.compile(r"\s*(\||#+ |<!--|>|$)")
_ITEM = re.compile(r"\s*([-*+]|\d+\.) +")
_WORD = re.compile(r"(?:`[^`]*`|\S)+")
_STARTS_BLOCK = re.compile(r"([-*+]|\d+[.)]|#+|=+|-+)$|[>|<]")


def wrapped(text: str) -> str:
    """The text without long lines of prose, except for words that exceed the width by themselves."""
    lines: list[str] = []
    for is_prose, block in _blocks(text.split("\n")):
        lines += _filled(block) if is_prose and max(map(len, block)) > WIDTH else block
    return "\n".join(lines)


def _blocks(lines: list[str]) -> Iterator[tuple[bool, list[str]]]:
    """Each paragraph or list item with True, and each other line with False."""
    paragraph: list[str] = []
    is_fenced = False
    for line in lines:
        is_fence = line.lstrip().startswith("```")
        is_fenced ^= is_fence
        is_code = is_fence or is_fenced or (line.startswith("    ") and not paragraph)
        is_fixed = is_code or _FIXED.match(line)
        if paragraph and (is_fixed or _ITEM.match(line) or paragraph[-1].endswith("\\")):
            yield True, paragraph
            paragraph = []
        if is_fixed:
            yield False, [line]
        else:
            paragraph.append(line)
    if paragraph:
        yield True, paragraph


def _filled(block: list[str]) -> list[str]:
    item = _ITEM.match(block[0])
    prefix = item[0] if item else block[0].removesuffix(block[0].lstrip())
    first, *words = _words(" ".join(line.strip() for line in [block[0][len(prefix) :], *block[1:]]))
    lines = [prefix + first]
    for word in words:
        if len(lines[-1]) + 1 + len(word) <= WIDTH:
            lines[-1] += f" {word}"
        else:
            lines.append(" " * len(prefix) + word)
    return lines


def _words(text: str) -> list[str]:
    """The parts that stay whole: short code spans, and a word before a sign that would begin a block."""
    words: list[str] = []
    for found in _WORD.findall(text):
        for word in found.split(" ") if len(found) > WIDTH - 10 else [found]:
            if words and _STARTS_BLOCK.match(word):
                words[-1] += f" {word}"
            else:
                words.append(word)
    return words


if __name__ == "__main__":
    for path in map(Path, sys.argv[1:]):
        path.write_text(wrapped(path.read_text(encoding="utf-8")), encoding="utf-8")

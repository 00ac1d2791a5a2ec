"""Translates the patterns of JSON Schema, which follow ECMA 262, for Python's `re`.

jsonschema matches with `re`, which lacks `\\p{L}` and `(?<name>…)`. It also gives other meanings to `\\d`,
`\\w`, `.` and `$`. Java's spellings `\\z`, `\\p{Alnum}` and a leading `(?i)` work too.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import groupby
from typing import Final
from zlib import crc32

from pydantic_core import SchemaError, SchemaValidator, core_schema

from kraft.schemas.json_text import quoted
from kraft.schemas.schema import InvalidSchemaError

_ESCAPE: Final = r"\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\[pPux]\{[^}]*\}|\\[pP]\w|\\c[A-Za-z]|\\k<\w+>|\\."
_OUTER_TOKEN: Final = re.compile(rf"\[(?:\\.|[^\]\\])*+\]|\(\?P?<\w+>|\(\?P=\w+\)|{_ESCAPE}|[.$]", re.DOTALL)
_CLASS_TOKEN: Final = re.compile(rf"{_ESCAPE}|.", re.DOTALL)
_SET_ESCAPE: Final = re.compile(r"\\[dDwWsSpP]")
_LEADING_FLAGS: Final = re.compile(r"(\^?)\(\?([ims]+)\)")
_POSIX_NAMES: Final = ("Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Print", "Punct", "XDigit")
_SPACES: Final = r"\t-\r \xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000\ufeff"
_SURROGATES: Final = range(0xD800, 0xE000)


class PythonPattern(str):
    """The translated text, which shows itself in messages as the schema's author wrote it."""

    __slots__ = ("original",)
    original: str

    def __repr__(self) -> str:
        return repr(self.original)


def python_pattern(pattern: str) -> PythonPattern:
    """Translate a pattern; raises InvalidSchemaError."""
    leading = _LEADING_FLAGS.match(pattern)
    flags, body = (leading[2], leading[1] + pattern[leading.end() :]) if leading else ("", pattern)
    # jsonschema joins the patterns of `patternProperties`, so flags are local and names are unique.
    suffix = f"_{crc32(pattern.encode(errors='replace'))}"
    try:
        text = f"(?a{flags}:{_OUTER_TOKEN.sub(lambda token: _outer(token[0], flags, suffix), body)})"
        re.compile(text)
    except (re.error, SchemaError, ValueError, OverflowError) as error:
        reason = error.msg if isinstance(error, re.error) else "an escape or a count is unknown"
        raise InvalidSchemaError(f"the pattern {quoted(pattern)} cannot be used: {reason}") from None
    translated = PythonPattern(text)
    translated.original = pattern
    return translated


def _outer(token: str, flags: str, suffix: str) -> str:
    """Translate a token outside of a character class."""
    if token.startswith("["):
        return _character_class(token[1:-1])
    if token.startswith(("(?P=", r"\k<")):
        return f"(?P={token[:-1].removeprefix('(?P=').rpartition('<')[2]}{suffix})"
    if token.startswith("("):
        return f"(?P<{token[:-1].rpartition('<')[2]}{suffix}>"
    match token:
        case ".":
            return "." if "s" in flags else r"[^\n\r\u2028\u2029]"
        case "$":
            return "$" if "m" in flags else r"\Z"
        case r"\z":
            return r"\Z"
    return f"[{_escape(token)}]" if _SET_ESCAPE.match(token) else _escape(token)


def _character_class(content: str) -> str:
    if content in ("", "^"):
        return r"[\s\S]" if content else "(?!)"
    tokens = _CLASS_TOKEN.findall(content.removeprefix("^"))
    parts = ["^"] if content.startswith("^") else []
    for index, token in enumerate(tokens):
        is_inner = 0 < index < len(tokens) - 1 and parts[-1] != "-"
        # In `[\w-.]` the hyphen stands for itself.
        if token == "-" and is_inner and not any(map(_SET_ESCAPE.match, tokens[index - 1 : index + 2])):
            parts.append("-")
        else:
            parts.append(_escape(token) if token.startswith("\\") else re.escape(token))
    return f"[{''.join(parts)}]"


def _escape(token: str) -> str:
    """Translate an escape, as it would stand in a character class."""
    letter, rest = token[1], token[2:]
    if letter in "pP":
        name = rest.strip("{}")
        members = f"[:{name.lower()}:]" if name in _POSIX_NAMES else rf"\p{{{name}}}"
        return _ranges(f"[{'^' * (letter == 'P')}{members}]")
    if letter in "sS":
        return _SPACES if letter == "s" else _ranges(f"[^{_SPACES}]")
    if letter == "c" and rest:
        return _character(ord(rest) % 32)
    if letter in "ux" and rest.startswith("{"):
        return _character(int(rest[1:-1], 16))
    if letter == "u" and rest:
        return _character(ord(bytes.fromhex(token.replace(r"\u", "")).decode("utf-16-be")))
    return token


def _character(code: int) -> str:
    return rf"\U{code:08x}"


@lru_cache(maxsize=100)
def _ranges(character_class: str) -> str:
    """The members of a class, as ranges. Rust's engine knows Unicode's categories and scripts."""
    pattern = core_schema.str_schema(pattern=character_class, regex_engine="rust-regex")
    is_member = SchemaValidator(pattern).isinstance_python
    return "".join(f"{_character(first)}-{_character(last)}" for first, last in _runs(is_member))


def _runs(is_member: Callable[[str], bool]) -> Iterator[tuple[int, int]]:
    for codes in (range(_SURROGATES.start), range(_SURROGATES.stop, sys.maxunicode + 1)):
        first = codes.start
        for are_members, run in groupby(map(is_member, map(chr, codes))):
            length = len(list(run))
            if are_members:
                yield first, first + length - 1
            first += length

"""Translates the patterns of JSON Schema, which follow ECMA 262, for Python's `re`.

jsonschema matches with `re`, which lacks `\\p{L}` and `(?<name>…)`. It also gives other meanings to `\\d`,
`\\w`, `.` and `$`. Java's spellings `\\z`, `\\Q…\\E`, `\\p{Alnum}` and `(?i)` work too.

The library `regex` takes over where `re` refuses the translation, as for a lookbehind without a fixed length.
It does not match all patterns, because it unrolls counts: `(a{999}){999}` would take much memory.
"""

import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any, Final
from zlib import crc32

from kraft.schemas.json_text import quoted
from kraft.schemas.schema import InvalidSchemaError

_ESCAPE: Final = r"\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w|\\[pPux]\{[^}]*\}|\\[pP]\w|\\c[A-Za-z]|\\k<\w+>|\\."
_OUTER_TOKEN: Final = re.compile(rf"\[(?:\\.|[^\]\\])*+\]|\(\?P?<\w+>|\(\?P=\w+\)|{_ESCAPE}|[.$]", re.DOTALL)
_CLASS_TOKEN: Final = re.compile(rf"{_ESCAPE}|.", re.DOTALL)
_SET_ESCAPE: Final = re.compile(r"\\[dDwWsSpP]")
_LEADING_FLAGS: Final = re.compile(r"(\^?)\(\?([ims]+)\)")
_POSIX_NAMES: Final = ("Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Print", "Punct", "XDigit")
_SPACES: Final = r"\t-\r \xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000\ufeff"
_QUOTATION: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_PROPERTY: Final = re.compile(r"(\\[pP]\{[^}]*\}|\\[pP]\w)|\\.", re.DOTALL)
_COUNT: Final = re.compile(r"\{\d+(,\d*)?\}")


class PythonPattern(str):
    """The translated text, which shows itself in messages as the schema's author wrote it."""

    __slots__ = ("needs_regex", "original", "search")
    original: str
    needs_regex: bool
    """Whether `re` refuses the text. jsonschema must then not see the text."""
    search: Callable[[str], object]

    def __repr__(self) -> str:
        return repr(self.original)


def python_pattern(pattern: str) -> PythonPattern:
    """Translate a pattern; raises InvalidSchemaError."""
    with _explained(pattern):
        translated = PythonPattern(_translation(pattern))
        translated.original = pattern
        translated.needs_regex = not _is_for_re(translated)
        if translated.needs_regex:  # older releases of `regex` ignore the flag `a` of a group
            translated.search = _compile_with_regex(f"(?a){translated}").search
        else:
            translated.search = re.compile(str(translated)).search
    return translated


def check_pattern(pattern: str) -> None:
    """Raise InvalidSchemaError if `python_pattern` would. Saves the work for Unicode's classes and counts."""

    def without_property(escape: re.Match[str]) -> str:
        if escape[1] is None:
            return escape[0]
        _compile_with_regex(_property_class(escape[1]))
        return r"\w"

    with _explained(pattern):
        text = _translation(_PROPERTY.sub(without_property, _unquoted(pattern)))
        if not _is_for_re(text):
            _compile_with_regex(_COUNT.sub("{1}", text))


@contextmanager
def _explained(pattern: str) -> Iterator[None]:
    try:
        yield
    except (re.error, ValueError, OverflowError, RecursionError) as error:
        reason = error.msg if isinstance(error, re.error) else "an escape, a count or a depth is invalid"
        raise InvalidSchemaError(f"the pattern {quoted(pattern)} cannot be used: {reason}") from None


def _compile_with_regex(text: str) -> Any:
    """Few patterns need the library, so it loads late. Raises re.error."""
    import regex

    try:
        return regex.compile(text)
    except regex.error as error:
        raise re.error(str(error).partition(" at position ")[0]) from None


def _is_for_re(text: str) -> bool:
    try:
        re.compile(str(text))
    except re.error:
        return False
    return True


def _unquoted(pattern: str) -> str:
    """Write Java's `\\Q…\\E` with escapes."""
    return _QUOTATION.sub(lambda found: found[0] if found[1] is None else re.escape(found[1]), pattern)


def _translation(pattern: str) -> str:
    body = _unquoted(pattern)
    flags = ""
    if leading := _LEADING_FLAGS.match(body):
        body = leading[1] + body[leading.end() :]
        flags = leading[2]
    # jsonschema joins the patterns of `patternProperties`, so flags are local and names are unique.
    suffix = f"_{crc32(pattern.encode(errors='replace'))}"
    return f"(?a{flags}:{_OUTER_TOKEN.sub(lambda token: _outer(token[0], flags, suffix), body)})"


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
    letter = token[1]
    rest = token[2:]
    if letter in "pP":
        return _ranges(_property_class(token))
    if letter in "sS":
        return _SPACES if letter == "s" else _ranges(f"[^{_SPACES}]")
    if letter == "c" and rest:
        return _character(ord(rest) % 32)
    if letter in "ux" and rest.startswith("{"):
        return _character(int(rest[1:-1], 16))
    if letter == "u" and rest:
        return _character(ord(bytes.fromhex(token.replace(r"\u", "")).decode("utf-16-be")))
    return token


def _property_class(escape: str) -> str:
    """The class of `\\p{NAME}` or `\\P{NAME}`, for `regex`. In Java, the names of POSIX stand for ASCII."""
    name = escape[2:].strip("{}")
    members = rf"[[:{name.lower()}:]&&\x00-\x7f]" if name in _POSIX_NAMES else rf"\p{{{name}}}"
    return f"(?V1)[^{members}]" if escape[1] == "P" else f"(?V1)[{members}]"


def _character(code: int) -> str:
    return rf"\U{code:08x}"


@lru_cache(maxsize=100)
def _ranges(character_class: str) -> str:
    """The members of a class, as ranges. `regex` knows Unicode's categories and scripts."""
    all_characters = "".join(map(chr, range(sys.maxunicode + 1)))
    runs = _compile_with_regex(f"{character_class}+").finditer(all_characters)
    return "".join(f"{_character(run.start())}-{_character(run.end() - 1)}" for run in runs)

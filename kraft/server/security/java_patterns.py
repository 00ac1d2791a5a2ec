"""Patterns and replacements in Java's syntax, for the rules that give users their names.

A pattern that Python would read in another way is refused.
"""

import re
import warnings
from typing import Final, NamedTuple

_JAVA_ONLY: Final = re.compile(
    r"\\Q(.*?)(?:\\E|\Z)|\\p\{(\w+)}|\\k<(\w+)>|\\.|\(\?<(?=[A-Za-z])|[][]|\{,", re.DOTALL
)
_CLASSES: Final = {
    "Lower": "a-z",
    "Upper": "A-Z",
    "Alpha": "a-zA-Z",
    "Digit": "0-9",
    "Alnum": "a-zA-Z0-9",
    "XDigit": "0-9a-fA-F",
    "Space": r"\s",
    "Blank": r" \t",
}
_SAME_MEANING: Final = {"\\z": r"\Z", "\\Z": "$"}
_REPLACEMENT_PART: Final = re.compile(r"\\(.)|\$\{(\w+)}|\$([0-9]+)|(.)", re.DOTALL)


class Substitution(NamedTuple):
    """A pattern, and the texts and group numbers of its replacement."""

    pattern: re.Pattern[str]
    replacement: tuple[str | int, ...]

    @classmethod
    def parse(cls, pattern: str, replacement: str, *, is_strict: bool) -> Substitution:
        """Raises ValueError. With `is_strict`, that includes each reference to a missing group."""
        compiled = compile_java(pattern)
        return cls(compiled, _replacement(replacement, compiled, is_strict=is_strict))

    def apply(self, text: str, *, replaces_all: bool) -> str:
        """Java's `replaceAll` or `replaceFirst`. For the former, `(.*)` matches once more at the end."""
        parts = []
        copied = 0
        position = 0
        while position <= len(text) and (found := self.pattern.search(text, position)):
            parts.append(text[copied : found.start()])
            parts += [part if isinstance(part, str) else found[part] or "" for part in self.replacement]
            copied = found.end()
            position = copied + (not found[0])
            if not replaces_all:
                break
        return "".join(parts) + text[copied:]


def in_case(text: str, case: str) -> str:
    """Apply a rule's last letter: `L`, `U` or nothing."""
    if case == "L":
        return text.lower()
    if case == "U":
        return text.upper()
    return text


def compile_java(pattern: str) -> re.Pattern[str]:
    """Raises ValueError."""
    try:
        with warnings.catch_warnings(action="error"):  # Python warns of Java's operations on sets
            return re.compile(_translated(pattern), re.ASCII)
    except (re.error, Warning, ValueError, OverflowError, RecursionError) as error:
        raise ValueError(
            f"the pattern {pattern!r} cannot be used: {error}. Write it in another way"
        ) from None


def _translated(pattern: str) -> str:
    set_start: int | None = None

    def translate(found: re.Match[str]) -> str:
        nonlocal set_start
        quoted, named_class, reference = found.groups()
        if quoted is not None:
            return re.escape(quoted)
        if named_class in _CLASSES:
            return f"[{_CLASSES[named_class]}]" if set_start is None else _CLASSES[named_class]
        if reference is not None:
            return f"(?P={reference})"
        if found[0] == "(?<" and set_start is None:
            return "(?P<"
        if found[0] == "{," and set_start is None:
            raise ValueError("a repetition needs a minimum count")
        if found[0] == "[":
            if set_start is not None:
                raise ValueError("a set within a set")
            set_start = found.end()
        elif (
            found[0] == "]" and set_start is not None and pattern[set_start : found.start()] not in {"", "^"}
        ):
            set_start = None
        return _SAME_MEANING.get(found[0], found[0])

    return _JAVA_ONLY.sub(translate, pattern)


def _replacement(text: str, pattern: re.Pattern[str], *, is_strict: bool) -> tuple[str | int, ...]:
    parts: list[str | int] = []
    for escaped, name, digits, other in _REPLACEMENT_PART.findall(text):
        is_beyond = int(digits[:1] or 0) > pattern.groups and (is_strict or not pattern.groups)
        is_missing = name not in pattern.groupindex if name else is_beyond
        if other in {"$", "\\"} or is_missing:
            raise ValueError(
                f"the replacement {text!r} names no group. Write $1 for a group, or \\$ for a dollar"
            )
        if name:
            parts.append(pattern.groupindex[name])
        elif digits:
            parts += _reference(digits, pattern.groups)
        else:
            parts.append(escaped or other)
    return tuple(parts)


def _reference(digits: str, groups: int) -> tuple[str | int, ...]:
    """Java takes as many digits as name a group. Kafka's rules for TLS keep other references as text."""
    if int(digits[0]) > groups:
        return (f"${digits}",)
    used = 1
    while used < len(digits) and int(digits[: used + 1]) <= groups:
        used += 1
    return int(digits[:used]), digits[used:]

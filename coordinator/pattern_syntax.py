r"""Translates a regular expression from RE2's syntax, which Kafka uses, to that of Rust's regex crate.

The two are close. The crate lacks `\Q…\E`, octal escapes and literal braces. It reads `[`, `&&` and `--`
inside a class as operators, and its `\d`, `\s`, `\w` and `\b` cover all of Unicode instead of ASCII.
"""

from __future__ import annotations

import re
from typing import Final

MAX_REPEAT: Final = 1000
"""The largest count in `{n,m}`, as in RE2."""
MAX_SIZE: Final = 50_000
"""Estimated states of the largest automaton. A literal character is one state."""
_CLASS_SIZE: Final = 8
_UNICODE_CLASS_SIZE: Final = 500
_REPEAT_SIZE: Final = 3
_FOLDED_SIZE: Final = 6000
"""Surcharge for a class beyond ASCII when case is ignored: the crate visits each of its characters."""
_IGNORES_CASE: Final = re.compile(r"\(\?[msU]*i")
_BEYOND_ASCII: Final = re.compile(r"\\[DSWpP]|\\x\{|\[:\^|[^\x00-\x7f]")

_ESCAPE: Final = r"\\(?:[pPx]\{[\^\w]*\}|[pP].|x..|0[0-7]{0,2}|[1-7][0-7]{1,2}|.)"
_NAMED_CLASS: Final = r"\[:\^?[a-z]+:\]"
_TOKEN: Final = re.compile(
    rf"""(?P<plain>[\w|^$-]+)
    |(?P<repeat>(?:[*+?]|\{{(?P<least>[0-9]+)(?:,(?P<most>[0-9]*))?\}})\??)
    |(?P<flags>\(\?[imsU-]+\))
    |(?P<open>\((?:\?P?<\w+>|\?(?P<modes>[imsU-]*):)?)
    |(?P<close>\))
    |\\Q(?P<quoted>.*?)(?:\\E|\Z)
    |(?P<set>\[(?P<negated>\^?+)(?P<items>\]?+(?:{_NAMED_CLASS}|\\.|[^\]\\])*+)\])
    |{_ESCAPE}|.""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_ITEM: Final = re.compile(
    rf"({_NAMED_CLASS}|\\[dDsSwW]|(?=\\[pP]){_ESCAPE})|({_ESCAPE}|.)(?:-({_ESCAPE}|.))?", re.DOTALL
)
_CLASSES: Final = {
    ".": ".",
    r"\d": "[0-9]",
    r"\D": "[^0-9]",
    r"\s": r"[\t\n\f\r ]",
    r"\S": r"[^\t\n\f\r ]",
    r"\w": "[[:word:]]",
    r"\W": "[[:^word:]]",
}
_ANCHORS: Final = {r"\A": r"\A", r"\z": r"\z", r"\b": r"(?-u:\b)", r"\B": r"(?-u:\B)"}


def translate(pattern: str) -> tuple[str, int]:
    """Return the expression in the crate's syntax, and its size. Raises ValueError with the reason."""
    parts = []
    group_starts = []
    ignores_case = _IGNORES_CASE.search(pattern)
    size = operand = 0  # `operand` is the size of what a repetition would repeat
    for token in _TOKEN.finditer(pattern):
        text = token[0]
        match token.lastgroup:
            case "plain":
                size, operand = size + len(text), int(text[-1] != "|")
            case "repeat":
                if not operand:
                    raise ValueError(f"nothing to repeat, or unsupported syntax, at character {token.end()}")
                size, operand = size + (operand + _REPEAT_SIZE) * _count(token) - operand, 0
            case "open":
                group_starts.append(size)
                text, size, operand = f"(?{token['modes'] or ''}:", size + 1, 0
            case "close":
                if not group_starts:
                    raise ValueError("unexpected )")
                operand = size - group_starts.pop()
            case "flags":
                operand = 0
            case _:
                text, operand = _atom(token)
                size += operand
                if ignores_case and operand > _CLASS_SIZE and _BEYOND_ASCII.search(token[0]):
                    size += _FOLDED_SIZE
        if size > MAX_SIZE:
            raise ValueError("the expression is too large")
        parts.append(text)
    if group_starts:
        raise ValueError("missing )")
    return "".join(parts), size


def _count(repeat: re.Match[str]) -> int:
    count = int(repeat["most"] or repeat["least"] or 1)
    if count > MAX_REPEAT:
        raise ValueError(f"more than {MAX_REPEAT} repetitions")
    return max(count, 1)


def _atom(token: re.Match[str]) -> tuple[str, int]:
    text = token[0]
    if token.lastgroup == "quoted":
        return "".join(map(_literal, token["quoted"])), len(token["quoted"])
    if token.lastgroup == "set":
        items = [_item(*each) for each in _ITEM.findall(token["items"])]
        return f"[{token['negated']}{''.join(each for each, _ in items)}]", _CLASS_SIZE + sum(
            size for _, size in items
        )
    if text == "[":
        raise ValueError("missing ]")
    if text == "\\":
        raise ValueError("trailing \\")
    if text in _CLASSES or text.startswith((r"\p", r"\P")):
        return _class(text)
    return _ANCHORS.get(text) or _literal(text), 1


def _item(named: str, low: str, high: str) -> tuple[str, int]:
    if named:
        return _class(named)
    return f"{_literal(low)}-{_literal(high or low)}", 1


def _class(text: str) -> tuple[str, int]:
    if not text.startswith((r"\p", r"\P")):
        return _CLASSES.get(text, text), _CLASS_SIZE
    return text.replace("p{^", "P{").replace("P{^", "p{"), _UNICODE_CLASS_SIZE


def _literal(text: str) -> str:
    """One character, or its escape, in a form that is never an operator."""
    if len(text) == 1 or (text.isascii() and not text[1].isalnum()):
        return rf"\x{{{ord(text[-1]):x}}}"
    if text[1] in "afnrtvx":
        return text
    if text[1] == "0" or text[2:].isdigit():
        return _literal(chr(int(text[1:], 8)))
    raise ValueError(f"invalid escape sequence {text}")

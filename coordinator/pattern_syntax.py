r"""Translates a regular expression from RE2's syntax, which Kafka uses, to that of Rust's regex crate.

The two syntaxes are similar. The crate lacks `\Q…\E`, octal escapes and literal braces. It reads `[`, `&&`
and `--` inside a class as operators, and its `\d`, `\s`, `\w` and `\b` cover all of Unicode instead of ASCII.

The crate holds the GIL while it compiles. A long expression is therefore cut into pieces at its top-level
`|`. Alternatives inside parentheses stay in one piece, which `MAX_SIZE` limits.
"""

import re
from typing import Final, NamedTuple

from coordinator.work import Work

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

_USUAL_PIECE_COST: Final = 1000
"""The estimated cost at which a piece ends. Costs are microseconds, as in `Work`."""
_PLAIN_COST: Final = 0.6
_FOLDED_COST: Final = 4
"""Cost of a character when case is ignored: each letter becomes a class."""
_TOKEN_COST: Final = 2
_WIDE_CLASS_COST: Final = 7
_WIDE_CLASS: Final = re.compile(r"\A\.\Z|\[:?\^|\\[DSW]|-(?:\\x|[^\x00-\x7f])")
"""Finds classes with characters of several bytes."""

_ESCAPE: Final = r"\\(?:[pPx]\{[\^\w]*\}|[pP].|x..|0[0-7]{0,2}|[1-7][0-7]{1,2}|.)"
_NAMED_CLASS: Final = r"\[:\^?[a-z]+:\]"
_TOKEN: Final = re.compile(
    rf"""(?P<plain>[\w^$-]+)
    |(?P<bar>\|)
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


class PatternPiece(NamedTuple):
    """Top-level alternatives in the crate's syntax, and the estimated cost of compiling them."""

    text: str
    cost: int


def translate(pattern: str) -> Work[tuple[list[PatternPiece], int]]:
    """Return the pieces of the expression, and its size. Raises ValueError with the reason."""
    translation = _Translation(ignores_case=bool(_IGNORES_CASE.search(pattern)))
    for token in _TOKEN.finditer(pattern):
        yield _TOKEN_COST * (1 if token.lastgroup == "plain" else 1 + len(token[0]))
        translation.add(token)
    translation.end_piece()
    return translation.pieces, translation.size


class _Translation:
    """Collects translated tokens, with the size of the expression and the cost of the current piece."""

    def __init__(self, *, ignores_case: bool) -> None:
        self.pieces: list[PatternPiece] = []
        self.size = 0
        self._ignores_case = ignores_case
        self._parts: list[str] = []
        self._flags = ""
        """Top-level flags, which hold for all later pieces too."""
        self._cost = 0.0
        self._operand = 0, 0.0
        """The size and cost of the part that a repetition would repeat."""
        self._group_starts: list[tuple[int, float]] = []

    def add(self, token: re.Match[str]) -> None:
        text = token[0]
        (size, cost) = self._operand
        self._operand = (0, 0.0)
        match token.lastgroup:
            case "plain":
                self._operand = 1, _FOLDED_COST if self._ignores_case else _PLAIN_COST
                self._grow(len(text), len(text) * self._operand[1])
            case "bar":
                self._grow(1, 1)
                if not self._group_starts and self._cost > len(self._flags) + _USUAL_PIECE_COST:
                    self.end_piece()
                    return
            case "repeat":
                if not size:
                    raise ValueError(f"nothing to repeat, or unsupported syntax, at character {token.end()}")
                count = _count(token)
                self._grow((size + _REPEAT_SIZE) * count - size, cost * (count - 1) + _TOKEN_COST)
            case "open":
                self._group_starts.append((self.size, self._cost))
                text = f"(?{token['modes'] or ''}:"
                self._grow(1, _TOKEN_COST)
            case "close":
                if not self._group_starts:
                    raise ValueError("unexpected )")
                size, cost = self._group_starts.pop()
                self._operand = self.size - size, self._cost - cost
            case "flags":
                self._flags += "" if self._group_starts else text
                self._grow(0, len(text))
            case _:
                text, size = _atom(token)
                self._count_atom(token[0], size)
        self._parts.append(text)

    def _count_atom(self, source: str, size: int) -> None:
        cost = size + _TOKEN_COST + (_WIDE_CLASS_COST if _WIDE_CLASS.search(source) else 0)
        if self._ignores_case:
            cost += _FOLDED_COST * len(source)
            if size > _CLASS_SIZE and _BEYOND_ASCII.search(source):
                self._grow(_FOLDED_SIZE, _FOLDED_SIZE)
        self._operand = size, cost
        self._grow(size, cost)

    def _grow(self, size: int, cost: float) -> None:
        self.size += size
        self._cost += cost
        if self.size > MAX_SIZE:
            raise ValueError("the expression is too large")

    def end_piece(self) -> None:
        if self._group_starts:
            raise ValueError("missing )")
        self.pieces.append(PatternPiece("".join(self._parts), round(self._cost)))
        self._parts = [self._flags]
        self._cost = len(self._flags)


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
        items = [_item(*item) for item in _ITEM.findall(token["items"])]
        return f"[{token['negated']}{''.join(item_text for item_text, _ in items)}]", _CLASS_SIZE + sum(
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

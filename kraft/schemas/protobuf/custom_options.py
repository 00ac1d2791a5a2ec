"""Removes the custom options from a .proto text.

Confluent's registry stores custom options without a check, and leaves them out of its descriptors. protoc
refuses such an option without its import, or with a value of another shape. No option of this kind changes
a message's bytes. Confluent's own options stay, since clients read tags and rules from them.
"""

import re
from collections.abc import Iterator
from typing import Final

from kraft.schemas.protobuf.dialect import META_OPTION

_TOKEN: Final = re.compile(
    r"""(?P<comment>//.*|/\*[\s\S]*?(?:\*/|\Z))|"(?:\\.|[^"\\\n])*+"?|'(?:\\.|[^'\\\n])*+'?|[\w.]++|\S"""
)
_OWN_OPTION: Final = re.compile(rf"\.?{META_OPTION}")
_DEPTH_CHANGES: Final = {"{": 1, "[": 1, "}": -1, "]": -1}


def without_custom_options(text: str) -> str:
    """The text with spaces in place of its custom options. The lines keep their numbers."""
    tokens = [token for token in _TOKEN.finditer(text) if not token["comment"]]
    parts = []
    position = 0
    for index in _custom_tokens([token[0] for token in tokens]):
        parts += [text[position : tokens[index].start()], " " * len(tokens[index][0])]
        position = tokens[index].end()
    return "".join([*parts, text[position:]])


def _custom_tokens(words: list[str]) -> Iterator[int]:
    """The indexes of the tokens to remove, in order."""
    index = 0
    while index < len(words):
        if words[index] == "option" and words[index + 1 : index + 2] == ["("]:
            end = min(_next_outer(words, index, (";",)), len(words) - 1)
            if _is_custom(words[index + 1 : end]):
                yield from range(index, end + 1)
            index = end
        elif words[index] == "[" and index > 0 and words[index - 1] not in (":", "="):
            end = _next_outer(words, index + 1, ("]",))
            if end < len(words):
                yield from _custom_in_brackets(words, index, end)
            index = end
        index += 1


def _custom_in_brackets(words: list[str], opening: int, closing: int) -> list[int]:
    """The tokens to remove from the options of a field. Without any other option, the brackets go too."""
    kept: set[int] = set()
    start = opening + 1
    while start < closing:
        end = _next_outer(words, start, (",", "]"))
        if not _is_custom(words[start:end]):
            kept.update(range(start - 1 if kept else start, end))  # a further option keeps its comma
        start = end + 1
    if kept:
        kept |= {opening, closing}
    return [position for position in range(opening, closing + 1) if position not in kept]


def _is_custom(assignment: list[str]) -> bool:
    return len(assignment) > 1 and assignment[0] == "(" and not _OWN_OPTION.fullmatch(assignment[1])


def _next_outer(words: list[str], start: int, wanted: tuple[str, ...]) -> int:
    """The index of the next wanted token outside of braces and brackets, or else the number of tokens."""
    depth = 0
    for index in range(start, len(words)):
        if depth == 0 and words[index] in wanted:
            return index
        depth += _DEPTH_CHANGES.get(words[index], 0)
    return len(words)

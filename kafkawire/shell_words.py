"""Quotes the names in the commands that messages suggest, so that a shell gets each name as one word."""

import re
import shlex
from collections.abc import Iterator
from string.templatelib import Interpolation, Template, convert
from typing import Final

_COMMAND: Final = re.compile(r"(?:^ *|(?<=`))kraft(?:-node)? [^`]*")
_PLACE: Final = re.compile("\0([0-9]+)\0")
"""Stands for the template's value of that index, so that no character of a value can end a command."""


def shell_safe(text: Template) -> str:
    """The text as an f-string would give it, except that each value within a command is quoted.

    A command begins with `kraft`, at the start of the text or after a backtick, and ends with the text or
    at the next backtick. A list within a command gives one word for each item.
    """
    values = text.interpolations
    outline = "".join(f"{part}\0{index}\0" for index, part in enumerate(text.strings[:-1])) + text.strings[-1]
    pieces = []
    end = 0
    for command in _COMMAND.finditer(outline):
        pieces.append(_filled(outline[end : command.start()], values))
        pieces.append(_quoted(command[0], values))
        end = command.end()
    pieces.append(_filled(outline[end:], values))
    return "".join(pieces)


def _filled(outline: str, values: tuple[Interpolation[object], ...]) -> str:
    def formatted(place: re.Match[str]) -> str:
        value = values[int(place[1])]
        return format(convert(value.value, value.conversion), value.format_spec)

    return _PLACE.sub(formatted, outline)


def _quoted(command: str, values: tuple[Interpolation[object], ...]) -> str:
    """One command. If an argument looks like a flag, the flags move before it, and `--` ends them."""
    words = list(_words(command, values))
    first_flag = next((index for index, (_, is_flag) in enumerate(words) if is_flag), len(words))
    arguments = [word for word, _ in words[:first_flag]]
    flags = [word for word, _ in words[first_flag:]]
    for index, argument in enumerate(arguments):
        if argument.removeprefix("'").startswith("-"):
            return " ".join([*arguments[:index], *flags, "--", *arguments[index:]])
    return " ".join([*arguments, *flags])


def _words(command: str, values: tuple[Interpolation[object], ...]) -> Iterator[tuple[str, bool]]:
    """Each word as a shell needs it, and whether the program wrote the word as a flag."""
    for outline in command.split(" "):
        place = _PLACE.fullmatch(outline)
        value = values[int(place[1])].value if place else None
        if isinstance(value, list | tuple):
            yield from ((shlex.quote(str(item)), str(item).startswith("--")) for item in value)
        elif _PLACE.search(outline):
            yield shlex.quote(_filled(outline, values)), outline.startswith("-")
        else:
            yield outline, outline.startswith("-")

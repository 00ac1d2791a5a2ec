"""Compose's interpolation, and its files of variables: `.env` and `env_file`."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from kraft.admin.operations.as_code.resources import Place
from kraft.admin.operations.errors import invalid
from kraft.server.config import ConfigError
from kraft.server.config.files import read_text

_REFERENCE: Final = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
_BRACED: Final = re.compile(r"([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)
_DEEPEST: Final = 20
_LONGEST_VALUE: Final = 1 << 20
_BLANK: Final = re.compile(r"(?:\s|#.*)*+")
_ENTRY: Final = re.compile(
    r"""(?:export[ \t]+)?(?P<name>[\w.\[\]-]+)[ \t]*+
    (?:$|[=:][ \t]*+(?:
        '(?P<literal>(?:[^'\\]|\\[\s\S])*+)' | "(?P<quoted>(?:[^"\\]|\\[\s\S])*+)" | (?P<plain>(?!['"]).*)
    ))""",
    re.VERBOSE | re.MULTILINE,
)
_ESCAPES: Final = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$$"}


def interpolate(
    text: str, variables: Mapping[str, str], place: Place, on_unset: Callable[[str], None] = lambda _: None
) -> str:
    """Replace `$NAME`, `${NAME}`, `${NAME:-default}` and their relatives. `$$` is a dollar sign."""
    if text.count("${") > _DEEPEST and _nesting(text) > _DEEPEST:
        raise place.mistake("the variables are nested too deeply", "Simplify the value.")
    result = ""
    position = 0
    while found := _REFERENCE.search(text, position):
        result = result + text[position : found.start()]
        position = found.end()
        if found[1]:
            result += "$"
            continue
        expression = found[2]
        if expression is None:
            end = _closing_brace(text, position)
            expression = text[position:end] if end >= 0 else ""
            position = end + 1
        result += _value_of(expression, variables, place, on_unset)
        if len(result) > _LONGEST_VALUE:
            raise place.mistake("the value has more than 1 MiB", "Check its variables.")
    return result + text[position:]


def _value_of(
    expression: str, variables: Mapping[str, str], place: Place, on_unset: Callable[[str], None]
) -> str:
    if (parts := _BRACED.fullmatch(expression)) is None:
        raise place.mistake("invalid interpolation", "Write ${NAME}, or $$ for a dollar sign.")
    name, colon, operator, word = parts.groups()
    value = variables.get(name, "")
    is_set = bool(value) if colon else name in variables
    if operator is None and not is_set:
        on_unset(name)
    if operator == "?" and not is_set:
        reason = f"the variable {name} is required" + (f": {word}" if word else "")
        raise place.mistake(reason, "Set it in the environment or in .env.")
    uses_word = (operator == "-" and not is_set) or (operator == "+" and is_set)
    return interpolate(word, variables, place, on_unset) if uses_word else value


def _closing_brace(text: str, start: int) -> int:
    depth = 1
    for found in re.compile("[{}]").finditer(text, start):
        depth += 1 if found[0] == "{" else -1
        if not depth:
            return found.start()
    return -1


def _nesting(text: str) -> int:
    depth = 0
    deepest = 0
    for brace in re.findall("[{}]", text):
        depth = depth + 1 if brace == "{" else max(0, depth - 1)
        deepest = max(deepest, depth)
    return deepest


def read_env_file(path: Path, variables: Mapping[str, str], *, is_raw: bool = False) -> dict[str, str]:
    """The variables of a file. A value may refer to `variables`, or else to the lines above it."""
    text = text_of_file(path)
    if is_raw:
        lines = (line.partition("=") for line in text.split("\n") if not line.lstrip().startswith("#"))
        return {name.strip(): value for name, equals, value in lines if equals}
    values: dict[str, str] = {}
    position = 0
    while (blank := _BLANK.match(text, position)) and (position := blank.end()) < len(text):
        place = Place(str(path), text.count("\n", 0, position) + 1)
        if (entry := _ENTRY.match(text, position)) is None:
            raise place.mistake("the line is not NAME=VALUE", "Check its name and its quotes.")
        name = entry["name"]
        position = entry.end()
        if entry["literal"] is not None:
            values[name] = entry["literal"].replace("\\'", "'")
        elif entry["quoted"] is not None:
            unescaped = re.sub(r"\\(.)", lambda escape: _ESCAPES.get(escape[1], escape[0]), entry["quoted"])
            values[name] = interpolate(unescaped, {**values, **variables}, place)
        elif entry["plain"] is not None:
            plain = entry["plain"].partition(" #")[0].rstrip()
            values[name] = interpolate(plain, {**values, **variables}, place)
        elif name in variables:
            values[name] = variables[name]
    return values


def text_of_file(path: Path) -> str:
    """The text of a small file, with the line ends of Unix."""
    try:
        return read_text(str(path)).replace("\r\n", "\n")
    except ConfigError as error:
        raise invalid(str(error)) from None

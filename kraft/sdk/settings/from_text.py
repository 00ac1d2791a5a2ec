"""Reads options that are given as text, as all values from the environment are.

The declared type of an option decides how its text is read. Values that are not text pass unchanged, and the
option's owner checks the ranges.

| type | text |
| --- | --- |
| `bool` | true, yes, on or 1; false, no, off or 0 |
| `int`, `float` | a number |
| `Duration` | seconds, or a duration with units like `30s` |
| a number whose name ends in `_ms` | milliseconds, or a duration with units |
| `Literal` | one of the choices |
| a collection | items with commas between, with or without brackets |
| a mapping | a JSON object, or `a=1,b=2` |
| `str` | the text itself |

Case and surrounding spaces matter only for `str`. Empty text means that the option is not given, because an
unset shell variable expands to empty text. A name, a path and a choice have no such default.
"""

import re
from collections.abc import Callable, Collection, Container, Mapping
from contextlib import suppress
from datetime import timedelta
from functools import cache, partial
from types import UnionType
from typing import Annotated, Any, Final, Literal, Union, cast, get_args, get_origin, get_type_hints

import msgspec

from kafkawire.durations import DURATION_EXAMPLES, duration_ms, duration_seconds
from kraft.client.errors import SettingsError
from kraft.sdk.errors import UsageError

NOT_GIVEN: Final = object()
"""The value of empty text."""

_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "on", "1"), True),
    **dict.fromkeys(("false", "no", "off", "0"), False),
}


class OptionTextError(ValueError):
    """Text does not fit an option's type. The message names the expected text, and never quotes the value."""


def options_from_text[Options: Mapping[str, Any]](
    options: Options,
    declaration: type,
    error: Callable[[str], Exception] = SettingsError,
    *,
    skipped: Container[str] = (),
) -> Options:
    """Copy `options`, with all text read by the types of the TypedDict `declaration`; raises `error`.

    The `skipped` options, and options that the declaration lacks, pass unchanged.
    """
    kinds = declared_types(declaration)
    understood = {}
    for name, given in options.items():
        is_read = name in kinds and name not in skipped
        try:
            value = value_from_text(name, given, kinds[name]) if is_read else given
        except OptionTextError as expected:
            raise error(f"{name}={given!r} is wrong. Pass {expected}.") from None
        if value is not NOT_GIVEN:
            understood[name] = value
    return cast(Options, understood)


def switch_from_text(name: str, given: object) -> bool:
    """A boolean argument that is off by default; raises UsageError."""
    try:
        value = value_from_text(name, given, bool)
    except OptionTextError as expected:
        raise UsageError(f"{name}={given!r} is wrong. Pass {expected}.") from None
    return value is not NOT_GIVEN and bool(value)


@cache
def declared_types(declaration: type) -> Mapping[str, object]:
    """The type of each option of a TypedDict."""
    return get_type_hints(declaration)


def value_from_text(name: str, value: object, kind: object) -> object:
    """The value of the option `name`, or NOT_GIVEN; raises OptionTextError."""
    if not isinstance(value, str):
        return value
    alternatives = _alternatives(kind)
    choices = [
        choice
        for alternative in alternatives
        if get_origin(alternative) is Literal
        for choice in get_args(alternative)
    ]
    text = value.strip()
    for choice in choices:
        if text.lower() == choice.lower():
            return choice
    expected = [f"one of {', '.join(choices)}"] if choices else []
    reader = _reader_of(name, alternatives)
    if reader is not None:
        read, description = reader
        with suppress(ValueError, msgspec.MsgspecError):
            return read(text) if text else NOT_GIVEN
        expected.append(description)
    elif str in alternatives or not choices:
        return value
    raise OptionTextError(", or ".join(expected))


def _alternatives(kind: object) -> list[object]:
    """The members of a union, without their constraints."""
    if get_origin(kind) is Annotated:
        return _alternatives(get_args(kind)[0])
    if get_origin(kind) in (Union, UnionType):
        return [alternative for member in get_args(kind) for alternative in _alternatives(member)]
    return [kind]


def _reader_of(name: str, alternatives: list[object]) -> tuple[Callable[[str], object], str] | None:
    """The function that reads an option's text, with the words for such text. None for `str` and objects."""
    if timedelta in alternatives:
        return duration_seconds, f"seconds, or a duration like {DURATION_EXAMPLES}"
    if str in alternatives:
        return None
    if bool in alternatives:
        return _boolean, "true or false"
    if name.endswith("_ms"):
        return _milliseconds, f"milliseconds, or a duration like {DURATION_EXAMPLES}"
    if float in alternatives:
        return float, "a number"
    if int in alternatives:
        return _integer, "a whole number"
    for alternative in alternatives:
        container = get_origin(alternative)
        if isinstance(container, type) and issubclass(container, Mapping):
            return _mapping, "a dict, a JSON object, or text like a=1,b=2"
        if isinstance(container, type) and issubclass(container, Collection):
            return partial(_items, name, get_args(alternative)[0]), "a list, or comma-separated items"
    return None


def _boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise ValueError(text)
    return _BOOLEANS[text.lower()]


def _integer(text: str) -> int:
    """Also reads `5.0` and `1e6`, which YAML and templates make of whole numbers."""
    with suppress(ValueError):
        return int(text)
    if not float(text).is_integer():
        raise ValueError(text)
    return int(float(text))


def _milliseconds(text: str) -> float:
    for read in (_integer, float):
        with suppress(ValueError):
            return read(text)
    return duration_ms(text)


def _items(name: str, kind: object, text: str) -> list[object]:
    inner = text[1:-1] if re.fullmatch(r"\[.*\]|\(.*\)", text) else text
    items = (item.strip().strip("\"'") for item in inner.split(","))
    return [value_from_text(name, item, kind) for item in items if item]


def _mapping(text: str) -> dict[str, Any]:
    if text.startswith("{"):
        return msgspec.json.decode(text, type=dict[str, Any])
    pairs = (item.split("=", 1) for item in text.split(",") if item.strip())
    return {key.strip(): value.strip() for key, value in pairs}

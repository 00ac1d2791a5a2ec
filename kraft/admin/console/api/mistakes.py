"""Words a failed validation for the user of a form: the field, and what the field takes."""

import re
from typing import Final

import msgspec
from msgspec import inspect

_FIELD: Final = re.compile(r"(?:at `\$\.|required field `)(\w+)")


def described_mistake(arguments: type, error: msgspec.ValidationError) -> str:
    """A clause such as "user takes 1 to 249 characters"."""
    struct = inspect.type_info(arguments)
    assert isinstance(struct, inspect.StructType)
    found = _FIELD.search(str(error))
    for field in struct.fields:
        if found and field.encode_name == found[1]:
            return f"{field.encode_name} takes {_values_of(field.type)}"
    return str(error)


def _values_of(kind: inspect.Type) -> str:
    match kind:
        case inspect.Metadata():
            return _values_of(kind.type)
        case inspect.UnionType():
            alternatives = (member for member in kind.types if not isinstance(member, inspect.NoneType))
            return " or ".join(map(_values_of, alternatives))
        case inspect.StrType(pattern=str(pattern)):
            return f"text that matches {pattern}"
        case inspect.StrType():
            return f"text{_limits(kind.min_length, kind.max_length, ' characters')}"
        case inspect.IntType(ge=int(least), le=int(most)):
            return f"a whole number from {least:,} to {most:,}"
        case inspect.IntType():
            return f"a whole number{_limits(kind.ge, kind.le)}"
        case inspect.FloatType():
            return "a number"
        case inspect.BoolType():
            return "true or false"
        case inspect.EnumType():
            return f"one of {', '.join(str(member.value) for member in kind.cls)}"
        case inspect.LiteralType():
            return f"one of {', '.join(map(str, kind.values))}"
        case inspect.CollectionType():
            limits = _limits(kind.min_length, kind.max_length, " items")
            return f"a list{limits}, each {_values_of(kind.item_type)}"
        case inspect.DictType():
            limits = _limits(kind.min_length, kind.max_length, " names")
            return f"an object{limits}, each with {_values_of(kind.value_type)}"
    return "an object"


def _limits(least: int | None, most: int | None, unit: str = "") -> str:
    if most is None:
        return f" of at least {least:,}{unit}" if least else ""
    return f" of at most {most:,}{unit}" if least is None else f" of {least:,} to {most:,}{unit}"

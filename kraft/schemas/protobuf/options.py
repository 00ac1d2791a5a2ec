"""Prints the names and values of options, including custom options."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.text_encoding import CEscape

from kraft.schemas.limits import checked_size
from kraft.schemas.protobuf.compiling import Compiled
from kraft.schemas.protobuf.descriptors import enums_of, messages_of
from kraft.schemas.protobuf.dialect import META_OPTION
from kraft.schemas.schema import InvalidSchemaError

_ESCAPES: Final = {code: CEscape(bytes([code]), as_utf8=False) for code in (*range(32), *b'"\\\x7f')}


def quoted(text: str | bytes) -> str:
    """A string literal."""
    return f'"{CEscape(text, as_utf8=False) if isinstance(text, bytes) else text.translate(_ESCAPES)}"'


def indented(text: str) -> str:
    """The text, one level deeper. Raises InvalidSchemaError as soon as a part exceeds a schema's size."""
    checked_size(text)
    return "  " + text.replace("\n", "\n  ").replace("\n  \n", "\n\n")


def listed(brackets: str, items: Sequence[str]) -> str:
    """The items between a pair of brackets, each item on its own line."""
    return "\n".join((brackets[0], indented(",\n".join(items)), brackets[1])) if items else brackets


class OptionPrinter:
    """Prints options with the extensions that a file declares or imports."""

    def __init__(self, compiled: Compiled) -> None:
        self._pool = compiled.pool
        self._is_extensible = any(file.name == "google/protobuf/descriptor.proto" for file in compiled.files)
        self._inner_names: set[str] = set()
        """Names that can hide a package of the same name."""
        if self._is_extensible:
            for file in compiled.files:
                self._inner_names.update(file.package.split(".")[1:])
                self._inner_names.update(
                    name.rpartition(".")[2] for name in (*messages_of(file), *enums_of(file))
                )

    def assignments(self, options: Message) -> Iterator[tuple[int, str]]:
        """The field number and the text `name = value` of each option."""
        if self._is_extensible and (content := options.SerializePartialToString()):
            try:
                kind = self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name)
                options = GetMessageClass(kind).FromString(content)
            except DecodeError, KeyError:
                raise InvalidSchemaError("an option is malformed or too deeply nested") from None
        for field, value in options.ListFields():
            for item in [value] if _is_single(value) else value:
                yield field.number, f"{self._name(field)} = {_value(field, item)}"

    def _name(self, field: Any) -> str:
        if not field.is_extension:
            return str(field.name)
        first, dot, _ = field.full_name.partition(".")
        is_clear = re.fullmatch(META_OPTION, field.full_name) or (dot and first not in self._inner_names)
        return f"({field.full_name})" if is_clear else f"(.{field.full_name})"


def _is_single(value: object) -> bool:
    return isinstance(value, Message | str | bytes | int | float)


def _value(field: Any, value: Any) -> str:
    if isinstance(value, Message):
        return listed("{}", [_member(*member) for member in value.ListFields()])
    if isinstance(value, Mapping):
        keys, values = field.message_type.fields
        pairs = ([_member(keys, key), _member(values, value[key])] for key in sorted(value, key=str))
        return listed("[]", [listed("{}", pair) for pair in pairs])
    if not _is_single(value):
        return listed("[]", [_value(field, item) for item in value])
    if field.enum_type and value in field.enum_type.values_by_number:
        return str(field.enum_type.values_by_number[value].name)
    return quoted(value) if isinstance(value, str | bytes) else str(value).lower()


def _member(field: Any, value: Any) -> str:
    name = f"[{field.full_name}]" if field.is_extension else field.name
    return f"{name}: {_value(field, value)}"

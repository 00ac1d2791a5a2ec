"""Chooses the keys under which the fields of pydantic models are stored, and translates them back.

pydantic writes a field under its serialization alias or its name, and reads the field under its validation
alias. Where the two differ, a model could not read its own records. A model with the setting
`serialize_by_alias` is stored as `model_dump_json` writes it, and its keys are translated when it is read.
Any other model is stored under keys that it reads.

For example, pydantic writes `user_id: int = Field(serialization_alias="userId")` as `userId`, but reads only
`user_id`. With `serialize_by_alias`, the record has `userId`, and `ReadableNames` turns that key into
`user_id` for the model. Without the setting, `StoredNames` sees to it that the record has `user_id`.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Literal, NamedTuple, get_args, get_origin, get_type_hints, is_typeddict

from kraft.sdk.record_types import (
    asked_name,
    has_fields,
    read_names,
    stored_name,
    union_members,
    unreadable_names,
)


class _StoredField(NamedTuple):
    attribute: str
    stored_key: str


class _Fit(NamedTuple):
    """How well a member of a union fits a stored value. The earlier criteria weigh more."""

    has_shape: bool
    """Whether both are objects, or both are lists."""
    has_tags: bool
    """Whether the value agrees with each of the member's literal fields."""
    known_keys: int


class StoredNames:
    """Renames the keys in pydantic's output for the models of a core `schema`. False if no key changes."""

    def __init__(self, schema: object, *, by_alias: bool) -> None:
        self._fields = {model: _stored_fields(model, by_alias=by_alias) for model in models_in(schema)}

    def __bool__(self) -> bool:
        for fields in self._fields.values():
            if any(written_key != field.stored_key for written_key, field in fields.items()):
                return True
        return False

    def renamed(self, value: Any, plain: Any) -> Any:
        """Copy `plain`, which is pydantic's dump of `value`, with the stored keys.

        Only `value` tells which model a part of the dump belongs to, so both are walked side by side. A
        collection whose dump has another length has a serializer of its own, and stays as it is.
        """
        if _is_root_model(value):
            return self.renamed(value.root, plain)
        if isinstance(plain, list | tuple) and isinstance(value, list | tuple | deque | set | frozenset):
            if len(value) != len(plain):
                return plain
            return [self.renamed(item, dumped) for item, dumped in zip(value, plain, strict=True)]
        if not isinstance(plain, dict):
            return plain
        if isinstance(value, Mapping):
            if len(value) != len(plain):
                return plain
            pairs = zip(value.values(), plain.items(), strict=True)
            return {key: self.renamed(item, dumped) for item, (key, dumped) in pairs}
        return self._renamed_object(value, plain)

    def _renamed_object(self, value: Any, plain: dict[str, Any]) -> dict[str, Any]:
        fields = self._fields_of(type(value))
        result = {}
        for key, dumped in plain.items():
            attribute, stored_key = fields.get(key, (key, key))
            result[stored_key] = self.renamed(getattr(value, attribute, None), dumped)
        return result

    def _fields_of(self, cls: type) -> dict[str, _StoredField]:
        """The fields of the class, or of its nearest base class that the schema has."""
        for base in cls.__mro__:
            if base in self._fields:
                return self._fields[base]
        return {}


def _stored_fields(model: Any, *, by_alias: bool) -> dict[str, _StoredField]:
    """A model's fields, by the key that pydantic writes."""
    fields = {}
    for name, field in model.model_fields.items():
        written_key = field.serialization_alias if by_alias and field.serialization_alias else name
        stored_key = asked_name(model, name) or stored_name(model, name, written_key)
        fields[written_key] = _StoredField(name, stored_key)
    for name, field in model.model_computed_fields.items():
        written_key = field.alias if by_alias and field.alias else name
        stored_key = asked_name(model, name) or written_key
        fields[written_key] = _StoredField(name, stored_key)
    return fields


class ReadableNames:
    """Translates stored keys for the models of a core `schema`. False if each model reads its stored keys."""

    def __init__(self, schema: object) -> None:
        self._readable_keys = {model: unreadable_names(model) for model in models_in(schema)}
        """For each model, the key that it reads in place of each stored key that it cannot read."""
        self._cached_field_types: dict[Any, dict[str, Any]] = {}

    def __bool__(self) -> bool:
        return any(self._readable_keys.values())

    def translated(self, kind: Any, plain: Any) -> Any:
        """Copy `plain`, which is a stored value of the type `kind`, with the keys that its models read."""
        if not isinstance(plain, dict | list):
            return plain
        # A stored value does not name its class. A type that is no union has itself as its only member.
        member = max(union_members(kind), key=lambda candidate: self._fit(candidate, plain))
        if _is_root_model(member):
            return self.translated(_root_type(member), plain)
        arguments = [argument for argument in get_args(member) if argument is not Ellipsis]
        if isinstance(plain, list):
            return self._translated_list(arguments, plain)
        field_types = self._field_types(member)
        value_type = arguments[-1] if arguments else Any  # the V of `dict[K, V]`
        result = {}
        for key, part in self._with_readable_keys(member, plain).items():
            result[key] = self.translated(field_types.get(key, value_type), part)
        return result

    def _translated_list(self, arguments: list[Any], plain: list[Any]) -> list[Any]:
        """The type `arguments` are one for each item, as in `tuple[A, B]`, or one for all items."""
        if len(arguments) == len(plain):
            return [self.translated(kind, item) for kind, item in zip(arguments, plain, strict=True)]
        item_type = arguments[0] if arguments else Any
        return [self.translated(item_type, item) for item in plain]

    def _with_readable_keys(self, member: Any, plain: dict[str, Any]) -> dict[str, Any]:
        """Translate the keys of one object.

        A record of 0.20.0 has readable keys already, and one of them may be another field's stored key. Such
        a record is told by the keys that only one of the two forms has.
        """
        readable_keys = self._readable_keys.get(member, {}) if isinstance(member, type) else {}
        only_stored = readable_keys.keys() - readable_keys.values()
        only_readable = set(readable_keys.values()) - readable_keys.keys()
        if only_stored.isdisjoint(plain) and not only_readable.isdisjoint(plain):
            return plain
        return {readable_keys.get(key, key): part for key, part in plain.items()}

    def _fit(self, member: Any, plain: dict[str, Any] | list[Any]) -> _Fit:
        if _is_root_model(member):
            return max(self._fit(root_member, plain) for root_member in union_members(_root_type(member)))
        field_types = self._field_types(member)
        origin = get_origin(member)
        is_container = isinstance(origin, type)
        is_object = bool(field_types) or (is_container and issubclass(origin, Mapping))
        if isinstance(plain, list):
            return _Fit(has_shape=is_container and not is_object, has_tags=True, known_keys=0)
        has_tags = True
        known_keys = 0
        for key, part in self._with_readable_keys(member, plain).items():
            if key in field_types:
                known_keys += 1
                field_type = field_types[key]
                if get_origin(field_type) is Literal and part not in get_args(field_type):
                    has_tags = False
        return _Fit(has_shape=is_object, has_tags=has_tags, known_keys=known_keys)

    def _field_types(self, member: Any) -> dict[str, Any]:
        """The type for each key that a class with fields reads; empty for any other type."""
        if not has_fields(member) and not is_typeddict(member):
            return {}
        if member not in self._cached_field_types:
            types: dict[str, Any] = {}
            self._cached_field_types[member] = types
            is_model = member in self._readable_keys
            if is_model:
                for name, field in member.model_fields.items():
                    for key in read_names(member, name):
                        types[key] = field.annotation
            else:
                # An annotation may name a local class. The check of each sent value then shows a missed key.
                with suppress(NameError):
                    types.update(get_type_hints(member))
        return self._cached_field_types[member]


def _is_root_model(class_or_value: object) -> bool:
    """Whether this is a `RootModel`, which pydantic dumps as its only field, `root`."""
    return bool(getattr(class_or_value, "__pydantic_root_model__", False))


def _root_type(root_model: Any) -> Any:
    return root_model.model_fields["root"].annotation


def models_in(schema: object) -> Iterator[Any]:
    """The pydantic models in a core schema, at any depth."""
    if isinstance(schema, dict):
        if schema.get("type") == "model" and hasattr(schema.get("cls"), "model_fields"):
            yield schema["cls"]
        yield from models_in(list(schema.values()))
    elif isinstance(schema, list | tuple):
        for part in schema:
            yield from models_in(part)

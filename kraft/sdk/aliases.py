"""Chooses the keys under which the fields of pydantic models are stored, and translates them back.

pydantic writes a field under its serialization alias or its name, and reads the field under its validation
alias. Where the two differ, a model could not read its own records. A model with the setting
`serialize_by_alias` is stored as `model_dump_json` writes it, and its keys are translated when it is read.
Any other model is stored under keys that it reads.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Literal, get_args, get_origin, get_type_hints, is_typeddict

from kraft.sdk.record_types import (
    asked_name,
    has_fields,
    read_names,
    stored_name,
    union_members,
    unreadable_names,
)


class StoredNames:
    """Renames the keys in pydantic's output for the models of a core `schema`. False if no key changes."""

    def __init__(self, schema: object, *, by_alias: bool) -> None:
        self._fields: dict[type, dict[str, tuple[str, str]]] = {}
        """The attribute and the stored key for each key that pydantic writes."""
        for model in models_in(schema):
            fields: dict[str, tuple[str, str]] = {}
            self._fields[model] = fields
            for name, field in model.model_fields.items():
                written = (by_alias and field.serialization_alias) or name
                fields[written] = name, asked_name(model, name) or stored_name(model, name, written)
            for name, field in model.model_computed_fields.items():
                written = (by_alias and field.alias) or name
                fields[written] = name, asked_name(model, name) or written

    def __bool__(self) -> bool:
        return any(key != stored for keys in self._fields.values() for key, (_, stored) in keys.items())

    def renamed(self, value: Any, plain: Any) -> Any:
        """Copy `plain`, which is pydantic's dump of `value`, with the stored keys."""
        if getattr(value, "__pydantic_root_model__", False):
            return self.renamed(value.root, plain)
        if isinstance(plain, list | tuple) and isinstance(value, list | tuple | deque | set | frozenset):
            return list(map(self.renamed, value, plain, strict=False)) if len(value) == len(plain) else plain
        if not isinstance(plain, dict):
            return plain
        if isinstance(value, Mapping):
            parts = map(self.renamed, value.values(), plain.values(), strict=False)
            return dict(zip(plain, parts, strict=True)) if len(value) == len(plain) else plain
        fields = next((self._fields[cls] for cls in type(value).__mro__ if cls in self._fields), {})
        result = {}
        for key, part in plain.items():
            name, stored = fields.get(key, (key, key))
            result[stored] = self.renamed(getattr(value, name, None), part)
        return result


class ReadableNames:
    """Translates stored keys for the models of a core `schema`. False if each model reads its stored keys."""

    def __init__(self, schema: object) -> None:
        self._names = {model: unreadable_names(model) for model in models_in(schema)}
        self._types: dict[Any, dict[str, Any]] = {}

    def __bool__(self) -> bool:
        return any(self._names.values())

    def translated(self, kind: Any, plain: Any) -> Any:
        """Copy `plain`, which is a stored value of the type `kind`, with the keys that its models read."""
        if not isinstance(plain, dict | list):
            return plain
        member = max(union_members(kind), key=lambda candidate: self._fit(candidate, plain))
        if getattr(member, "__pydantic_root_model__", False):
            return self.translated(member.model_fields["root"].annotation, plain)
        arguments = [argument for argument in get_args(member) if argument is not Ellipsis]
        if isinstance(plain, list):
            kinds = arguments if len(arguments) == len(plain) else (arguments or [Any])[:1] * len(plain)
            return list(map(self.translated, kinds, plain, strict=False))
        types = self._field_types(member)
        of_values = arguments[-1] if arguments else Any
        pairs = self._with_readable_keys(member, plain).items()
        return {key: self.translated(types.get(key, of_values), part) for key, part in pairs}

    def _with_readable_keys(self, member: Any, plain: dict[str, Any]) -> dict[str, Any]:
        """A record of 0.20.0 has readable keys already, and one of them may be another field's stored key."""
        names = self._names.get(member, {}) if isinstance(member, type) else {}
        has_new_keys = not plain.keys().isdisjoint(names.keys() - names.values())
        has_old_keys = not plain.keys().isdisjoint(set(names.values()) - names.keys())
        if has_old_keys and not has_new_keys:
            return plain
        return {names.get(key, key): part for key, part in plain.items()}

    def _fit(self, member: Any, plain: dict[str, Any] | list[Any]) -> tuple[bool, bool, int]:
        """Ranks the members of a union: by their shape, their literal fields, and their known keys."""
        if getattr(member, "__pydantic_root_model__", False):
            return max(
                self._fit(root_type, plain)
                for root_type in union_members(member.model_fields["root"].annotation)
            )
        origin = get_origin(member)
        types = self._field_types(member)
        is_object = bool(types) or (isinstance(origin, type) and issubclass(origin, Mapping))
        if isinstance(plain, list):
            return isinstance(origin, type) and not is_object, True, 0
        known = {key: part for key, part in self._with_readable_keys(member, plain).items() if key in types}
        tags = (
            part in get_args(types[key]) for key, part in known.items() if get_origin(types[key]) is Literal
        )
        return is_object, all(tags), len(known)

    def _field_types(self, member: Any) -> dict[str, Any]:
        """The type for each key that a class with fields reads; empty for any other type."""
        if not has_fields(member) and not is_typeddict(member):
            return {}
        if member not in self._types:
            types: dict[str, Any] = {}
            self._types[member] = types
            if member in self._names:
                for name, field in member.model_fields.items():
                    types |= dict.fromkeys(read_names(member, name), field.annotation)
            else:
                with suppress(NameError):  # a local name; the check of each sent value shows a miss
                    types |= get_type_hints(member)
        return self._types[member]


def models_in(schema: object) -> Iterator[Any]:
    """The pydantic models in a core schema, at any depth."""
    if isinstance(schema, dict):
        if schema.get("type") == "model" and hasattr(schema.get("cls"), "model_fields"):
            yield schema["cls"]
        yield from models_in(list(schema.values()))
    elif isinstance(schema, list | tuple):
        for part in schema:
            yield from models_in(part)

"""Stores each field of a pydantic model under a key that the model reads.

pydantic writes a field under its serialization alias or its name, and reads the field under its validation
alias. Where the two differ, a model could not read its own records.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any

from kraft.sdk.record_types import stored_name


class StoredNames:
    """Renames the keys in pydantic's output for the models of a core `schema`. False if no key changes."""

    def __init__(self, schema: object, *, by_alias: bool) -> None:
        self._fields: dict[type, dict[str, tuple[str, str]]] = {}
        """The attribute and the stored key for each key that pydantic writes."""
        for model in models_in(schema):
            self._fields[model] = fields = {}
            for name, field in model.model_fields.items():
                written = (by_alias and field.serialization_alias) or name
                fields[written] = name, stored_name(model, name, written)

    def __bool__(self) -> bool:
        return any(key != stored for each in self._fields.values() for key, (_, stored) in each.items())

    def renamed(self, value: Any, plain: Any) -> Any:
        """Copy `plain`, which is pydantic's dump of `value`, with the stored keys."""
        if getattr(value, "__pydantic_root_model__", False):
            return self.renamed(value.root, plain)
        if isinstance(plain, list | tuple) and isinstance(value, list | tuple | deque | set | frozenset):
            return list(map(self.renamed, value, plain)) if len(value) == len(plain) else plain
        if not isinstance(plain, dict):
            return plain
        if isinstance(value, Mapping):
            parts = map(self.renamed, value.values(), plain.values())
            return dict(zip(plain, parts, strict=True)) if len(value) == len(plain) else plain
        fields = next((self._fields[each] for each in type(value).__mro__ if each in self._fields), {})
        result = {}
        for key, part in plain.items():
            name, stored = fields.get(key, (key, key))
            result[stored] = self.renamed(getattr(value, name, None), part)
        return result


def models_in(schema: object) -> Iterator[Any]:
    """The pydantic models in a core schema, at any depth."""
    if isinstance(schema, dict):
        if schema.get("type") == "model" and hasattr(schema.get("cls"), "model_fields"):
            yield schema["cls"]
        yield from models_in(list(schema.values()))
    elif isinstance(schema, list | tuple):
        for each in schema:
            yield from models_in(each)

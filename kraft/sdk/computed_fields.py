"""Stores the computed fields of pydantic models, and leaves them out when a model is read.

With `round_trip=True`, pydantic writes what a model can read, but omits computed fields. A model with
`extra="forbid"` would refuse such a field, and one with `extra="allow"` would keep a stale copy.
"""

from collections.abc import Callable, Iterator
from copy import deepcopy
from typing import Any, Final

from kraft.sdk.round_trip import parts_of

_UNKNOWN_KEY: Final = ("extra_forbidden", "unexpected_keyword_argument")


class ComputedFields:
    """The computed fields in a core `schema`, at any depth. False if there are none."""

    def __init__(self, schema: object) -> None:
        self._keys = frozenset(_computed_keys(schema))

    def __bool__(self) -> bool:
        return bool(self._keys)

    def added(self, readable: Any, full: Any) -> Any:
        """Copy a value's `readable` dump, with the computed fields of its `full` dump."""
        if isinstance(readable, dict) and isinstance(full, dict):
            computed = {key: part for key, part in full.items() if key in self._keys - readable.keys()}
            return {key: self.added(part, full.get(key)) for key, part in readable.items()} | computed
        if (
            isinstance(readable, list | tuple)
            and isinstance(full, list | tuple)
            and len(readable) == len(full)
        ):
            return list(map(self.added, readable, full, strict=False))
        return readable

    def validated(self, validate: Callable[[Any], Any], stored: Any) -> Any:
        """Validate JSON bytes or a plain value without the computed fields; raises ValidationError."""
        from pydantic import ValidationError
        from pydantic_core import from_json, to_json

        try:
            value = validate(stored)
        except ValidationError as error:
            unknown = [mistake["loc"] for mistake in error.errors() if mistake["type"] in _UNKNOWN_KEY]
            if not (refused := [location for location in unknown if location[-1] in self._keys]):
                raise
            plain = from_json(stored) if isinstance(stored, bytes) else deepcopy(stored)
            for location in refused:
                _remove(plain, location)
            value = validate(to_json(plain) if isinstance(stored, bytes) else plain)
        self._drop_extras(value)
        return value

    def _drop_extras(self, value: Any) -> None:
        if extra := getattr(value, "__pydantic_extra__", None):
            for name, field in type(value).model_computed_fields.items():
                for key in extra.keys() & {name, field.alias}:
                    del extra[key]
                    value.__pydantic_fields_set__.discard(key)
        for part in parts_of(value).values():
            self._drop_extras(part)


def _remove(plain: Any, location: tuple[int | str, ...]) -> None:
    """Delete the key at pydantic's location of a mistake. A location also names the members of unions."""
    for step in location[:-1]:
        if isinstance(plain, dict):
            plain = plain.get(step, plain)
        elif isinstance(plain, list) and isinstance(step, int):
            plain = plain[step]
    if isinstance(plain, dict):
        plain.pop(location[-1], None)


def _computed_keys(schema: object) -> Iterator[str]:
    if isinstance(schema, dict):
        if schema.get("type") == "computed-field":
            yield from filter(None, (schema["property_name"], schema.get("alias")))
        yield from _computed_keys(list(schema.values()))
    elif isinstance(schema, list | tuple):
        for part in schema:
            yield from _computed_keys(part)

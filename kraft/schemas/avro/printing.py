"""Prints an Avro schema as Java's `Schema.toString` does. A type is defined at its first use."""

from collections.abc import Iterable
from typing import Any, Final

from kraft.schemas.avro.parser import FIELD_KEYS, INNER_KEYS, own_keys
from kraft.schemas.avro.types import NAMED, PRIMITIVES, AvroTypes, Definition, namespace_of, short_name
from kraft.schemas.json_text import TOO_DEEP, check_nesting, print_json, with_sorted_keys
from kraft.schemas.limits import MAX_NESTING, Budget
from kraft.schemas.schema import InvalidSchemaError

_KINDS: Final = frozenset((*PRIMITIVES, *NAMED, *INNER_KEYS, "union"))


def print_avro(types: AvroTypes, referenced: Iterable[str], *, sorts: bool) -> str:
    """The text, in which `referenced` types stay names. `sorts` orders properties and aliases."""
    document = _Printer(types, referenced, sorts=sorts).document(types.root, "", 0)
    check_nesting(document, Budget())
    return print_json(document)


class _Printer:
    def __init__(self, types: AvroTypes, referenced: Iterable[str], *, sorts: bool) -> None:
        self._named = types.named
        self._known = {*referenced, *PRIMITIVES}
        self._sorts = sorts

    def document(self, schema: Any, space: str, depth: int) -> Any:
        if depth > MAX_NESTING:  # a flat text gets deep if each type uses the next
            raise InvalidSchemaError(TOO_DEEP)
        if isinstance(schema, list):
            return [self.document(branch, space, depth + 1) for branch in schema]
        if isinstance(schema, str):
            return _relative(schema, space) if schema in self._known else self._defined(schema, space, depth)
        shown = self._ordered(schema, own_keys(schema["type"]))
        if key := INNER_KEYS.get(schema["type"]):
            shown[key] = self.document(schema[key], space, depth + 1)
        return shown

    def _defined(self, name: str, outer_space: str, depth: int) -> Definition:
        self._known.add(name)
        rest = self._ordered(self._named[name], own_keys(self._named[name]["type"]))
        shown = {"type": rest.pop("type"), "name": short_name(rest.pop("name"))}
        if (space := namespace_of(name)) != outer_space:
            shown["namespace"] = space
        if "fields" in rest:
            rest["fields"] = [
                self._ordered(field, FIELD_KEYS) | {"type": self.document(field["type"], space, depth + 3)}
                for field in rest["fields"]
            ]
        if aliases := rest.pop("aliases", None):
            rest["aliases"] = list(dict.fromkeys(_relative(alias, space) for alias in aliases))
        return shown | rest

    def _ordered(self, given: Definition, reserved: frozenset[str]) -> Definition:
        if not self._sorts:
            return dict(given)
        own = {key: value for key, value in given.items() if key in reserved}
        if "aliases" in own:
            own["aliases"] = sorted(own["aliases"])
        if "default" in own:
            own["default"] = with_sorted_keys(own["default"])
        return own | {key: with_sorted_keys(given[key]) for key in sorted(given.keys() - reserved)}


def _relative(name: str, space: str) -> str:
    return short_name(name) if namespace_of(name) == space and short_name(name) not in _KINDS else name

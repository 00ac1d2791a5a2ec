"""Checks documents against a JSON Schema. Needs the extra `json-schema`.

The registry's own parser reads the schema, so a check has the drafts, anchors and references by which the
registry has accepted the schema. jsonschema then applies the parsed constraints, in the terms of draft
2020-12. Numbers are exact: 19.99 is a multiple of 0.01.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

import jsonschema
from referencing import Registry
from referencing.exceptions import Unresolvable

from kraft.schemas.documents import read_document
from kraft.schemas.json_schema.nodes import NOTHING, Constant, Node, constant
from kraft.schemas.json_schema.parser import Parser
from kraft.schemas.json_schema.python_patterns import PythonPattern, python_pattern
from kraft.schemas.json_text import print_json
from kraft.schemas.schema import InvalidSchemaError

_FOR_THE_REST: Final = ("additionalProperties", "unevaluatedProperties", "items", "unevaluatedItems")
"""The keywords for which jsonschema explains `false` best."""
_DECIMAL: Final = re.compile(r"Decimal\('([-+.0-9E]+)'\)")


def text_checker(text: str, referenced: Mapping[str, str], *, is_stored: bool) -> Callable[[bytes], str]:
    """Make a function that returns a valid document as text, and raises ValueError for any other document.

    Raises InvalidSchemaError. A schema that `is_stored` in a registry loses its invalid keywords. A `$ref`
    without a target fails only the documents that need the target.
    """
    text = text.removeprefix("\ufeff")
    parser = Parser()
    try:
        if not is_stored:
            Parser().add("", text, is_stored=False)
        for name, referenced_text in referenced.items():
            parser.add(name, referenced_text.removeprefix("\ufeff"), is_stored=True)
        _, root = parser.add("", text, is_stored=True)
        parser.link(is_stored=True)
        if not parser.dynamic_scopes.references:
            parser.simplify()
        root = parser.dynamic_scopes.resolved(root)
        subschemas = _Subschemas()
        # The default registry would download references.
        validator = _Validator(subschemas.of_root(root), registry=Registry[Any]())
    except InvalidSchemaError as error:
        raise InvalidSchemaError(f"The JSON Schema is invalid: {error}") from None

    def checked(body: bytes) -> str:
        document = read_document(body)
        own_validator = validator
        if subschemas.needs_property_names:
            own_validator = validator.evolve(schema=_Subschemas(_property_names(document)).of_root(root))
        try:
            mistake = jsonschema.exceptions.best_match(own_validator.iter_errors(document))
        except Unresolvable as error:
            raise ValueError(f"the schema refers to the unknown {error.ref}") from error
        if mistake is not None:
            reason = _DECIMAL.sub(r"\1", mistake.message)
            raise ValueError(f"{reason} - at `{mistake.json_path}`")
        return body.decode()

    return checked


def _property_names(document: object) -> set[str]:
    """The names in all objects of a document."""
    names: set[str] = set()
    waiting = [document]
    while waiting:
        match waiting.pop():
            case dict() as members:
                names.update(members)
                waiting += members.values()
            case list() as items:
                waiting += items
    return names


class _Subschema(dict[str, Any]):
    """Subschemas may contain themselves, so a message shows only the plain keywords."""

    def __repr__(self) -> str:
        parts = (f"{key!r}: {'…' if _has_subschemas(value) else repr(value)}" for key, value in self.items())
        return f"{{{', '.join(parts)}}}"


def _has_subschemas(value: object) -> bool:
    return isinstance(value, dict) or (isinstance(value, list) and any(map(_has_subschemas, value)))


class _Enum(frozenset[Constant]):
    def __repr__(self) -> str:
        texts = (value if kind in ("array", "object") else print_json(value) for kind, value in self)
        return f"[{', '.join(sorted(texts))}]"


class _Subschemas:
    """Turns the graph of nodes into a graph of jsonschema's dictionaries, without recursion.

    jsonschema matches `patternProperties` with `re` in several places. A pattern that `re` refuses is
    therefore replaced by a list of the `property_names` that it matches. Such a graph serves one document.
    """

    def __init__(self, property_names: Collection[str] = ()) -> None:
        self.needs_property_names = False
        self._property_names = property_names
        self._made: dict[Node, _Subschema] = {}
        self._unfilled: list[Node] = []

    def of_root(self, root: Node) -> _Subschema:
        subschema = self._of(root)
        while self._unfilled:
            node = self._unfilled.pop()
            self._made[node].update({key: self._keyword(key, value) for key, value in node.keywords.items()})
        return subschema

    def _of(self, node: Node) -> _Subschema:
        if node not in self._made:
            self._made[node] = _Subschema()
            self._unfilled.append(node)
        return self._made[node]

    def _keyword(self, key: str, value: Any) -> Any:
        match key, value:
            case "enum", _:
                return _Enum(value)
            case "type", _:
                return sorted(value - {"integer"} if "number" in value else value)
            case "pattern", _:
                return python_pattern(value)
            case "patternProperties", _:
                return {self._names_pattern(pattern): self._of(inner) for pattern, inner in value.items()}
            case _, Node() if value is NOTHING and key in _FOR_THE_REST:
                return False
        return self._converted(value)

    def _names_pattern(self, pattern: str) -> PythonPattern:
        translated = python_pattern(pattern)
        if not translated.needs_regex:
            return translated
        self.needs_property_names = True
        matching = [rf"\A{re.escape(name)}\Z" for name in self._property_names if translated.search(name)]
        # The comment keeps two patterns apart that match the same names. `(?!)` matches nothing.
        listing = PythonPattern("|".join([f"(?#{pattern.encode(errors='replace').hex()})(?!)", *matching]))
        listing.original = pattern
        return listing

    def _converted(self, value: Any) -> Any:
        match value:
            case Node():
                return self._of(value)
            case dict():
                return {name: self._converted(member) for name, member in value.items()}
            case list():
                return list(map(self._converted, value))
            case frozenset():
                return sorted(value)
        return value


def _enum(validator: Any, allowed: Any, instance: Any, schema: Any) -> Iterator[jsonschema.ValidationError]:
    if not isinstance(allowed, _Enum):  # in a metaschema, which a `$ref` may name
        yield from _STANDARD["enum"](validator, allowed, instance, schema)
    elif constant(instance) not in allowed:
        yield jsonschema.ValidationError(f"{instance!r} is not one of {allowed!r}")


def _type(validator: Any, kinds: Any, instance: Any, schema: Any) -> Iterator[jsonschema.ValidationError]:
    if kinds:
        yield from _STANDARD["type"](validator, kinds, instance, schema)
    else:
        yield jsonschema.ValidationError(f"the schema allows no value here, and got {instance!r}")


def _pattern(validator: Any, pattern: Any, instance: Any, _: Any) -> Iterator[jsonschema.ValidationError]:
    is_translated = isinstance(pattern, PythonPattern)  # a metaschema's own patterns are not
    search = pattern.search if is_translated else re.compile(pattern).search
    if validator.is_type(instance, "string") and not search(instance):
        yield jsonschema.ValidationError(f"{instance!r} does not match {pattern!r}")


def _multiple_of(validator: Any, step: Any, instance: Any, _: Any) -> Iterator[jsonschema.ValidationError]:
    if validator.is_type(instance, "number") and Fraction(instance) % Fraction(step):
        yield jsonschema.ValidationError(f"{instance} is not a multiple of {step}")


def _is_integer(_: object, instance: Any) -> bool:
    return type(instance) is int or (isinstance(instance, Decimal) and instance == int(instance))


_STANDARD: Final[Any] = jsonschema.Draft202012Validator.VALIDATORS
_Validator: Final[Any] = jsonschema.validators.extend(  # type: ignore[no-untyped-call]
    jsonschema.Draft202012Validator,
    {"enum": _enum, "type": _type, "pattern": _pattern, "multipleOf": _multiple_of},
    type_checker=jsonschema.Draft202012Validator.TYPE_CHECKER.redefine("integer", _is_integer),
)

"""Checks keywords against their draft's metaschema, and translates them to draft 2020-12."""

import json
import re
from collections.abc import Iterable
from copy import copy
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

import jsonschema
from referencing.jsonschema import specification_with

from kraft.schemas.json_schema.nodes import KINDS
from kraft.schemas.json_text import quoted
from kraft.schemas.limits import Budget
from kraft.schemas.schema import InvalidSchemaError

_VALIDATORS: Final[dict[int, Any]] = {
    4: jsonschema.Draft4Validator,
    6: jsonschema.Draft6Validator,
    7: jsonschema.Draft7Validator,
    2019: jsonschema.Draft201909Validator,
    2020: jsonschema.Draft202012Validator,
}
_DRAFT_URI: Final = re.compile(r"https?://json-schema\.org/draft(?:-0([467])|/(2019)-09|/(2020)-12)/schema#?")
SCHEMA_MAPS: Final = ("properties", "patternProperties", "dependentSchemas", "definitions", "$defs")
_MAPS: Final = (*SCHEMA_MAPS, "dependencies", "dependentRequired")
_LONGEST_OUTLINE: Final = 200
"""No valid keyword has a longer outline."""
_ADDED: Final = {
    4: "title description default definitions dependencies required exclusiveMinimum exclusiveMaximum",
    6: "$id",
    7: "then else",
    2019: "$defs $anchor minContains maxContains",
    2020: "$dynamicAnchor",
}
"""The keywords that a draft brought, and for which jsonschema may have no function of their own."""
_VOCABULARIES: Final = {
    "validation": "type const enum multipleOf maximum exclusiveMaximum minimum exclusiveMinimum maxLength "
    "minLength pattern maxItems minItems uniqueItems maxContains minContains maxProperties minProperties "
    "required dependentRequired",
    "applicator": "prefixItems items additionalItems contains additionalProperties properties "
    "patternProperties dependentSchemas propertyNames if then else allOf anyOf oneOf not",
    "unevaluated": "unevaluatedItems unevaluatedProperties",
}
"""The keywords that a metaschema turns off by leaving their vocabulary out."""


def draft_number(uri: object) -> int | None:
    """The draft that a `$schema` names."""
    found = _DRAFT_URI.fullmatch(uri) if isinstance(uri, str) else None
    return int("".join(found.groups(""))) if found else None


class Draft:
    """One draft, during one parse.

    jsonschema takes up to a millisecond for a subschema, and recurses. It therefore sees each keyword alone
    and in outline, and each outline once.
    """

    def __init__(self, number: int, budget: Budget) -> None:
        validator = _VALIDATORS[number]
        self.number = number
        self.specification = specification_with(validator.META_SCHEMA["$schema"])
        added = " ".join(words for since, words in _ADDED.items() if since <= number).split()
        self._keywords = {*validator.VALIDATORS, *added, "id" if number == 4 else "$id"}
        self._budget = budget
        self._seen: set[str] = set()

    def limited_to(self, vocabulary_uris: Iterable[str]) -> Draft:
        """This draft with only the vocabularies that a metaschema lists in `$vocabulary`."""
        listed = {uri.rpartition("/vocab/")[2] for uri in vocabulary_uris}
        if self.number == 2019 and "applicator" in listed:  # draft 2020-12 has split this vocabulary
            listed.add("unevaluated")
        unlisted = " ".join(keywords for name, keywords in _VOCABULARIES.items() if name not in listed)
        limited = copy(self)
        limited._keywords = self._keywords.difference(unlisted.split())
        return limited

    def valid_keywords(self, given: dict[str, Any], place: str, *, is_stored: bool) -> dict[str, Any]:
        """The keywords that this draft knows. A stored schema loses an invalid keyword; others raise."""
        valid = {}
        for key, value in given.items():
            if key not in self._keywords:
                continue
            if self._is_valid(key, value):
                valid[key] = value
            elif not is_stored:
                raise InvalidSchemaError(
                    f'draft {self.number} does not allow {quoted(value)} as "{key}" at {quoted(place)}'
                )
        return valid

    def _is_valid(self, key: str, value: Any) -> bool:
        if key in ("$ref", "format"):  # draft 4's metaschema may lack these
            return isinstance(value, str)
        if (key == "enum" and isinstance(value, list)) or (key, value) == ("required", []):
            return True  # generators write empty lists for draft 4 too
        if key in _MAPS and isinstance(value, dict):
            return all(self._allows(key, {"x": member}) for member in _outline(list(value.values())))
        return key in ("default", "const") or self._allows(key, _outline(value))

    def _allows(self, key: str, outline: object) -> bool:
        text = json.dumps({key: outline})
        if text not in self._seen:
            self._seen.add(text)
            self._budget.spend(500 + 20 * len(text))
        return len(text) <= _LONGEST_OUTLINE and _fits_metaschema(self.number, text)

    def modernize(self, keywords: dict[str, Any]) -> None:
        """Rewrite valid keywords for draft 2020-12."""
        rest = keywords.pop("additionalItems", None)
        if isinstance(keywords.get("items"), list):
            keywords["prefixItems"] = keywords.pop("items")
            if rest is not None:  # even `true` would hide the further items from `unevaluatedItems`
                keywords["items"] = rest
        for name, dependency in keywords.pop("dependencies", {}).items():
            key = "dependentRequired" if isinstance(dependency, list) else "dependentSchemas"
            if self.number < 2019:
                keywords.setdefault(key, {})[name] = dependency
        if self.number == 4:
            for bound, flag in (("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")):
                if keywords.pop(flag, False) and bound in keywords:
                    keywords[flag] = keywords.pop(bound)


@lru_cache(maxsize=1000)
def _fits_metaschema(number: int, text: str) -> bool:
    validator = _VALIDATORS[number]
    # In draft 4, `exclusiveMinimum` needs a `minimum`.
    return bool(validator(validator.META_SCHEMA).is_valid({"minimum": 0, "maximum": 0, **json.loads(text)}))


def _outline(value: Any, depth: int = 0) -> Any:
    """A small value that is as valid as the given value, apart from subschemas and duplicates."""
    match value:
        case dict():
            return {}
        case list():
            outlines = (_outline(item, depth + 1) for item in (value if depth < 2 else ()))
            return list({repr(outline): outline for outline in outlines}.values())
        case str():
            return value if value in KINDS else "x"
        case int() | Decimal() if not isinstance(value, bool):
            sign = (value > 0) - (value < 0)
            return sign if value == int(value) else sign / 2
    return value

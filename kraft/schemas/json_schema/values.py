"""Describes the values that fit several nodes at once. Each statement holds for all of those values."""

import math
from functools import cached_property
from typing import Any, Final

from kraft.schemas.json_schema.nodes import KINDS, NUMBERS, Constant, Node, flattened
from kraft.schemas.limits import Budget

_NULL_AND_BOOLEANS: Final = {("null", None), ("boolean", True), ("boolean", False)}
_NUMERIC_BOUNDS: Final = ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum")


class Values:
    """The kinds, constants and bounds that flattened nodes allow. Unions and conditions are left out."""

    def __init__(self, nodes: tuple[Node, ...], budget: Budget) -> None:
        self.nodes = nodes
        self._budget = budget
        self.kinds = KINDS.intersection(*self.stated("type"))
        self.constants: frozenset[Constant] | None = None
        """All possible values, if they can be listed."""
        enums = self.stated("enum")
        if not enums and self.kinds <= {"null", "boolean"}:
            enums = [_NULL_AND_BOOLEANS]
        if enums:
            in_all_enums = frozenset(enums[0]).intersection(*enums[1:])
            listed = frozenset((kind, value) for kind, value in in_all_enums if kind in self.kinds)
            self.constants = listed
            self.kinds = frozenset(kind for kind, _ in listed)

    def stated(self, key: str) -> list[Any]:
        """The values that the nodes have for a keyword."""
        found = [node.keywords[key] for node in self.nodes if key in node.keywords]
        sizes = (len(value) for value in found if isinstance(value, dict | list | frozenset))
        self._budget.spend(1 + len(self.nodes) + sum(sizes))
        return found

    def listed(self, *kinds: str) -> list[Any]:
        """All possible values of some kinds, or nothing if they cannot be listed."""
        self._budget.spend(len(self.constants or ()))
        return sorted(value for kind, value in self.constants or () if kind in kinds)

    def required(self) -> frozenset[str]:
        """The properties that each object has."""
        return frozenset().union(*self.stated("required"))

    @cached_property
    def tags(self) -> dict[str, frozenset[Constant]]:
        """The constants of the required properties whose values can be listed."""
        by_name = {name: self._property(name).constants for name in sorted(self.required())}
        return {name: constants for name, constants in by_name.items() if constants}

    def keeps(self, key: str, limit: Any) -> bool:
        """Whether the values keep a bound, such as `maxLength` or `exclusiveMinimum`.

        `inclusive` and `exclusive` are the bounds of the same direction that the nodes state. For integers,
        each bound also counts as the nearest inclusive integer: "below 10" keeps the maximum 9.
        """
        is_upper = "max" in key.lower()
        inclusive = self.stated(key)
        exclusive = []
        if key in _NUMERIC_BOUNDS:
            inclusive = self.stated("maximum" if is_upper else "minimum")
            exclusive = self.stated("exclusiveMaximum" if is_upper else "exclusiveMinimum")
            if "number" not in self.kinds:
                inclusive = [math.floor(bound) if is_upper else math.ceil(bound) for bound in inclusive]
                inclusive += [
                    math.ceil(bound) - 1 if is_upper else math.floor(bound) + 1 for bound in exclusive
                ]
        if implied := self._implied(key):
            inclusive.append(max(implied) if is_upper else min(implied))
        if limit in (exclusive if key.startswith("exclusive") else exclusive + inclusive):
            return True
        return any(bound < limit if is_upper else bound > limit for bound in exclusive + inclusive)

    def _implied(self, key: str) -> list[Any]:
        """Numbers or sizes whose extreme is a bound that follows from other keywords."""
        match key:
            case "minLength" | "maxLength" if self.constants:
                return list(map(len, self.listed("string")))
            case "minLength" | "minItems":
                return [0]
            case "minProperties":
                return [len(self.required())]
            case "maxItems":
                closed = [node for node in self.nodes if _is_false(node.keywords.get("items"))]
                return [len(node.keywords.get("prefixItems", ())) for node in closed]
        return self.listed(*NUMBERS) if key in _NUMERIC_BOUNDS else []

    def has_other_tag(self, other: Values) -> bool:
        """Whether a required property tells the objects of both apart."""
        self._budget.spend(sum(map(len, self.tags.values())))
        return any(
            constants.isdisjoint(other.tags.get(name, constants)) for name, constants in self.tags.items()
        )

    def excludes(self, other: Values, *, by_tags: bool = True) -> bool:
        """Whether no value fits both, as far as kinds, constants and required properties show."""
        self._budget.spend(1 + len(self.constants or ()))
        if self.constants is not None and other.constants is not None:
            return self.constants.isdisjoint(other.constants)
        if (common := self.kinds & other.kinds) == {"object"} and by_tags:
            if self.has_other_tag(other):
                return True
            names = sorted(self.required() | other.required())
            return any(self._property(name).excludes(other._property(name), by_tags=False) for name in names)
        return not common

    def _property(self, name: str) -> Values:
        self._budget.spend(len(self.nodes))
        plain = (node.keywords for node in self.nodes if not node.keywords.get("patternProperties"))
        found = (
            keywords.get("properties", {}).get(name, keywords.get("additionalProperties"))
            for keywords in plain
        )
        return Values(flattened(filter(None, found), self._budget), self._budget)


def _is_false(node: Node | None) -> bool:
    return node is not None and node.keywords.get("type") == frozenset()

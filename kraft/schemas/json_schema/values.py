"""Describes the values that fit several nodes at once. Each statement holds for all of those values."""

from __future__ import annotations

import math
from functools import cached_property
from typing import Any, Final

from kraft.schemas.json_schema.nodes import KINDS, NUMBERS, Constant, Node, flattened
from kraft.schemas.limits import Budget

_FEW: Final = {("null", None), ("boolean", True), ("boolean", False)}


class Values:
    """The kinds, constants and bounds that flattened nodes allow. Unions and conditions are left out."""

    def __init__(self, nodes: tuple[Node, ...], budget: Budget) -> None:
        self.nodes = nodes
        self._budget = budget
        self.kinds = KINDS.intersection(*self.stated("type"))
        self.constants: frozenset[Constant] | None = None
        """All possible values, if they can be listed."""
        if enums := self.stated("enum") or ([_FEW] if self.kinds <= {"null", "boolean"} else []):
            listed = frozenset(each for each in enums[0] if each[0] in self.kinds).intersection(*enums[1:])
            self.constants, self.kinds = listed, frozenset(kind for kind, _ in listed)

    def stated(self, key: str) -> list[Any]:
        """The values that the nodes have for a keyword."""
        found = [each.keywords[key] for each in self.nodes if key in each.keywords]
        sizes = (len(each) for each in found if isinstance(each, dict | list | frozenset))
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
        return {name: found for name in sorted(self.required()) if (found := self._property(name).constants)}

    def keeps(self, key: str, limit: Any) -> bool:
        """Whether the values keep a bound, such as `maxLength` or `exclusiveMinimum`."""
        is_upper = "max" in key.lower()
        closed, opened = self.stated(key), []
        if key.endswith("imum"):
            closed = self.stated("maximum" if is_upper else "minimum")
            opened = self.stated("exclusiveMaximum" if is_upper else "exclusiveMinimum")
            if "number" not in self.kinds:
                closed = [math.floor(each) if is_upper else math.ceil(each) for each in closed]
                closed += [math.ceil(each) - 1 if is_upper else math.floor(each) + 1 for each in opened]
        if implied := self._implied(key):
            closed.append(max(implied) if is_upper else min(implied))
        if limit in (opened if key.startswith("exclusive") else opened + closed):
            return True
        return any(each < limit if is_upper else each > limit for each in opened + closed)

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
                closed = [each for each in self.nodes if _is_false(each.keywords.get("items"))]
                return [len(each.keywords.get("prefixItems", ())) for each in closed]
        return self.listed(*NUMBERS) if key.endswith("imum") else []

    def has_other_tag(self, other: Values) -> bool:
        """Whether a required property tells the objects of both apart."""
        self._budget.spend(sum(map(len, self.tags.values())))
        return any(each.isdisjoint(other.tags.get(name, each)) for name, each in self.tags.items())

    def excludes(self, other: Values, *, by_tags: bool = True) -> bool:
        """Whether no value fits both, as far as kinds, constants and required properties show."""
        self._budget.spend(1 + len(self.constants or ()))
        if self.constants is not None and other.constants is not None:
            return self.constants.isdisjoint(other.constants)
        if (common := self.kinds & other.kinds) == {"object"} and by_tags:
            if self.has_other_tag(other):
                return True
            names = sorted(self.required() | other.required())
            return any(self._property(each).excludes(other._property(each), by_tags=False) for each in names)
        return not common

    def _property(self, name: str) -> Values:
        self._budget.spend(len(self.nodes))
        plain = (each.keywords for each in self.nodes if not each.keywords.get("patternProperties"))
        found = (each.get("properties", {}).get(name, each.get("additionalProperties")) for each in plain)
        return Values(flattened(filter(None, found), self._budget), self._budget)


def _is_false(node: Node | None) -> bool:
    return node is not None and node.keywords.get("type") == frozenset()

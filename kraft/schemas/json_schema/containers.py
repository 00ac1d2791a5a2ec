"""The rules for the properties of objects and the items of arrays."""

from typing import Any, Final

from kraft.schemas.comparison import Rule, descend, placed, warning
from kraft.schemas.json_schema.context import Context
from kraft.schemas.json_schema.nodes import ANYTHING, NOTHING, Node, flattened
from kraft.schemas.json_schema.values import Values
from kraft.schemas.json_text import one_line, quoted
from kraft.schemas.schema import Verdict

_OR_LENIENT: Final = ", or set the subject's compatibilityPolicy to LENIENT."
_STRING: Final = Node({"type": frozenset(["string"])})
_OBJECT: Final = Node({"type": frozenset(["object"])})


class ObjectRules:
    """Judges the keywords of one node of the reader against the writer's objects."""

    def __init__(self, check: Context, wanted: dict[str, Any], written: Values) -> None:
        self._check = check
        self._wanted = wanted
        self._written = written
        self._own = wanted.get("properties", {})
        self._declared = dict.fromkeys(
            name for properties in written.stated("properties") for name in properties
        )
        self._required = written.required()

    def steps(self) -> Rule:
        """Apply all rules."""
        for name in self._own | self._declared:
            yield from self._property(name)
        self._check.budget.spend(len(self._wanted.get("required", ())))
        for name in sorted(self._wanted.get("required", frozenset()) - self._required):
            yield placed(f".{one_line(name)}", self._newly_required(name))
        yield from self._undeclared()
        yield from self._dependencies()
        if names := self._wanted.get("propertyNames"):
            verdict = yield self._check.pair(names, [_STRING, *self._written.stated("propertyNames")])
            yield (
                self._check.unproven("PROPERTY_NAMES_NARROWED", "propertyNames")
                if verdict.refusals
                else verdict
            )

    def _applying(self, keywords: dict[str, Any], name: str, *, in_doubt: bool) -> list[Node]:
        """The subschemas that apply to a property.

        Some patterns cannot be matched in linear time, so it is unknown whether their subschemas apply.
        `in_doubt` includes those subschemas. A safe verdict includes them for the reader, who may demand
        them, and leaves them out for the writer, who may not keep them.
        """
        self._check.budget.spend(2)
        patterns = keywords.get("patternProperties", {})
        matches = {pattern: self._check.patterns.matches(pattern, name) for pattern in patterns}
        nodes = [
            patterns[pattern] for pattern, found in matches.items() if found or (found is None and in_doubt)
        ]
        if name in keywords.get("properties", ()):
            return [keywords["properties"][name], *nodes]
        is_certain = None not in matches.values()
        if not any(matches.values()) and (in_doubt or is_certain):
            nodes.append(keywords.get("additionalProperties", ANYTHING))
        return nodes

    def _writers(self, name: str) -> tuple[Node, ...]:
        found = (self._applying(node.keywords, name, in_doubt=False) for node in self._written.nodes)
        return self._check.constraints(node for applying in found for node in applying)

    def _property(self, name: str) -> Rule:
        check = self._check
        writers = self._writers(name)
        for reader in self._applying(self._wanted, name, in_doubt=True):
            verdict = yield check.pair(reader, writers)
            if verdict.refusals and name not in self._declared and not writers:
                if check.is_lenient:
                    continue
                verdict = check.refusal(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    f"the {check.writing} object is open, so its data may hold any value under this name",
                    f"Remove the property{_OR_LENIENT}",
                    f"Keep the property{_OR_LENIENT}",
                )
            elif verdict.refusals and name not in self._own and reader is NOTHING:
                if check.is_lenient:
                    continue
                verdict = check.refusal(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    f"the {check.reading} object is closed, and {check.writing} data may have this property",
                    f"Keep the property{_OR_LENIENT}",
                    f"Remove the property{_OR_LENIENT}",
                )
            elif verdict.refusals and (name in self._own) != (name in self._declared):
                change = "ADDED" if name in self._own else "REMOVED"
                remedy = (
                    "Remove the property."
                    if (name in self._own) == check.is_backward
                    else "Keep the property."
                )
                rule = f"PROPERTY_{change}_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
                verdict = check.refusal(rule, verdict.refusals[0].problem, remedy, remedy)
            yield placed(f".{one_line(name)}", verdict)

    def _newly_required(self, name: str) -> Verdict:
        check = self._check
        problem = f"the {check.reading} version requires this property, which {check.writing} data may lack"
        loosen = f'Remove {quoted([name])} from "required"'
        tighten = f'Add {quoted([name])} to "required".'
        if any(part.has_default for part in flattened([self._own.get(name, ANYTHING)], check.budget)):
            problem += "; validators do not fill in the default"
            remedy = f"{loosen}." if check.is_backward else tighten
            return warning("REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED", problem, remedy)
        return check.refusal(
            "REQUIRED_ATTRIBUTE_ADDED", problem, f"{loosen}, or give the property a default.", tighten
        )

    def _undeclared(self) -> Rule:
        """Judge the properties that neither version names. Two different patterns may match the same name."""
        check = self._check
        own_patterns = self._wanted.get("patternProperties", {})
        own_rest = self._wanted.get("additionalProperties", ANYTHING)
        stating = [node.keywords for node in self._written.nodes]
        # Any one node describes all written objects, so take the node that says the most.
        source = max(
            stating,
            key=lambda stated: ("additionalProperties" in stated, "patternProperties" in stated),
            default={},
        )
        patterns = source.get("patternProperties", {})
        rest = source.get("additionalProperties", ANYTHING)
        check.budget.spend(len(patterns) * (1 + len(own_patterns)))
        pairs = [(own_rest, node) for pattern, node in patterns.items() if pattern not in own_patterns]
        for pattern, reader in own_patterns.items():
            if pattern in patterns:
                yield from descend(f"./{one_line(pattern)}/", *check.pair(reader, [patterns[pattern]]))
            else:
                pairs += [(reader, node) for node in (rest, *patterns.values())]
        changed = check.unproven("PATTERN_PROPERTIES_CHANGED", "patternProperties", "additionalProperties")
        for reader, writer in pairs:
            verdict = yield check.pair(reader, [writer])
            yield changed if verdict.refusals else verdict
        verdict = yield check.pair(own_rest, [rest])
        if verdict.refusals and (own_rest is NOTHING or rest is ANYTHING):
            change = "REMOVED" if own_rest is NOTHING else "NARROWED"
            yield check.unproven(f"ADDITIONAL_PROPERTIES_{change}", "additionalProperties")
        else:
            yield placed(".*", verdict)

    def _dependencies(self) -> Rule:
        check = self._check
        for key, rule in (("dependentRequired", "ARRAY"), ("dependentSchemas", "SCHEMA")):
            for name, needed in self._wanted.get(key, {}).items():
                stated = [
                    dependencies[name] for dependencies in self._written.stated(key) if name in dependencies
                ]
                refusal = check.unproven(
                    f"DEPENDENCY_{rule}_{'CHANGED' if stated else 'ADDED'}", key, "dependencies"
                )
                if not check.values(self._writers(name)).kinds:
                    continue
                if isinstance(needed, Node):
                    verdict = yield check.pair(needed, [_OBJECT, *stated, *self._written.nodes])
                    yield refusal if verdict.refusals else verdict
                elif not needed <= self._written.required().union([name], *stated):
                    yield refusal


def judge_items(check: Context, wanted: dict[str, Any], written: Values) -> Rule:
    """Judge each position that a version describes, and then all further positions."""
    own = len(wanted.get("prefixItems", ()))
    other = max(map(len, written.stated("prefixItems")), default=0)
    for index in range(max(own, other) + 1):
        if written.keeps("maxItems", index):
            return
        reader = _item(wanted, index)
        pair = check.pair(reader, [_item(node.keywords, index) for node in written.nodes])
        verdict = yield pair
        is_described_by_one_version = min(own, other) <= index < max(own, other)
        if verdict.refusals and is_described_by_one_version:
            rule = "ITEM_ADDED_TO_OPEN" if own > other else "ITEM_REMOVED_FROM_CLOSED"
            yield check.unproven(f"{rule}_CONTENT_MODEL", "items", "prefixItems", "additionalItems")
        elif verdict.refusals and (reader is NOTHING or not pair.writer):
            rule = f"ADDITIONAL_ITEMS_{'REMOVED' if reader is NOTHING else 'NARROWED'}"
            yield check.unproven(rule, "items", *(("prefixItems", "additionalItems") if own or other else ()))
        else:
            yield placed(f"[{index}]" if index < own else "[]", verdict)


def _item(keywords: dict[str, Any], index: int) -> Node:
    first = keywords.get("prefixItems", ())
    node: Node = first[index] if index < len(first) else keywords.get("items", ANYTHING)
    return node

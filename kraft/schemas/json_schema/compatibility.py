"""Judges two JSON Schemas: the reader must accept each document that the writer accepts.

A change is refused unless a rule shows that it is safe. Confluent's rules allow three unsafe changes, which
get warnings: a newly required property with a default, overlapping branches of `oneOf`, and another `format`.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, Final

from kraft.schemas.comparison import PASSED, Pair, Steps, descend, warning
from kraft.schemas.json_schema.containers import ObjectRules, judge_items
from kraft.schemas.json_schema.context import KEEP, Context, rule_name
from kraft.schemas.json_schema.nodes import ANYTHING, KINDS, Node
from kraft.schemas.json_schema.scalars import judge_scalars, judge_type, listing, type_text
from kraft.schemas.json_schema.values import Values
from kraft.schemas.json_text import quoted
from kraft.schemas.schema import Direction

_OF_KIND: Final = {kind: Node({"type": frozenset([kind])}) for kind in KINDS}
_OPAQUE: Final = {"unevaluatedProperties": {"object"}, "unevaluatedItems": {"array"}, "$ref": set(KINDS)}
"""Keywords whose node must stay as it is, with the kinds that they limit. This `$ref` has no known target."""


class JsonComparison(Context):
    """Splits both versions into their parts and branches, and applies the rules to the rest."""

    def __init__(self, direction: Direction, *, lenient: bool) -> None:
        super().__init__(direction, lenient=lenient)
        self._unions: dict[Node, list[tuple[Node, Values, set[Hashable]]]] = {}
        self._stripped: dict[Node, Node] = {}

    def judge(self, reader: Node, writer: tuple[Node, ...]) -> Steps:
        """Each constraint of the reader must hold for each branch of the writer."""
        parts = self.constraints([reader])
        changed = [part for part in parts if not any(self.equality.holds(part, each) for each in writer)]
        if not changed or not (written := Values(writer, self.budget)).kinds:
            return
        if union := next((each for each in writer if each.branches), None):
            yield from self._written_branches(changed, writer, union)
            return
        for part in changed:
            yield from (
                self._some_branch(part, written) if part.branches else self._plain(part.keywords, written)
            )

    def _written_branches(self, parts: list[Node], writer: tuple[Node, ...], union: Node) -> Steps:
        rest = tuple(each for each in writer if each is not union)
        plain = tuple(each for each in rest if not each.branches)
        for part in map(self._alone, parts):
            # Without the unions, the lenient policy would take their properties for new properties.
            if plain and not self.is_lenient and (yield Pair(part, plain)) == PASSED:
                continue  # the unions play no part, and their combinations may be many
            if "type" in part.keywords:  # one finding and one remedy for all branches
                kinds = frozenset().union(*(self._kinds((*plain, each)) for each in union.branches))
                if len(rest) == len(plain) and kinds - part.keywords["type"]:
                    yield from judge_type(self, part.keywords["type"], kinds)
                    continue
            for branch in union.branches:
                yield from descend("", part, tuple(dict.fromkeys(rest + self.constraints([branch]))))

    def _kinds(self, nodes: tuple[Node, ...]) -> frozenset[str]:
        """The kinds that nodes allow. None are certain if a further union limits them."""
        values = self.values(nodes)
        return frozenset() if any(each.branches for each in values.nodes) else values.kinds

    def _alone(self, part: Node) -> Node:
        """A node without its `allOf`, whose members are judged on their own."""
        if "allOf" not in part.keywords or part.keywords.keys() & _OPAQUE.keys():
            return part
        own = {key: each for key, each in part.keywords.items() if key != "allOf"}
        return self._stripped.setdefault(part, Node(own))

    def _plain(self, wanted: dict[str, Any], written: Values) -> Steps:
        self.budget.spend(20)
        yield from judge_type(self, wanted.get("type", KINDS), written.kinds)
        if not (kinds := written.kinds & wanted.get("type", KINDS)):
            return
        yield from judge_scalars(self, wanted, written)
        if "object" in kinds:
            yield from ObjectRules(self, wanted, written).steps()
        if "array" in kinds:
            yield from judge_items(self, wanted, written)
            if "contains" in wanted:
                yield self.unproven("CONTAINS_CHANGED", "contains", "minContains", "maxContains")
        if "not" in wanted:
            yield from self._negation(wanted["not"], written)
        if "if" in wanted:
            yield from self._condition(wanted, written)
        for key, limited in _OPAQUE.items():
            if key in wanted and kinds & limited:
                problem = f'a change beside "{key}" cannot be checked'
                yield self.refusal(rule_name(key, "CHANGED"), problem, KEEP, KEEP)

    def _negation(self, forbidden: Node, written: Values) -> Steps:
        for each in written.stated("not"):
            if (yield self.pair(each, [forbidden])) == PASSED:
                return
        if not written.excludes(self.values([forbidden])):
            yield self.unproven("NOT_TYPE_EXTENDED", "not")

    def _condition(self, wanted: dict[str, Any], written: Values) -> Steps:
        conditions = [each.keywords for each in written.nodes if "if" in each.keywords]
        same = [each for each in conditions if self.equality.holds(wanted["if"], each["if"])]
        for key in ("then", "else"):
            if key == "then" and written.excludes(self.values([wanted["if"]])):
                continue
            known = written.nodes + self.constraints(each.get(key, ANYTHING) for each in same)
            verdict = yield Pair(wanted.get(key, ANYTHING), tuple(dict.fromkeys(known)))
            yield self.unproven("CONDITION_CHANGED", "if", "then", "else") if verdict.refusals else verdict

    def _some_branch(self, union: Node, written: Values) -> Steps:
        """One branch must accept all values of a kind, or else each constant must find a branch."""
        if len(written.kinds) > 1:
            for kind in sorted(written.kinds):
                yield from descend("", union, (*written.nodes, _OF_KIND[kind]))
            return
        candidates = self._candidates(union, written)
        closest = None
        for index, (branch, values) in enumerate(candidates):
            if index and "object" in written.kinds and written.has_other_tag(values):
                continue
            verdict = yield Pair(branch, written.nodes)
            if not verdict.refusals:
                yield verdict
                if "oneOf" in union.keywords:
                    yield from self._overlaps(written, [each for _, each in candidates if each is not values])
                return
            is_same = _titles(values) & _titles(written) if _titles(values) else not written.excludes(values)
            is_same = is_same or bool(written.tags and written.tags == values.tags)
            if closest is None and (is_same or (len(candidates) == 1 and not written.excludes(values))):
                closest = verdict
        if len(written.constants or ()) > 1:
            for each in sorted(written.constants or ()):
                yield from descend("", union, (Node({"enum": frozenset([each])}),))
            return
        branch_text = self._described(written)
        yield closest or self.refusal(
            "SUM_TYPE_NARROWED",
            f"no branch of the {self.reading} union accepts {self.writing} data of {branch_text}",
            f"Keep a branch for {branch_text}.",
            f"Stop allowing {branch_text}.",
        )

    def _described(self, written: Values) -> str:
        if written.constants and written.stated("enum"):
            return f"the values {listing(self, written.constants)}"
        titles = _titles(written) if "object" in written.kinds else ()
        return min(titles, default=f"the type {type_text(written.kinds)}")

    def _candidates(self, union: Node, written: Values) -> list[tuple[Node, Values]]:
        """The branches that allow the writer's kind, the most similar first."""
        if union not in self._unions:
            described = ((each, self.values([each])) for each in union.branches)
            self._unions[union] = [(each, values, _traits(values)) for each, values in described]
        traits = _traits(written)
        self.budget.spend(len(union.branches) * (1 + len(traits) // 50))
        ranked = sorted(self._unions[union], key=lambda each: -len(each[2] & traits))
        return [(branch, values) for branch, values, _ in ranked if values.kinds & written.kinds]

    def _overlaps(self, written: Values, others: list[Values]) -> Steps:
        if not all(map(written.excludes, others)):
            yield warning(
                "ONE_OF_MAY_OVERLAP",
                f'{self.writing} data may fit two branches of the {self.reading} "oneOf", and so fail',
                'Use "anyOf", or require a property that has another constant in each branch.',
            )


def _titles(values: Values) -> set[str]:
    return {quoted(each.title[:200]) for each in values.nodes if each.title}


def _traits(values: Values) -> set[Hashable]:
    """The marks by which a branch is recognized in another version."""
    names = (name for each in values.stated("properties") for name in each)
    return {*_titles(values), *names, *values.tags.items(), values.constants}

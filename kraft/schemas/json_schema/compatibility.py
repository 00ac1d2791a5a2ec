"""Judges two JSON Schemas: the reader must accept each document that the writer accepts.

A change is refused unless a rule shows that it is safe. Confluent's rules allow three unsafe changes, which
get warnings: a newly required property with a default, overlapping branches of `oneOf`, and another `format`.
"""

from collections.abc import Hashable
from typing import Any, Final

from kraft.schemas.comparison import PASSED, Pair, Rule, descend, warning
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

    def judge(self, reader: Node, writer: tuple[Node, ...]) -> Rule:
        """Each constraint of the reader must hold for each branch of the writer."""
        parts = self.constraints([reader])
        changed = [
            part
            for part in parts
            if not any(self.equality.holds(part, written_part) for written_part in writer)
        ]
        if not changed:
            return
        written = Values(writer, self.budget)
        if not written.kinds:  # the writer allows no value at all
            return
        if union := next((node for node in writer if node.branches), None):
            yield from self._written_branches(changed, writer, union)
            return
        for part in changed:
            yield from (
                self._some_branch(part, written) if part.branches else self._plain(part.keywords, written)
            )

    def _written_branches(self, parts: list[Node], writer: tuple[Node, ...], union: Node) -> Rule:
        """Each of the reader's `parts` must accept each branch of a `union` among the writer's nodes."""
        rest = tuple(node for node in writer if node is not union)
        plain = tuple(node for node in rest if not node.branches)
        for part in map(self._alone, parts):
            # Without the unions, the lenient policy would take their properties for new properties.
            if plain and not self.is_lenient and (yield Pair(part, plain)) == PASSED:
                continue  # the unions play no part, and their combinations may be many
            if "type" in part.keywords:  # one finding and one remedy for all branches
                kinds = frozenset().union(*(self._kinds((*plain, option)) for option in union.branches))
                if len(rest) == len(plain) and kinds - part.keywords["type"]:
                    yield from judge_type(self, part.keywords["type"], kinds)
                    continue
            for branch in union.branches:
                yield from descend("", part, tuple(dict.fromkeys(rest + self.constraints([branch]))))

    def _kinds(self, nodes: tuple[Node, ...]) -> frozenset[str]:
        """The kinds that nodes allow. None are certain if a further union limits them."""
        values = self.values(nodes)
        return frozenset() if any(node.branches for node in values.nodes) else values.kinds

    def _alone(self, part: Node) -> Node:
        """A node without its `allOf`, whose members are judged on their own."""
        if "allOf" not in part.keywords or part.keywords.keys() & _OPAQUE.keys():
            return part
        own = {key: value for key, value in part.keywords.items() if key != "allOf"}
        return self._stripped.setdefault(part, Node(own))

    def _plain(self, wanted: dict[str, Any], written: Values) -> Rule:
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

    def _negation(self, forbidden: Node, written: Values) -> Rule:
        for written_not in written.stated("not"):
            if (yield self.pair(written_not, [forbidden])) == PASSED:
                return
        if not written.excludes(self.values([forbidden])):
            yield self.unproven("NOT_TYPE_EXTENDED", "not")

    def _condition(self, wanted: dict[str, Any], written: Values) -> Rule:
        conditions = [node.keywords for node in written.nodes if "if" in node.keywords]
        same = [condition for condition in conditions if self.equality.holds(wanted["if"], condition["if"])]
        for key in ("then", "else"):
            if key == "then" and written.excludes(self.values([wanted["if"]])):
                continue
            known = written.nodes + self.constraints(condition.get(key, ANYTHING) for condition in same)
            verdict = yield Pair(wanted.get(key, ANYTHING), tuple(dict.fromkeys(known)))
            yield self.unproven("CONDITION_CHANGED", "if", "then", "else") if verdict.refusals else verdict

    def _some_branch(self, union: Node, written: Values) -> Rule:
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
                    yield from self._overlaps(
                        written, [other for _, other in candidates if other is not values]
                    )
                return
            if closest is None and _is_counterpart(values, written, is_only_branch=len(candidates) == 1):
                closest = verdict
        if len(written.constants or ()) > 1:
            for allowed in sorted(written.constants or ()):
                yield from descend("", union, (Node({"enum": frozenset([allowed])}),))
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
            described = ((branch, self.values([branch])) for branch in union.branches)
            self._unions[union] = [(branch, values, _traits(values)) for branch, values in described]
        traits = _traits(written)
        self.budget.spend(len(union.branches) * (1 + len(traits) // 50))
        ranked = sorted(self._unions[union], key=lambda entry: -len(entry[2] & traits))
        return [(branch, values) for branch, values, _ in ranked if values.kinds & written.kinds]

    def _overlaps(self, written: Values, others: list[Values]) -> Rule:
        if not all(map(written.excludes, others)):
            yield warning(
                "ONE_OF_MAY_OVERLAP",
                f'{self.writing} data may fit two branches of the {self.reading} "oneOf", and so fail',
                'Use "anyOf", or require a property that has another constant in each branch.',
            )


def _is_counterpart(branch: Values, written: Values, *, is_only_branch: bool) -> bool:
    """Whether a refusing branch is probably the writer's type in the other version.

    The findings of such a branch name the changed field, and so say more than "no branch accepts the data".
    """
    has_same_title = bool(_titles(branch) & _titles(written))
    has_same_tags = bool(written.tags) and written.tags == branch.tags
    if has_same_title or has_same_tags:
        return True
    return (is_only_branch or not _titles(branch)) and not written.excludes(branch)


def _titles(values: Values) -> set[str]:
    return {quoted(node.title[:200]) for node in values.nodes if node.title}


def _traits(values: Values) -> set[Hashable]:
    """The marks by which a branch is recognized in another version."""
    names = (name for properties in values.stated("properties") for name in properties)
    return {*_titles(values), *names, *values.tags.items(), values.constants}

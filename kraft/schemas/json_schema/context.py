"""The state and the wording that the rules of one check share."""

import re
from collections.abc import Iterable

from kraft.schemas.comparison import Comparison, Pair
from kraft.schemas.json_schema.nodes import Equality, Node, flattened
from kraft.schemas.json_schema.patterns import Patterns
from kraft.schemas.json_schema.values import Values
from kraft.schemas.json_text import quoted
from kraft.schemas.schema import Direction, Verdict

KEEP = "Keep this subschema as in the old version."


class Context(Comparison):
    """A pair holds a node of the reader, and the flattened nodes that all hold for the writer's value."""

    def __init__(self, direction: Direction, *, lenient: bool) -> None:
        super().__init__(direction)
        self.is_lenient = lenient
        self.equality = Equality(self.budget)
        self.patterns = Patterns(self.budget)

    def constraints(self, nodes: Iterable[Node]) -> tuple[Node, ...]:
        """The flattened nodes that limit values themselves."""
        return tuple(node for node in flattened(nodes, self.budget) if node.keywords.keys() - {"allOf"})

    def pair(self, reader: Node, writers: Iterable[Node]) -> Pair:
        """The question whether `reader` accepts each value that fits all `writers`."""
        parts = self.constraints([reader])  # a plain reference stands for its target
        return Pair(parts[0] if len(parts) == 1 else reader, self.constraints(writers))

    def values(self, nodes: Iterable[Node]) -> Values:
        """The values that fit all nodes."""
        return Values(self.constraints(nodes), self.budget)

    def tightened(self, key: str, wanted: object, written: Values, change: str) -> Verdict:
        """Refuse a keyword with a plain value. `change` ends the rule's name if both have the key."""
        stated = written.stated(key)
        self.budget.spend(len(str([wanted, stated])) // 100)
        had = quoted(stated[0]) if stated else "none"
        return self.refusal(
            rule_name(key, change if stated else "ADDED"),
            f'the {self.reading} "{key}" is {quoted(wanted)}, and the {self.writing} version has {had}',
            f'Set "{key}" to {had}.' if stated else f'Remove "{key}".',
            f'Set "{key}" to {quoted(wanted)}.',
        )

    def unproven(self, rule: str, *keys: str) -> Verdict:
        """Refuse keywords with subschemas."""
        remedy = f"Keep {', '.join(map(quoted, keys))} as in the old version."
        problem = f'{self.writing} data may break "{keys[0]}" of the {self.reading} version'
        return self.refusal(rule, problem, remedy, remedy)


def rule_name(key: str, change: str) -> str:
    """A name in Confluent's style, such as MAX_LENGTH_ADDED."""
    return f"{re.sub('(?=[A-Z])', '_', key.lstrip('$')).upper()}_{change}"

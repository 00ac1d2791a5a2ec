"""The parsed form of a JSON Schema: a graph of constraints, without references or differences of drafts."""

from collections import deque
from collections.abc import Iterable
from decimal import MAX_PREC, Context, Decimal
from typing import Any, Final

from kraft.schemas.json_text import print_json
from kraft.schemas.limits import Budget

KINDS: Final = frozenset(("null", "boolean", "integer", "number", "string", "array", "object"))
"""The kinds of values. Here `number` stands for fractions only, so each value has one kind."""
NUMBERS: Final = frozenset(("integer", "number"))
_EXACT: Final = Context(prec=MAX_PREC)
_KINDS_BY_TYPE: Final = {type(None): "null", bool: "boolean", str: "string", list: "array", dict: "object"}


class Node:
    """The keywords of a subschema that limit values, in the terms of draft 2020-12.

    `type` is a set of kinds, and `enum` a set of constants. A `$ref`, a `const`, a union, `if` and `contains`
    are nodes of their own in `allOf`.
    """

    __slots__ = ("has_default", "keywords", "title")

    def __init__(self, keywords: dict[str, Any]) -> None:
        self.keywords = keywords
        self.title = ""
        self.has_default = False

    @property
    def branches(self) -> list[Node]:
        """The alternatives, if this node is a union."""
        return self.keywords.get("anyOf") or self.keywords.get("oneOf") or []


ANYTHING: Final = Node({})
NOTHING: Final = Node({"type": frozenset()})

Constant = tuple[str, Any]
"""A value's kind, and the value. An array or an object is its normalized text."""


def constant(value: Any) -> Constant:
    """A value in a form that is equal where JSON Schema says so: 1 equals 1.0, but not true."""
    kind = _KINDS_BY_TYPE.get(type(value)) or ("integer" if value == int(value) else "number")
    return kind, print_json(_plain(value)) if kind in ("array", "object") else value


def _plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _plain(value[key]) for key in sorted(value)}
    if type(value) in (int, Decimal):
        number = Decimal(value).normalize(_EXACT)
        return int(number) if number.adjusted() < 10 and number == int(number) else number
    return list(map(_plain, value)) if isinstance(value, list) else value


def flattened(nodes: Iterable[Node], budget: Budget) -> tuple[Node, ...]:
    """The nodes, and all nodes in their `allOf`, each once."""
    found: dict[Node, None] = {}
    waiting = deque(nodes)
    while waiting:
        budget.spend(2)
        if (node := waiting.popleft()) not in found:
            found[node] = None
            waiting += node.keywords.get("allOf", ())
    return tuple(found)


class Equality:
    """Tells whether two nodes state the same constraints at each depth."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._known: dict[tuple[Node, Node], bool] = {}

    def holds(self, first: Node, second: Node) -> bool:
        """Compare two graphs. A difference also counts for each pair on the way to that difference."""
        parents: dict[tuple[Node, Node], tuple[Node, Node] | None] = {}
        waiting: deque[tuple[Any, Any, tuple[Node, Node] | None]] = deque([(first, second, None)])
        while waiting:
            one, other, parent = waiting.popleft()
            self._budget.spend(1 + len(one) if isinstance(one, dict | list | frozenset) else 1)
            if isinstance(one, Node):
                pair = one, other
                is_equal = self._known.get(pair, True)
                if pair not in self._known and pair not in parents:
                    parents[pair] = parent
                    waiting.append((one.keywords, other.keywords, pair))
            elif isinstance(one, dict):
                if is_equal := one.keys() == other.keys():
                    waiting += [(member, other[key], parent) for key, member in one.items()]
            elif isinstance(one, list):
                if is_equal := len(one) == len(other):
                    waiting += [(item, other[index], parent) for index, item in enumerate(one)]
            else:
                is_equal = one == other
            if not is_equal:
                while parent is not None:
                    self._known[parent] = False
                    parent = parents[parent]
                return False
        self._known.update(dict.fromkeys(parents, True))
        return True

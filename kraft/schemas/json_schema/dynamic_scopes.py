"""Resolves `$dynamicRef` and `$recursiveRef`, whose target depends on the way by which a check arrives.

A resource is a schema with its own `$id`, or a whole text. A dynamic reference leads to the anchor of its
name in the outermost resource that the check has entered. For example, the resource `list` says that its
items are `{"$dynamicRef": "#item"}`. The resources `numbers` and `texts` both refer to `list`, and each has
its own anchor `item`. Then the items of `list` are numbers on one way, and texts on the other.

Nodes have plain references only. So a node is copied for each set of anchors with which a check can arrive.
"""

from typing import Any, NamedTuple

from kraft.schemas.json_schema.nodes import ANYTHING, NOTHING, Node
from kraft.schemas.limits import Budget

_Bindings = frozenset[tuple[str, Node]]
"""The outermost anchor of each name, at one point of a check."""


class DynamicScopes(NamedTuple):
    """The facts of one parse. A `$recursiveAnchor` counts as an anchor with the empty name."""

    resources: dict[Node, str]
    """The URI of the resource in which a node stands."""
    anchors: dict[str, dict[str, Node]]
    """By the URI of their resource, and by their name."""
    references: dict[Node, str]
    """The anchor's name for each dynamic reference. Such a node has only its static target, in `allOf`."""

    def resolved(self, root: Node) -> Node:
        """The root of a graph in which each reference has its dynamic target. Raises TooComplexError."""
        return _Copier(self).copy_graph(root) if self.references else root


class _Copier:
    """Works without recursion, since references can form long chains."""

    def __init__(self, scopes: DynamicScopes) -> None:
        self._scopes = scopes
        self._used_names = set(scopes.references.values())
        self._budget = Budget()
        self._copies: dict[tuple[Node, _Bindings], Node] = {}
        self._unfilled: list[tuple[Node, _Bindings]] = []

    def copy_graph(self, root: Node) -> Node:
        copied_root = self._copy_of(root, frozenset())
        while self._unfilled:
            node, bindings = self._unfilled.pop()
            keywords = node.keywords
            if node in self._scopes.references:
                (static_target,) = keywords["allOf"]
                keywords = {"allOf": [dict(bindings).get(self._scopes.references[node], static_target)]}
            self._copies[node, bindings].keywords = self._copied_value(keywords, bindings)
        return copied_root

    def _copy_of(self, node: Node, outer: _Bindings) -> Node:
        if node is ANYTHING or node is NOTHING:
            return node
        bindings = self._entering(node, outer)
        if (node, bindings) not in self._copies:
            self._copies[node, bindings] = Node({})
            self._unfilled.append((node, bindings))
        return self._copies[node, bindings]

    def _entering(self, node: Node, outer: _Bindings) -> _Bindings:
        """Add the anchors of the node's resource. An outer anchor of the same name stays."""
        if node not in self._scopes.resources:
            return outer
        anchors = self._scopes.anchors.get(self._scopes.resources[node], {})
        self._budget.spend(len(anchors) + len(outer))
        used = {name: anchor for name, anchor in anchors.items() if name in self._used_names}
        return frozenset((used | dict(outer)).items())

    def _copied_value(self, value: Any, bindings: _Bindings) -> Any:
        self._budget.spend(3)
        match value:
            case Node():
                return self._copy_of(value, bindings)
            case dict():
                return {key: self._copied_value(member, bindings) for key, member in value.items()}
            case list():
                return [self._copied_value(item, bindings) for item in value]
        return value

"""Turns JSON Schemas into a graph of nodes. A `$ref` leads into the given texts, and is never fetched."""

from __future__ import annotations

from decimal import Decimal
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final, NamedTuple
from urllib.parse import urljoin

from referencing import Registry, Resource
from referencing.exceptions import Unresolvable

from kraft.schemas.json_schema.drafts import SCHEMA_MAPS, Draft, draft_number
from kraft.schemas.json_schema.nodes import ANYTHING, NOTHING, NUMBERS, Node, constant, flattened
from kraft.schemas.json_text import quoted, read_json
from kraft.schemas.limits import MAX_NAME_LENGTH, Budget
from kraft.schemas.schema import InvalidSchemaError

_CONDITION: Final = ("if", "then", "else")
_SCHEMAS: Final = (
    *("additionalProperties", "unevaluatedProperties", "propertyNames"),
    *("items", "unevaluatedItems", "contains", "not", *_CONDITION),
)
_SCHEMA_LISTS: Final = ("allOf", "anyOf", "oneOf", "prefixItems")
_REFERENCES: Final = ("$ref", "$recursiveRef", "$dynamicRef")
_NO_CONSTRAINTS: Final = (
    *("id", "$id", "$anchor", "$dynamicAnchor", "definitions", "$defs"),
    *("title", "description", "default", *_REFERENCES),
)
_GROUPS: Final = (("anyOf",), ("oneOf",), _CONDITION, ("contains", "minContains", "maxContains"))
"""Keywords that become a node of their own. A group counts only with its first keyword."""


class _Scope(NamedTuple):
    uri: str
    draft: Draft
    is_stored: bool


class Parser:
    """Takes the referenced texts and the main text, and then links the main text."""

    def __init__(self) -> None:
        self._budget = Budget()
        self._drafts: dict[int, Draft] = {}
        self._documents: list[object] = []
        """Keeps the objects alive whose ids are the keys of `_nodes`."""
        self._nodes: dict[int, Node] = {}
        self._addressed: dict[str, tuple[Any, _Scope]] = {}
        """Subschemas by the names of references, by `$id`, and by `URI#anchor`."""
        self._references: list[tuple[Node, str, _Scope]] = []
        self._dynamic_references: set[tuple[Node, str]] = set()
        self._dynamic_anchors: dict[Node, tuple[str, str]] = {}
        """The URI and the name of each dynamic anchor. A `$recursiveAnchor` has the empty name."""

    def add(self, name: str, text: str, *, is_stored: bool) -> tuple[Any, Node]:
        """Parse a text to its document and its root; raises InvalidSchemaError."""
        document = read_json(text, Decimal, self._budget)
        if not isinstance(document, dict | bool):
            raise InvalidSchemaError(f"a JSON Schema is an object or a boolean, not {quoted(document)}")
        self._documents.append(document)
        # pydantic and msgspec write draft 2020-12 without saying so. Only their tuples differ from draft 7.
        scope = _Scope(name.removesuffix("#"), self._draft(2020 if '"prefixItems"' in text else 7), is_stored)
        self._addressed[scope.uri] = document, scope
        return document, self._node(document, scope, "#")

    def link(self, *, is_stored: bool, follows_dynamic_anchors: bool = False) -> None:
        """Resolve all references; raises InvalidSchemaError.

        With `follows_dynamic_anchors`, the main text's dynamic anchors override those of other texts.
        """
        main_uri = self._addressed[""][1].uri
        overrides = {name: node for node, (uri, name) in self._dynamic_anchors.items() if uri == main_uri}
        for node, reference, scope in self._references:  # a target may add further references
            target = self._target(reference, scope)
            if target is None and not (scope.is_stored or draft_number(reference.partition("#")[0])):
                raise InvalidSchemaError(
                    f"the $ref {quoted(reference)} is neither in the schema nor among its references, "
                    "and is never fetched"
                )
            is_dynamic = follows_dynamic_anchors and (node, reference) in self._dynamic_references
            anchor = reference.partition("#")[2]
            if is_dynamic and target in self._dynamic_anchors and self._dynamic_anchors[target][1] == anchor:
                target = overrides.get(anchor, target)
            node.keywords.setdefault("allOf", []).append(target or Node({"$ref": reference}))
        try:
            TopologicalSorter(_applied_in_place(list(self._nodes.values()))).prepare()
        except CycleError as error:
            if not is_stored:
                cycle = set(error.args[1])
                reference = next(each for node, each, _ in self._references if node in cycle)
                raise InvalidSchemaError(
                    f"the $ref {quoted(reference)} leads to itself without entering a property or an item"
                ) from None
        for node in self._nodes.values():
            if "unevaluatedProperties" in node.keywords:
                self._list_evaluated(node)

    def _draft(self, number: int) -> Draft:
        if number not in self._drafts:
            self._drafts[number] = Draft(number, self._budget)
        return self._drafts[number]

    def _node(self, given: Any, scope: _Scope, place: str) -> Node:
        if isinstance(given, bool):
            return ANYTHING if given else NOTHING
        if id(given) in self._nodes:
            return self._nodes[id(given)]
        self._budget.spend(20 + 2 * len(given))
        if number := draft_number(given.get("$schema")):
            scope = scope._replace(draft=self._draft(number))
        valid = scope.draft.valid_keywords(given, place, is_stored=scope.is_stored)
        scope = self._entered(given, valid, scope)
        if "$defs" not in valid and isinstance(given.get("$defs"), dict):  # usual in older drafts too
            valid["$defs"] = {name: each for name, each in given["$defs"].items() if isinstance(each, dict)}
        scope.draft.modernize(valid)
        keywords = {key: self._value(key, each, scope, f"{place[-80:]}/{key}") for key, each in valid.items()}
        is_only_reference = "$ref" in valid and scope.draft.number < 2019
        node = self._nodes[id(given)] = Node({} if is_only_reference else _constraints(keywords))
        node.title = valid.get("title", "")
        node.has_default = "default" in valid
        self._references += [(node, valid[key], scope) for key in _REFERENCES if key in valid]
        if "$dynamicAnchor" in valid or given.get("$recursiveAnchor") is True:
            self._dynamic_anchors[node] = scope.uri, valid.get("$dynamicAnchor", "")
        self._dynamic_references.update((node, valid[key]) for key in _REFERENCES[1:] if key in valid)
        return node

    def _entered(self, given: dict[str, Any], valid: dict[str, Any], outer: _Scope) -> _Scope:
        """Note the addresses of a subschema, and return the scope inside."""
        resource, scope = outer.draft.specification.create_resource(valid), outer
        if own := resource.id():
            scope = outer._replace(uri=self._joined(outer.uri, own.partition("#")[0]))
            if scope.uri != outer.uri:
                self._addressed[scope.uri] = given, scope
        if self._addressed[outer.uri][0] is given:
            self._addressed[outer.uri] = given, scope
        if isinstance(old_id := given.get("id"), str) and old_id.startswith("#"):
            # Kafka Connect's converter writes the anchors of draft 4, without naming that draft.
            self._addressed.setdefault(scope.uri + old_id, (given, scope))
        for anchor in resource.anchors():
            self._addressed[f"{scope.uri}#{anchor.name}"] = given, scope
        return scope

    def _joined(self, base: str, relative: str) -> str:
        self._budget.spend(20)
        try:
            uri = urljoin(base, relative)
        except ValueError:
            raise InvalidSchemaError(f"{quoted(relative)} is not a URI") from None
        if len(uri) > MAX_NAME_LENGTH:
            raise InvalidSchemaError(f"the URI {quoted(uri)} has more than {MAX_NAME_LENGTH} characters")
        return uri

    def _value(self, key: str, value: Any, scope: _Scope, place: str) -> Any:
        if key in _SCHEMAS:
            return self._node(value, scope, place)
        if key in _SCHEMA_LISTS:
            return [self._node(each, scope, f"{place}/{index}") for index, each in enumerate(value)]
        if key in SCHEMA_MAPS:
            return {name: self._node(each, scope, f"{place}/{name}") for name, each in value.items()}
        match key:
            case "type":
                kinds = frozenset([value] if isinstance(value, str) else value)
                return kinds | NUMBERS if "number" in kinds else kinds
            case "enum":
                self._budget.spend(3 * len(value))
                return frozenset(map(constant, value))
            case "required":
                return frozenset(value)
            case "dependentRequired":
                return {name: frozenset(each) for name, each in value.items()}
        return value

    def _target(self, reference: str, scope: _Scope) -> Node | None:
        name, _, fragment = reference.partition("#")
        uri = self._joined(scope.uri, name) if name else scope.uri
        found = (
            self._addressed.get(uri)
            or self._addressed.get(name)
            or self._addressed.get(name.removeprefix("./"))
        )
        if found and fragment and not fragment.startswith("/"):
            found, fragment = self._addressed.get(f"{found[1].uri}#{fragment}"), ""
        if found is None:
            return None
        try:
            target = Resource.opaque(found[0]).pointer(fragment, Registry[Any]().resolver()).contents
        except (Unresolvable, ValueError, TypeError):
            return None
        return self._node(target, found[1], reference) if isinstance(target, dict | bool) else None

    def _list_evaluated(self, node: Node) -> None:
        """Write `unevaluatedProperties` as `additionalProperties`, where no branch has a say."""
        parts = [each.keywords for each in flattened([node], self._budget)]
        if any(key in each for each in parts for key in ("anyOf", "oneOf", "if", "dependentSchemas", "$ref")):
            return
        rest = node.keywords.pop("unevaluatedProperties")
        if not any("additionalProperties" in each or "unevaluatedProperties" in each for each in parts):
            node.keywords["additionalProperties"] = rest
            for key in ("properties", "patternProperties"):
                names = [name for each in parts for name in each.get(key, ())]
                self._budget.spend(len(names))
                node.keywords[key] = dict.fromkeys(names, ANYTHING) | node.keywords.get(key, {})


def _constraints(keywords: dict[str, Any]) -> dict[str, Any]:
    own = {key: each for key, each in keywords.items() if key not in _NO_CONSTRAINTS}
    for group in _GROUPS:
        if group[0] in (part := {key: own.pop(key) for key in group if key in own}):
            own.setdefault("allOf", []).append(Node(part))
    if "const" in own:
        own.setdefault("allOf", []).append(Node({"enum": frozenset([constant(own.pop("const"))])}))
    return own


def _applied_in_place(waiting: list[Node]) -> dict[Node, list[Node]]:
    """For each node, the nodes that apply to the same value. A validator never leaves a cycle of these."""
    graph: dict[Node, list[Node]] = {}
    while waiting:
        if (node := waiting.pop()) not in graph:
            own = node.keywords
            inner = [*own.get("allOf", ()), *node.branches, *own.get("dependentSchemas", {}).values()]
            graph[node] = inner + [own[key] for key in ("not", *_CONDITION) if key in own]
            waiting += graph[node]
    return graph

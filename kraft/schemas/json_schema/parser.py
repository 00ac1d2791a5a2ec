"""Turns JSON Schemas into a graph of nodes. A `$ref` leads into the given texts, and is never fetched."""

from decimal import Decimal
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final, NamedTuple
from urllib.parse import urljoin

from referencing import Registry, Resource
from referencing.exceptions import Unresolvable

from kraft.schemas.json_schema.drafts import SCHEMA_MAPS, Draft, draft_number
from kraft.schemas.json_schema.dynamic_scopes import DynamicScopes
from kraft.schemas.json_schema.nodes import ANYTHING, NOTHING, NUMBERS, Node, constant, flattened
from kraft.schemas.json_schema.python_patterns import check_pattern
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


class _Reference(NamedTuple):
    node: Node
    keyword: str
    uri: str
    scope: _Scope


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
        self._references: list[_Reference] = []
        self._checked_patterns: set[str] = set()
        self.dynamic_scopes = DynamicScopes({}, {}, {})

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

    def link(self, *, is_stored: bool) -> None:
        """Resolve all references, the dynamic ones to their static targets; raises InvalidSchemaError."""
        for reference in self._references:  # a target may add further references
            reference.node.keywords.setdefault("allOf", []).append(self._linked(reference))
        try:
            TopologicalSorter(_applied_in_place(list(self._nodes.values()))).prepare()
        except CycleError as error:
            if not is_stored:
                cycle = set(error.args[1])
                uri = next(reference.uri for reference in self._references if reference.node in cycle)
                raise InvalidSchemaError(
                    f"the $ref {quoted(uri)} leads to itself without entering a property or an item"
                ) from None

    def simplify(self) -> None:
        """Write `unevaluatedProperties` as `additionalProperties`, where the static targets allow it."""
        for node in self._nodes.values():
            if "unevaluatedProperties" in node.keywords:
                self._list_evaluated(node)

    def _linked(self, reference: _Reference) -> Node:
        """The node that stands for a reference."""
        target = self._target(reference.uri, reference.scope)
        address, _, anchor_name = reference.uri.partition("#")
        if target is None:
            if reference.scope.is_stored or draft_number(address):
                return Node({"$ref": reference.uri})
            raise InvalidSchemaError(
                f"the $ref {quoted(reference.uri)} is neither in the schema nor among its references, "
                "and is never fetched"
            )
        # By the specification, a reference is dynamic only if its static target has the dynamic anchor.
        scopes = self.dynamic_scopes
        anchors = scopes.anchors.get(scopes.resources.get(target, ""), {})
        if reference.keyword == "$ref" or anchors.get(anchor_name) is not target:
            return target
        dynamic = Node({"allOf": [target]})
        scopes.references[dynamic] = anchor_name
        return dynamic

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
        scope = scope._replace(draft=self._draft_of(given) or scope.draft)
        valid = scope.draft.valid_keywords(given, place, is_stored=scope.is_stored)
        scope = self._entered(given, valid, scope)
        if "$defs" not in valid and isinstance(given.get("$defs"), dict):  # usual in older drafts too
            valid["$defs"] = {
                name: inner for name, inner in given["$defs"].items() if isinstance(inner, dict)
            }
        scope.draft.modernize(valid)
        keywords = {
            key: self._value(key, value, scope, f"{place[-80:]}/{key}") for key, value in valid.items()
        }
        is_only_reference = "$ref" in valid and scope.draft.number < 2019
        node = Node({} if is_only_reference else _constraints(keywords))
        self._nodes[id(given)] = node
        node.title = valid.get("title", "")
        node.has_default = "default" in valid
        self._references += [_Reference(node, key, valid[key], scope) for key in _REFERENCES if key in valid]
        self.dynamic_scopes.resources[node] = scope.uri
        is_resource_root = self._addressed[scope.uri][0] is given
        if "$dynamicAnchor" in valid or (is_resource_root and given.get("$recursiveAnchor") is True):
            self.dynamic_scopes.anchors.setdefault(scope.uri, {})[valid.get("$dynamicAnchor", "")] = node
        if not scope.is_stored:
            self._check_patterns(node)
        return node

    def _draft_of(self, given: dict[str, Any]) -> Draft | None:
        """The draft that `$schema` names, directly or through a metaschema among the referenced texts."""
        uri = given.get("$schema")
        if number := draft_number(uri):
            return self._draft(number)
        if not isinstance(uri, str) or uri.removesuffix("#") not in self._addressed:
            return None
        metaschema, scope = self._addressed[uri.removesuffix("#")]
        if isinstance(metaschema, dict) and isinstance(metaschema.get("$vocabulary"), dict):
            self._budget.spend(100 + len(metaschema["$vocabulary"]))
            return self._draft(scope.draft.number).limited_to(metaschema["$vocabulary"])
        return scope.draft

    def _check_patterns(self, node: Node) -> None:
        """A schema with a pattern that cannot be matched could not check a document."""
        patterns = set(node.keywords.get("patternProperties", ()))
        if "pattern" in node.keywords:
            patterns.add(node.keywords["pattern"])
        for pattern in sorted(patterns - self._checked_patterns):
            self._budget.spend(50 + len(pattern))
            check_pattern(pattern)
            self._checked_patterns.add(pattern)

    def _entered(self, given: dict[str, Any], valid: dict[str, Any], outer: _Scope) -> _Scope:
        """Note the addresses of a subschema, and return the scope inside."""
        resource = outer.draft.specification.create_resource(valid)
        scope = outer
        if own := resource.id():
            scope = outer._replace(uri=self._joined(outer.uri, own.partition("#")[0]))
            if scope.uri != outer.uri:
                self._addressed[scope.uri] = given, scope
        if self._addressed[outer.uri][0] is given:
            self._addressed[outer.uri] = given, scope
        old_id = given.get("id")
        if isinstance(old_id, str) and old_id.startswith("#"):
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
            return [self._node(inner, scope, f"{place}/{index}") for index, inner in enumerate(value)]
        if key in SCHEMA_MAPS:
            return {name: self._node(inner, scope, f"{place}/{name}") for name, inner in value.items()}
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
                return {name: frozenset(required) for name, required in value.items()}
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
            found = self._addressed.get(f"{found[1].uri}#{fragment}")
            fragment = ""
        if found is None:
            return None
        try:
            target = Resource.opaque(found[0]).pointer(fragment, Registry[Any]().resolver()).contents
        except Unresolvable, ValueError, TypeError:
            return None
        return self._node(target, found[1], reference) if isinstance(target, dict | bool) else None

    def _list_evaluated(self, node: Node) -> None:
        """Name the properties that the node and its `allOf` evaluate, unless the document decides them."""
        parts = [part.keywords for part in flattened([node], self._budget)]
        if any(key in part for part in parts for key in ("anyOf", "oneOf", "if", "dependentSchemas", "$ref")):
            return
        rest = node.keywords.pop("unevaluatedProperties")
        if not any("additionalProperties" in part or "unevaluatedProperties" in part for part in parts):
            node.keywords["additionalProperties"] = rest
            for key in ("properties", "patternProperties"):
                names = [name for part in parts for name in part.get(key, ())]
                self._budget.spend(len(names))
                node.keywords[key] = dict.fromkeys(names, ANYTHING) | node.keywords.get(key, {})


def _constraints(keywords: dict[str, Any]) -> dict[str, Any]:
    own = {key: value for key, value in keywords.items() if key not in _NO_CONSTRAINTS}
    for group in _GROUPS:
        grouped = {key: own.pop(key) for key in group if key in own}
        if group[0] in grouped:
            own.setdefault("allOf", []).append(Node(grouped))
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

"""The rules, remedies and warnings for changes of JSON Schemas."""

import json
import re
from copy import deepcopy
from dataclasses import field, make_dataclass
from functools import partial
from typing import Any, Literal, Union

import msgspec
import pydantic
import pytest
from jsonschema import Draft202012Validator

from kraft.schemas.schema import Direction, Finding, SchemaType, Verdict
from kraft.sdk.schemas.json_schema import derived_schema
from tests.schemas.checks import BACKWARD, FORWARD, rules, verdict
from tests.schemas.json_schema.generation import (
    DOCUMENTS,
    DRAFT_2020,
    INTEGER,
    NULL,
    NUMBER,
    STRING,
    closed,
    opened,
)

judged = partial(verdict, SchemaType.JSON)

TIGHTENINGS = {
    "TYPE_NARROWED": (NUMBER, INTEGER),
    "ENUM_ADDED": (STRING, {"const": "a"}),
    "ENUM_ARRAY_NARROWED": ({"enum": [1, True]}, {"enum": [1]}),
    "MINIMUM_INCREASED": ({"minimum": 0}, {"minimum": 1}),
    "MAXIMUM_ADDED": ({}, {"maximum": 1}),
    "EXCLUSIVE_MAXIMUM_ADDED": ({"maximum": 1}, {"exclusiveMaximum": 1}),
    "EXCLUSIVE_MINIMUM_INCREASED": ({"exclusiveMinimum": 0}, {"exclusiveMinimum": 1}),
    "MULTIPLE_OF_CHANGED": ({"multipleOf": 0.5}, {"multipleOf": 1.5}),
    "MAX_LENGTH_DECREASED": ({"maxLength": 2}, {"maxLength": 1}),
    "MIN_LENGTH_ADDED": ({}, {"minLength": 1}),
    "PATTERN_ADDED": ({}, {"pattern": "^a"}),
    "MIN_ITEMS_ADDED": ({}, {"minItems": 1}),
    "MAX_ITEMS_DECREASED": ({"maxItems": 2}, {"maxItems": 1}),
    "UNIQUE_ITEMS_ADDED": ({}, {"uniqueItems": True}),
    "ADDITIONAL_ITEMS_NARROWED": ({}, {"items": INTEGER}),
    "ADDITIONAL_ITEMS_REMOVED": ({"prefixItems": [{}]}, {"prefixItems": [{}], "items": False}),
    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL": ({}, {"prefixItems": [INTEGER]}),
    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL": ({"prefixItems": [{}], "items": False}, {"items": False}),
    "CONTAINS_CHANGED": ({}, {"contains": INTEGER}),
    "UNEVALUATED_ITEMS_CHANGED": ({}, {"unevaluatedItems": False}),
    "MAX_PROPERTIES_ADDED": ({}, {"maxProperties": 1}),
    "MIN_PROPERTIES_INCREASED": ({"minProperties": 1}, {"minProperties": 2}),
    "REQUIRED_ATTRIBUTE_ADDED": (closed(a=STRING), closed("a", a=STRING)),
    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL": (opened(), opened(a=STRING)),
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL": (closed(a=STRING), closed()),
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": (
        opened() | {"patternProperties": {"^a": NUMBER}},
        opened(a=INTEGER) | {"patternProperties": {"^a": NUMBER}},
    ),
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": (
        opened(a=NUMBER) | {"additionalProperties": INTEGER},
        opened() | {"additionalProperties": INTEGER},
    ),
    "ADDITIONAL_PROPERTIES_REMOVED": (opened(), closed()),
    "ADDITIONAL_PROPERTIES_NARROWED": ({}, {"additionalProperties": STRING}),
    "PATTERN_PROPERTIES_CHANGED": ({}, {"patternProperties": {"^a": STRING}}),
    "PROPERTY_NAMES_NARROWED": ({"propertyNames": {"maxLength": 2}}, {"propertyNames": {"enum": ["a"]}}),
    "DEPENDENCY_ARRAY_ADDED": ({}, {"dependentRequired": {"a": ["b"]}}),
    "DEPENDENCY_SCHEMA_ADDED": ({}, {"dependentSchemas": {"a": opened("b")}}),
    "NOT_TYPE_EXTENDED": ({"not": INTEGER}, {"not": NUMBER}),
    "CONDITION_CHANGED": ({"if": NUMBER, "then": {"minimum": 0}}, {"if": NUMBER, "then": {"minimum": 1}}),
    "SUM_TYPE_NARROWED": ({"oneOf": [NULL, STRING, INTEGER]}, {"oneOf": [INTEGER, STRING]}),
}
"""For each rule, a loose schema and a tighter schema."""
MORE_TIGHTENINGS = [
    ({"anyOf": [NULL, STRING]}, STRING),
    ({"anyOf": [NULL, NUMBER]}, {"anyOf": [NULL, INTEGER]}),
    ({"type": ["string", "null", "integer"]}, {"anyOf": [NULL, STRING]}),
    ({"enum": ["a", "b"]}, {"const": "a"}),
    ({"enum": ["a", 1]}, {"type": "string", "enum": ["a"]}),
    ({"oneOf": [{"const": "a"}, {"const": "b"}]}, {"oneOf": [{"const": "a"}]}),
]


def inside(schema: object) -> dict:
    return {"$schema": DRAFT_2020, "title": "Order", **closed(x=schema)}


@pytest.mark.parametrize("rule", TIGHTENINGS)
def test_a_reader_may_loosen_but_not_tighten(rule: str) -> None:
    loose, tight = map(inside, TIGHTENINGS[rule])
    assert judged(tight, loose) == judged(loose, tight, FORWARD) == Verdict()
    assert rules(judged(loose, tight).refusals) == rules(judged(tight, loose, FORWARD).refusals) == [rule]
    writer, reader = map(Draft202012Validator, TIGHTENINGS[rule])
    assert any(writer.is_valid(document) and not reader.is_valid(document) for document in DOCUMENTS)


def follow(finding: Finding, old: dict, new: dict) -> None:
    """Change the new version as the first choice of a remedy says."""
    remedy = finding.remedy.partition(", or ")[0].rstrip(".")
    name = finding.field.removeprefix("Order.x.")
    arguments = re.compile(r'\[.*?\]|".*?"|[\d.]+|true')
    union = "oneOf" if "oneOf" in old | new else "anyOf"
    match arguments.sub("_", remedy), list(map(json.loads, arguments.findall(remedy))):
        case "Set _ to _", [key, value]:
            new[key] = value
        case "Remove _" | "Remove _ or _", keys:
            for key in keys:
                new.pop(key, None)
        case "Add _ to _", [values, key]:
            new[key] += values
        case "Remove _ from _", [values, key]:
            new[key].remove(*values)
        case "Allow the values _ too", [values]:
            new["enum"] = (new.get("enum") or [new.pop("const")]) + values
        case "Allow only the values _", [values]:
            new.pop("const", None)
            new["enum"] = values
        case "Remove the property", _:
            del new["properties"][name]
        case "Keep the property", _:
            new["properties"][name] = old["properties"][name]
        case "Keep a branch for the type _" | "Keep a branch for the values _", [value]:
            new[union].append({"type" if "type" in remedy else "enum": value})
        case "Stop allowing the type _" | "Stop allowing the values _", [value]:
            if "type" in new:
                new["type"].remove(value)
            else:
                new[union].remove({"type": value} if "type" in remedy else {"const": value[0]})
        case words, keys if words.endswith("as in the old version"):
            for key in keys or list(old | new):
                new.pop(key, None)
                new |= {key: old[key]} if key in old else {}
        case _:
            pytest.fail(finding.remedy)


@pytest.mark.parametrize("direction", Direction)
def test_following_the_remedies_passes(direction: Direction) -> None:
    changes = [
        (STRING, INTEGER),
        ({"pattern": "a"}, {"pattern": "b"}),
        (closed(a=STRING), closed("b", b=NULL)),
    ]
    changes += [
        (opened(), opened("a", a=STRING)),
        (STRING, INTEGER | {"minimum": 1}),
        ({"anyOf": [NULL, STRING, INTEGER]}, INTEGER),
        ({"const": 1}, {"const": 2}),
    ]
    for loose, tight in [*TIGHTENINGS.values(), *MORE_TIGHTENINGS, *changes]:
        old, new = map(deepcopy, (loose, tight) if direction == BACKWARD else (tight, loose))
        refusals = judged(inside(old), inside(new), direction).refusals
        assert refusals
        for finding in refusals:
            follow(finding, old, new)
        assert not judged(inside(old), inside(new), direction).refusals, (loose, tight, refusals)


@pytest.mark.parametrize(
    ("old", "new", "warnings"),
    [
        *((tight, loose, []) for loose, tight in MORE_TIGHTENINGS),
        ({"enum": [1, 2]}, {"oneOf": [{"const": 2}, {"const": 1}]}, []),
        (closed(), closed("a", a=STRING | {"default": ""}), ["REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED"]),
        ({"oneOf": [opened("a")]}, {"oneOf": [opened("a"), opened("b")]}, ["ONE_OF_MAY_OVERLAP"]),
        ({"oneOf": [closed("a", a={})]}, {"oneOf": [closed("a", a={}), opened("b")]}, []),
        ({"format": "date"}, {"format": "date-time"}, ["FORMAT_CHANGED"]),
    ],
)
def test_allowed_changes(old: dict, new: dict, warnings: list[str]) -> None:
    found = judged(old, new)
    assert (found.refusals, rules(found.warnings)) == ((), warnings)


@pytest.mark.parametrize("make", [opened, closed])
def test_the_lenient_policy_lets_optional_properties_come_and_go(make) -> None:
    for direction in Direction:
        assert judged(make(a=STRING), make(b=INTEGER), direction, lenient=True) == Verdict()
    assert rules(judged(make(), make("a", a=STRING), lenient=True).refusals) == ["REQUIRED_ATTRIBUTE_ADDED"]
    assert rules(judged(make(a=STRING), make(a=NULL), lenient=True).refusals) == ["TYPE_CHANGED"]
    old, new = ({"type": "object", "anyOf": [make(a=kind)]} for kind in (STRING, NULL))
    assert rules(judged(old, new, lenient=True).refusals) == ["TYPE_CHANGED"]


def test_a_pass_inside_a_failed_cycle_is_forgotten() -> None:
    def tree(leaf: dict, *more: dict) -> dict:
        a, b = ({"$ref": f"#/$defs/{name}"} for name in "ab")
        parts = {"a": closed(b=b, leaf=leaf), "b": closed(back=closed(a=a))}
        return closed(first={"anyOf": [a, *more]}, second=b) | {"$defs": parts}

    assert [refusal.field for refusal in judged(tree(NUMBER), tree(INTEGER, {})).refusals] == [
        "$.second.back.a.leaf"
    ]


GENERATORS = {
    "kraft": (derived_schema, False),
    "msgspec": (msgspec.json.schema, True),
    "pydantic": (lambda kind: pydantic.TypeAdapter(kind).json_schema(), True),
}
"""Each generator, and whether its objects are open, so that new fields need the lenient policy."""


@pytest.mark.parametrize("generator", GENERATORS)
def test_generated_schemas_evolve_as_their_types_do(generator: str) -> None:
    generate, lenient = GENERATORS[generator]

    def order(*fields: tuple) -> dict:
        return generate(make_dataclass("Order", [("lines", list[make_dataclass("Line", fields)] | None)]))

    widenings = [
        (int, float),
        (int, int | None),
        (str | None, str | int | None),
        (Literal["a"], Literal["a", "b"]),
        (Literal["a", "b"], str),
        (dict[str, int], dict[str, Any]),
        (tuple[int, str], tuple[float, str]),
        (tuple[int, int], list[int]),
    ]
    for narrow, wide in widenings:
        old = order(("x", narrow))
        new = order(("x", wide))
        assert judged(old, new) == Verdict(), wide
        assert judged(new, old).refusals[0].field.startswith("Order.lines[].x")
    old = order(("x", int))
    optional = [("y", str | None, None), ("z", list[int], field(default_factory=list))]
    assert judged(old, order(("x", int), *optional), lenient=lenient) == Verdict()
    (refusal,) = judged(old, order(("x", int), ("y", int)), lenient=lenient).refusals
    assert (refusal.field, refusal.rule) == ("Order.lines[].y", "REQUIRED_ATTRIBUTE_ADDED")


@pytest.mark.parametrize("is_tagged", [False, True])
def test_a_union_of_events_gains_events_and_keeps_each_apart(is_tagged: bool) -> None:
    def events(**types: type) -> dict:
        make = partial(msgspec.defstruct, tag=True) if is_tagged else make_dataclass
        return derived_schema(Union[*(make(name, [("x", kind)]) for name, kind in types.items())])

    old = events(Paid=int, Sent=str)
    new = events(Lost=int, Sent=str, Paid=float)
    assert judged(old, new) == Verdict()
    assert [refusal.remedy for refusal in judged(new, old).refusals] == [
        'Keep a branch for "Lost".',
        'Set "type" to "number".',
    ]

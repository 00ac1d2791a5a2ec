"""Drafts, printing and references of JSON Schemas."""

from functools import partial
from pathlib import Path
from random import Random

import pytest
from jsonschema import ValidationError
from jsonschema.validators import validator_for

from kraft.schemas.parsing import parse
from kraft.schemas.schema import Direction, InvalidSchemaError, SchemaType, Verdict
from tests.example_counts import scaled
from tests.schemas.checks import BACKWARD, FORWARD, damaged, parsed, rules, verdict
from tests.schemas.json_schema.generation import (
    DRAFT_4,
    DRAFT_6,
    DRAFT_7,
    DRAFT_2019,
    DRAFT_2020,
    INTEGER,
    NUMBER,
    closed,
    random_pair,
)

schema_of = partial(parsed, SchemaType.JSON)


def test_printing_drops_white_space_and_normalizing_sorts() -> None:
    schema = parse(SchemaType.JSON, '\ufeff{"title": "\\u00e9",\r\n "minimum": 1.50, "enum": [2, 1e3]}')
    assert schema.printed() == '{"title":"é","minimum":1.50,"enum":[2,1E+3]}'
    assert schema.normalized() == '{"enum":[2,1E+3],"minimum":1.50,"title":"é"}'


def test_record_names_are_titles() -> None:
    union = {"title": "Event", "oneOf": [{"$ref": "paid"}, INTEGER]}
    assert schema_of(union, {"paid": {"title": "Paid"}}).record_names() == ("Event", "Paid")


def is_tolerated(error: ValidationError) -> bool:
    """Duplicates, empty lists of names or values, and draft 4's flags without a bound are harmless."""
    if error.context:
        failed = {cause.relative_schema_path[0] for cause in error.context if not is_tolerated(cause)}
        return len(failed) < len(error.validator_value)
    if error.validator == "minItems":
        return error.absolute_path[-1] in ("enum", "required")
    return error.validator in ("uniqueItems", "dependencies")


@pytest.mark.parametrize("draft", [DRAFT_4, DRAFT_6, DRAFT_7, DRAFT_2019, DRAFT_2020])
def test_validity_is_that_of_the_metaschema(draft: str) -> None:
    library = validator_for({"$schema": draft})
    for chance in map(Random, range(scaled(60))):
        inner = {key: value for key, value in random_pair(chance)[1].items() if key != "$schema"}
        schema = {"$schema": draft, "not": damaged(chance, inner)}
        errors = library(library.META_SCHEMA).iter_errors(schema)
        is_valid = all(map(is_tolerated, errors))
        try:
            schema_of(schema)
            problem = ""
        except InvalidSchemaError as error:
            problem = str(error)
        assert is_valid == (not problem) or "$ref" in problem, schema


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        ({"$schema": DRAFT_4, "minimum": 1, "exclusiveMinimum": True}, {"exclusiveMinimum": 1}),
        ({"$schema": DRAFT_4, "const": 1, "required": []}, {}),
        ({"$schema": DRAFT_6, "const": 1}, {"enum": [1.0]}),
        ({"items": [INTEGER], "additionalItems": False}, {"prefixItems": [INTEGER], "items": False}),
        (
            {"dependencies": {"a": closed(), "b": ["c"]}},
            {"dependentSchemas": {"a": closed()}, "dependentRequired": {"b": ["c"]}},
        ),
        ({"$ref": "#/$defs/a", "minimum": 1, "$defs": {"a": INTEGER}}, INTEGER),
        (
            {"$schema": DRAFT_2019, "$ref": "#/$defs/a", "minimum": 1, "$defs": {"a": INTEGER}},
            INTEGER | {"minimum": 1},
        ),
        (
            closed(a=INTEGER),
            {"type": "object", "allOf": [{"properties": {"a": INTEGER}}], "unevaluatedProperties": False},
        ),
    ],
)
def test_another_draft_is_only_another_spelling(older: dict, newer: dict) -> None:
    for direction in Direction:
        assert verdict(SchemaType.JSON, older, {"$schema": DRAFT_2020, **newer}, direction) == Verdict()


REFERENCES = {
    "escaped pointer": lambda to: (
        closed(x={"$ref": "#/definitions/a~1%20b"}) | {"definitions": {"a/ b": to}},
        {},
    ),
    "unknown keyword": lambda to: (closed(x={"$ref": "#/parts/0"}) | {"parts": [to], "$id": "urn:a"}, {}),
    "old anchor": lambda to: (closed(x={"$ref": "#a"}) | {"definitions": {"b": to | {"$id": "#a"}}}, {}),
    "anchor": lambda to: (
        closed(x={"$ref": "b#a"}),
        {"b": {"$schema": DRAFT_2020, "$id": "urn:b", "$defs": {"c": to | {"$anchor": "a"}}}},
    ),
    "recursion": lambda to: (closed(x=to, next={"$ref": "#"}), {}),
    "name beside an id": lambda to: (closed(x={"$ref": "b.json"}) | {"$id": "shop/a.json"}, {"b.json": to}),
    "id": lambda to: (closed(x={"$ref": "urn:b"}), {"b": to | {"$id": "urn:b"}}),
    "indirect": lambda to: (
        closed(x={"$ref": "lib/b#/items"}),
        {"lib/c": to, "lib/b": {"items": {"$ref": "c"}}},
    ),
}


@pytest.mark.parametrize("case", REFERENCES)
def test_a_change_behind_a_reference_is_seen(case: str) -> None:
    old, new = (schema_of(*REFERENCES[case](kind)) for kind in (INTEGER, NUMBER))
    assert new.check(old, BACKWARD) == Verdict()
    assert [(refusal.field, refusal.rule) for refusal in new.check(old, FORWARD).refusals] == [
        ("$.x", "TYPE_NARROWED")
    ]


def test_a_reference_is_never_fetched(tmp_path: Path) -> None:
    (path := tmp_path / "a.json").write_text("{}")
    for reference in (path.as_uri(), str(path), "#/definitions/missing"):
        with pytest.raises(InvalidSchemaError, match="never fetched"):
            schema_of({"$ref": reference})
        stored = schema_of({"$ref": reference}, is_stored=True)
        assert stored.check(stored, BACKWARD) == Verdict()
        assert rules(stored.check(schema_of({}), BACKWARD).refusals) == ["REF_CHANGED"]


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        ({"anyOf": [INTEGER, {"$ref": "#"}]}, '"#" leads to itself'),
        (closed(a={"required": True}), 'draft 7 does not allow true as "required" at "#/properties/a"'),
    ],
)
def test_only_a_stored_schema_may_have_old_flaws(schema: object, message: str) -> None:
    with pytest.raises(InvalidSchemaError, match=message):
        schema_of(schema)
    assert schema_of({}).check(schema_of(schema, is_stored=True), BACKWARD) == Verdict()

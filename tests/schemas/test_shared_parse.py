"""Each schema that the registry takes can write and read a value."""

import json
from contextlib import suppress
from random import Random

import pytest
from jsonschema import Draft202012Validator

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.json_values import read_avro, write_avro
from kraft.schemas.avro.types import AvroTypes, branch_name
from kraft.schemas.parsing import parse
from kraft.schemas.schema import InvalidSchemaError, SchemaType
from kraft.schemas.writing import value_writer
from tests.example_counts import scaled
from tests.schemas.avro.generation import REFERENCED, enum, random_type, record
from tests.schemas.json_schema.generation import (
    DOCUMENTS,
    DRAFT_4,
    DRAFT_2019,
    DRAFT_2020,
    NUMBER,
    random_pair,
)

_SCALARS = {"null": None, "boolean": True, "int": 1, "long": 2, "float": 0.5, "double": 1.5, "string": "é"}


def avro_sample(types: AvroTypes, declared: object, depth: int = 0) -> tuple[object, object]:
    """A value in Avro's JSON with labels, and as it is shown. Raises RecursionError for an endless type."""
    schema = types.expand(declared)
    if depth > 20:
        raise RecursionError
    match kind := schema["type"]:
        case "union":
            if not schema["branches"]:
                raise RecursionError
            branch = types.expand(schema["branches"][-1])
            sent, shown = avro_sample(types, branch, depth + 1)
            return {branch_name(branch): sent}, shown
        case "record":
            fields = {
                field["name"]: avro_sample(types, field["type"], depth + 1) for field in schema["fields"]
            }
            return tuple({name: pair[side] for name, pair in fields.items()} for side in (0, 1))
        case "array":
            return tuple([item] for item in avro_sample(types, schema["items"], depth + 1))
        case "map":
            return tuple({"k": entry} for entry in avro_sample(types, schema["values"], depth + 1))
        case "bytes" | "fixed":
            return "\0ÿ", "AP8="
        case "enum":
            return "A", "A"
    is_date = kind == "int" and schema.get("logicalType") == "date"
    return _SCALARS[kind], "1970-01-02" if is_date else _SCALARS[kind]


def test_a_random_avro_schema_that_registers_writes_and_reads():
    referenced = {"lib.Money": json.dumps(REFERENCED)}
    count = 0
    for seed in range(scaled(600)):
        text = json.dumps(random_type(Random(seed), []))
        try:
            types = parse(SchemaType.AVRO, text, referenced, is_stored=True)._types
            sent, shown = avro_sample(types, types.root)
        except InvalidSchemaError, RecursionError:
            continue
        data = value_writer(SchemaType.AVRO, text, referenced)(json.dumps(sent).encode())
        assert json.loads(read_avro(ParsedAvro(text, referenced.values()), data)) == shown, text
        count += 1
    assert count > scaled(600) / 3


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ('/* a comment */ "int"', 1),
        (record(early="State", late=enum("AB")), {"early": "A", "late": "B"}),
        (record(one=enum("AB"), same=enum("AB")), {"one": "A", "same": "B"}),
        (enum(["Größe"]), "Größe"),
        (record(n={"type": "bytes", "logicalType": "decimal", "precision": 2, "scale": 5}), {"n": "AP8="}),
        (record(n={"type": "long", "logicalType": "timestamp-millis"}), {"n": 2**63 - 1}),
    ],
)
def test_avro_that_only_the_registrys_parser_took(schema, value):
    text = schema if isinstance(schema, str) else json.dumps(schema)
    parse(SchemaType.AVRO, text)
    codec = ParsedAvro(text, ())
    assert (
        json.loads(read_avro(codec, write_avro(codec, json.dumps(value, ensure_ascii=False).encode())))
        == value
    )


def test_random_json_schemas_give_the_verdicts_of_jsonschema():
    for seed in range(scaled(200)):
        schema, _ = random_pair(Random(seed))
        write = value_writer(SchemaType.JSON, json.dumps(schema), {})
        oracle = Draft202012Validator(schema)
        for document in DOCUMENTS:
            stored = []
            with suppress(ValueError):
                stored = [json.loads(write(json.dumps(document).encode()))]
            assert stored == [document] * oracle.is_valid(document), (schema, document)


PAIR = {"type": "array", "prefixItems": [NUMBER, NUMBER]}
TREES = {
    "new": {"$schema": DRAFT_2020, "$dynamicAnchor": "n", "properties": {"a": {"$dynamicRef": "#n"}}},
    "old": {"$schema": DRAFT_2019, "$recursiveAnchor": True, "properties": {"a": {"$recursiveRef": "#"}}},
}
TREES["list"] = {
    "$schema": DRAFT_2020,
    "items": {"$dynamicRef": "#item"},
    "$defs": {"any": {"$dynamicAnchor": "item"}},
}
TREES["lax"] = {
    "$schema": DRAFT_2020,
    "$vocabulary": {
        f"https://json-schema.org/draft/2020-12/vocab/{name}": True for name in ("core", "applicator")
    },
}
CLOSED = {"unevaluatedProperties": False}


def list_of(kind: str) -> dict:
    """A resource that gives the items of the referenced `list` a type."""
    return {"$id": kind, "$ref": "list", "$defs": {"item": {"$dynamicAnchor": "item", "type": kind}}}


TWO_LISTS = {"$schema": DRAFT_2020, "properties": {"a": list_of("number"), "b": list_of("string")}}


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        ({"multipleOf": 0.01}, 19.99, 19.995),
        ({"maximum": 2**53}, 2**53, 2**53 + 1),
        ({"pattern": r"^\p{L}+$"}, "Zoë", "R2"),
        ({"pattern": r"^(?=.*\p{L})[\p{L}\d-.]+$"}, "Ä-1.", "1-1"),
        ({"pattern": r"^(?<year>\d{4})-\k<year>$"}, "2024-2024", "2024-2025"),
        ({"pattern": r"^\d+$"}, "12", "١٢"),
        ({"pattern": r"(?<=^a+)\d$"}, "aa1", "aa٣"),
        ({"pattern": r"^\Qa.b\E\p{Alpha}\P{Digit}$"}, "a.bc٣", "a.bé٣"),
        ({"patternProperties": {"(?<=^a+)b": NUMBER, "(?<=a+)b": True}}, {"aab": 1, "b": ""}, {"aab": ""}),
        (
            {"$schema": DRAFT_2020, "anyOf": [{"patternProperties": {"(?<=a+)b": True}}], **CLOSED},
            {"ab": 1},
            {"b": 1},
        ),
        (TWO_LISTS, {"a": [1], "b": ["x"]}, {"a": ["x"]}),
        (TWO_LISTS, {"b": ["x"]}, {"a": [1], "b": [1]}),
        ({"$schema": "lax", "properties": {"a": {"minimum": 10}, "b": False}}, {"a": 1}, {"b": 1}),
        ({"pattern": "^a.$"}, "ab", "ab\n"),
        ({"pattern": r"(?i)^a\u{1F600}\uD83D\uDE00[^]$"}, "A😀😀\n", "A😀"),
        (
            {
                "patternProperties": {r"^\p{L}$": True, "(?<n>1)": True, "(?<n>2)": True},
                "additionalProperties": False,
            },
            {"é": 1},
            {"3": 1},
        ),
        (PAIR | {"items": False}, [1.5, 2.5], [1, 2, 3]),
        ({"$schema": DRAFT_2019, "items": [NUMBER], "unevaluatedItems": False}, [1], [1, 2]),
        (PAIR, [1.5, 2.5], ["x", "y"]),
        (
            {"properties": {"b": {"id": "#id1", "type": "string"}, "a": {"$ref": "#id1"}}},
            {"a": "x"},
            {"a": 1},
        ),
        ({"$schema": DRAFT_4, "required": [], "minimum": 1, "exclusiveMinimum": True}, 2, 1),
        ({"$schema": DRAFT_2020, "$dynamicAnchor": "n", "$ref": "new", **CLOSED}, {"a": {}}, {"a": {"b": 1}}),
        (
            {"$schema": DRAFT_2019, "$recursiveAnchor": True, "$ref": "old", **CLOSED},
            {"a": {}},
            {"a": {"b": 1}},
        ),
    ],
)
def test_json_schema_by_its_specification(schema, valid, invalid):
    text = json.dumps(schema)
    referenced = {name: json.dumps(tree) for name, tree in TREES.items()}
    parse(SchemaType.JSON, text, referenced)
    write = value_writer(SchemaType.JSON, text, referenced)
    assert json.loads(write(json.dumps(valid).encode())) == valid
    with pytest.raises(ValueError, match=r" - at `\$") as refusal:
        write(json.dumps(invalid).encode())
    assert len(str(refusal.value)) < 200


@pytest.mark.parametrize("pattern", ["(", r"\p{Nonsense}", "[b-a]", "a{99999999999}"])
def test_a_pattern_that_cannot_be_matched_does_not_register(pattern):
    with pytest.raises(InvalidSchemaError, match=r"the pattern .* cannot be used"):
        parse(SchemaType.JSON, json.dumps({"pattern": pattern}), {})
    with pytest.raises(InvalidSchemaError, match=r"the pattern .* cannot be used"):
        value_writer(SchemaType.JSON, json.dumps({"pattern": pattern}), {})

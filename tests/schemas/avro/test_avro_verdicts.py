"""The refusals, remedies and warnings for changes of Avro schemas."""

import json
import re
from copy import deepcopy
from functools import partial
from itertools import product

import pytest

from kraft.schemas.schema import Direction, Finding, SchemaType
from tests.schemas.avro.generation import enum, record
from tests.schemas.checks import FORWARD, rules, verdict

judged = partial(verdict, SchemaType.AVRO)


def decimal(precision: int, scale: int) -> dict:
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


MILLIS, MICROS = ({"type": "long", "logicalType": f"timestamp-{unit}"} for unit in ("millis", "micros"))
RENAMED = record("Line") | {"fields": [{"name": "b", "type": "int", "aliases": ["a"]}]}


@pytest.mark.parametrize(
    ("old", "new", "warnings"),
    [
        ("int", "long", []),
        ("int", ["float", "int"], []),
        (record("a.Line"), record("b.Line"), []),
        (record("a.Line"), record("a.Row") | {"aliases": ["Line"]}, []),
        (record("Line", a="int"), RENAMED, []),
        (decimal(5, 2), decimal(9, 2), []),
        (decimal(5, 2), ["null", decimal(5, 3)], ["DECIMAL_SCALE_CHANGED"]),
        (decimal(9, 2), decimal(5, 2), ["DECIMAL_PRECISION_NARROWED"]),
        (MILLIS, MICROS, ["LOGICAL_TYPE_CHANGED"]),
        ("long", MICROS, ["LOGICAL_TYPE_CHANGED"]),
        ("long", "double", ["LOSSY_PROMOTION"]),
        ("bytes", "string", ["LOSSY_PROMOTION"]),
        (enum("AB"), enum("A", default="A"), ["ENUM_SYMBOLS_DEFAULTED"]),
    ],
)
def test_allowed_changes(old: object, new: object, warnings: list[str]) -> None:
    for found in (judged(record(x=old), record(x=new)), judged(record(x=new), record(x=old), FORWARD)):
        assert (found.refusals, rules(found.warnings)) == ((), warnings)


def test_a_refusal_names_the_field_inside_unions_and_arrays() -> None:
    def order(**more: object) -> dict:
        return record(
            next=["null", "Order"], lines=["null", {"type": "array", "items": record("Line", **more)}]
        )

    assert list(map(str, judged(order(), order(note=["null", "string"])).refusals)) == [
        "Order.lines[].note: old data lacks this field, and the new version has no default "
        "(READER_FIELD_MISSING_DEFAULT_VALUE). Give the field a default."
    ]


def test_the_remedy_for_a_renamed_field_keeps_its_values() -> None:
    (refusal,) = judged(record("Line", a="int"), record("Line", b="int")).refusals
    assert "add the old name to its aliases" in refusal.remedy


def follow(finding: Finding, old: object, field: dict) -> None:
    """Change a field of the new version as a remedy says. A name in a remedy stands for its old type."""
    argument = re.search(r'[\[{"].*[\]}"]|\d+|$', finding.remedy)[0]
    value = json.loads(argument or "null")
    kind = field["type"]
    inner = finding.field.removeprefix("Order.x").lstrip(".")
    defined = old if isinstance(old, dict) and old.get("name") == value else value
    match finding.remedy.replace(f" {argument}", " _") if argument else finding.remedy:
        case "Keep the type _.":
            field["type"] = defined
        case "Add _ to the union.":
            kind.append(defined)
        case "Add _ to the type's aliases.":
            kind["aliases"] = [value]
        case "Keep the name _." | "Keep the size _." as remedy:
            kind[remedy.split()[2]] = value
        case "Keep the symbols _, or give the enum a default.":
            kind["symbols"] += value
        case "Remove the symbols _.":
            kind["symbols"] = [symbol for symbol in kind["symbols"] if symbol not in value]
        case remedy if remedy.startswith("Give the field a default."):
            next(field for field in kind["fields"] if field["name"] == inner)["default"] = 0
        case "Keep the field.":
            kind["fields"] += [field for field in old["fields"] if field["name"] == inner]
        case "Remove the aliases _.":
            next(field for field in kind["fields"] if field["name"] == inner)["aliases"].remove(*value)
        case "Remove the fields _.":
            kind["fields"] = [field for field in kind["fields"] if field["name"] not in value]
        case _:
            pytest.fail(finding.remedy)


@pytest.mark.parametrize("direction", Direction)
def test_following_the_remedies_passes(direction: Direction) -> None:
    types = [
        *(
            "int",
            "long",
            "string",
            MILLIS,
            ["null", "int"],
            ["string", "double"],
            {"type": "map", "values": "int"},
        ),
        *(enum("AB"), enum("AC"), enum("AB", name="a.Other"), RENAMED, record("Line", a="int", b="int")),
        *(record("Row", c="int"), *({"type": "fixed", "name": "Hash", "size": size} for size in (1, 2))),
    ]
    seen = set()
    for old, new in product(types, repeat=2):
        before = record(x=old)
        after = record(x=deepcopy(new))
        for finding in judged(before, after, direction).refusals:
            follow(finding, old, after["fields"][0])
            seen.add(finding.rule)
        assert not judged(before, after, direction).refusals, (old, new)
    assert len(seen) == 7

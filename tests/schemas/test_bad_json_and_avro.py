"""Malformed, huge, deep, circular and exponential schemas get a result or one line, with bounded work."""

import json
import sys
from random import Random

import pytest

from kraft.schemas import limits
from kraft.schemas.comparison import MAX_FINDINGS
from kraft.schemas.parsing import parse
from kraft.schemas.schema import Direction, InvalidSchemaError, MissingExtraError, SchemaType, Verdict
from tests.example_counts import scaled
from tests.schemas.avro import generation as avro
from tests.schemas.checks import damaged, parsed, rules, verdict
from tests.schemas.json_schema import generation as json_schema
from tests.schemas.json_schema.generation import INTEGER, NUMBER, closed

AVRO = SchemaType.AVRO
JSON = SchemaType.JSON
MALFORMED = {
    "empty": ("", "not JSON"),
    "two values": ("{} {}", "not JSON"),
    "open comments": ("/* " * 300_000, "not JSON"),
    "NaN": ('{"a": NaN}', "needs quotes"),
    "huge": ('"' + "é" * 600_000 + '"', "larger than"),
    "very deep": ("[" * 500_000, "nested"),
    "deep": ('{"type":"array","items":' * 129 + "true" + "}" * 129, "nested"),
    "digits": ("9" * 500_000, "out of range"),
    "exponent": ('{"multipleOf": 1e-999999999}', "out of range"),
    "surrogate": ('{"type": "string", "a": "\\ud800"}', "surrogate"),
}


@pytest.mark.parametrize("form", [AVRO, JSON])
@pytest.mark.parametrize("case", MALFORMED)
def test_a_malformed_text_is_explained(form: SchemaType, case: str) -> None:
    text, message = MALFORMED[case]
    with pytest.raises(InvalidSchemaError, match=message):
        parse(form, text)


@pytest.mark.parametrize("form", [AVRO, JSON])
def test_the_deepest_schema_works(form: SchemaType) -> None:
    levels = limits.MAX_NESTING - 1
    texts = (
        '{"type":"array","items":' * levels + f'{{"type":"{kind}"}}' + "}" * levels
        for kind in ("null", "string")
    )
    old, new = (parse(form, text) for text in texts)
    assert (
        parse(form, new.normalized()).check(old, Direction.BACKWARD).refusals[0].field == "$" + "[]" * levels
    )


def test_references_have_a_limit_together() -> None:
    with pytest.raises(InvalidSchemaError, match="referenced schemas are larger"):
        parse(JSON, "{}", dict.fromkeys("abcde", "{}" + " " * 1_000_000))


@pytest.mark.parametrize("form", [AVRO, JSON])
def test_a_damaged_schema_is_refused_in_one_line_or_works(form: SchemaType) -> None:
    referenced = {"money": avro.REFERENCED} if form == AVRO else {}
    for seed in range(scaled(400)):
        pair = (avro if form == AVRO else json_schema).random_pair(chance := Random(seed))
        is_stored = seed % 2 == 0
        try:
            old, new = (
                parsed(form, schema, referenced, is_stored=is_stored)
                for schema in (pair[0], damaged(chance, pair[1]))
            )
        except InvalidSchemaError as error:
            lines = [str(error)]
        else:
            again = parse(
                form,
                new.printed(),
                {name: json.dumps(other) for name, other in referenced.items()},
                is_stored=is_stored,
            )
            assert (again.printed(), again.normalized()) == (new.printed(), new.normalized()), seed
            lines = [
                str(refusal) for direction in Direction for refusal in new.check(old, direction).refusals
            ]
        assert all(line.isprintable() and len(line) < 1000 for line in lines)


def doubling(form: SchemaType, levels: int, leaf: str) -> object:
    """A flat text that stands for a tree with 2 ** levels leaves."""
    if form == AVRO:
        records = [avro.record(f"R{level + 1}", a=f"R{level}", b=f"R{level}") for level in range(levels)]
        return [avro.record("R0", a=leaf), *records]
    parts = {
        str(n + 1): closed(a={"$ref": f"#/$defs/{n}"}, b={"$ref": f"#/$defs/{n}"}) for n in range(levels)
    }
    return {"$ref": f"#/$defs/{levels}", "$defs": parts | {"0": {"type": leaf}}}


@pytest.mark.parametrize("form", [AVRO, JSON])
def test_shared_parts_are_judged_once(form: SchemaType) -> None:
    narrow, wide = (doubling(form, 400, kind) for kind in ("string", ["string", "null"]))
    assert verdict(form, narrow, wide) == Verdict()
    refusals = verdict(form, wide, narrow).refusals
    assert len(refusals) == MAX_FINDINGS
    assert all(refusal.rule.startswith("TYPE_") and len(refusal.field) < 400 for refusal in refusals)


def test_a_change_in_hundreds_of_events_is_within_the_budget() -> None:
    old, new = (
        {"oneOf": [closed("t", t={"const": tag}, x=kind) for tag in range(200)]} for kind in (NUMBER, INTEGER)
    )
    assert rules(verdict(JSON, old, new).refusals) == ["TYPE_NARROWED"]


def test_a_flat_text_must_not_print_too_deep() -> None:
    with pytest.raises(InvalidSchemaError, match="nested"):
        parsed(AVRO, doubling(AVRO, 1000, "int")[::-1])


def test_exponential_work_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_STEPS", 50_000)
    unions = {"allOf": [{"anyOf": [{"minimum": bound}, {"maximum": bound}]} for bound in range(60)]}
    assert rules(verdict(JSON, unions, INTEGER).refusals) == ["TOO_COMPLEX"]
    assert verdict(JSON, unions | INTEGER, unions | NUMBER) == Verdict()
    wide = {"allOf": [True] * 20_000}
    assert rules(verdict(JSON, wide, wide).refusals) == ["TOO_COMPLEX"]
    records = doubling(AVRO, 60, "int")
    for record in records:
        for field in record["fields"]:
            field["default"] = 0 if field["type"] == "int" else {}
    with pytest.raises(InvalidSchemaError, match="too complex"):
        parsed(AVRO, records)


@pytest.mark.parametrize("pattern", ["^(a+)+$", "((a{999}){999}){999}", "(", r"^(a)\1$"])
def test_no_pattern_backtracks_or_grows(pattern: str) -> None:
    old = parsed(JSON, {"const": "a" * 500 + "!"})
    new = parsed(JSON, {"pattern": pattern}, is_stored=pattern == "(")  # only an import brings this flaw
    assert rules(new.check(old, Direction.BACKWARD).refusals) == ["PATTERN_ADDED"]


def test_only_json_needs_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    parse(JSON, "{}")
    for name in ("schema", "parser", "drafts"):
        monkeypatch.delitem(sys.modules, f"kraft.schemas.json_schema.{name}")
    monkeypatch.setitem(sys.modules, "jsonschema", None)
    with pytest.raises(MissingExtraError, match="jsonschema: install kraft-node's extra `registry`"):
        parse(JSON, "{}")
    assert parse(AVRO, '"int"').printed() == '"int"'

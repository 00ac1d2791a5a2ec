"""Validation, printing, normalization and references of Avro schemas."""

import json
from functools import partial

import pytest

from kraft.schemas.parsing import parse
from kraft.schemas.schema import InvalidSchemaError, SchemaType
from tests.schemas.avro.generation import REFERENCED, enum, record
from tests.schemas.checks import BACKWARD, parsed

avro = partial(parsed, SchemaType.AVRO)


def with_default(kind: object, default: object) -> dict:
    return record() | {"fields": [{"name": "x", "type": kind, "default": default}]}


@pytest.mark.parametrize(
    ("text", "printed"),
    [
        ('{"type": "string"}', '"string"'),
        ('\ufeff// licence\r\n{"a": "//", /* " */\r\n"type": "int"}', '{"type":"int","a":"//"}'),
        (
            '{"aliases": ["a.Old"], "p": [1e7, "\\u001f\\u00e9"], "size": 1, "name": "a.F", "type": "fixed"}',
            '{"type":"fixed","name":"F","namespace":"a","size":1,"p":[1.0E7,"\\u001Fé"],"aliases":["Old"]}',
        ),
    ],
)
def test_printing(text: str, printed: str) -> None:
    assert parse(SchemaType.AVRO, text).printed() == printed


def test_spellings_have_one_normalized_text() -> None:
    first = avro(record("a.B", x="State", y=enum("AB")) | {"p": 1, "q": 2, "aliases": ["C", "D"]})
    second = avro(
        {"aliases": ["a.D", "C"], "q": 2, "p": 1, "namespace": "a"} | record("B", x=enum("AB"), y="a.State")
    )
    assert first.printed() != second.printed()
    assert first.normalized() == second.normalized()
    assert avro(record(a="int", b="int")).normalized() != avro(record(b="int", a="int")).normalized()


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        (record(x="Money"), '"Money" is neither defined nor referenced'),
        (record(x=enum("A"), y=enum("B")), "two different definitions"),
        (["int", {"type": "int", "logicalType": "date"}], '"int" twice'),
        (["int", ["null"]], "contains a union"),
        (enum("AB", default="C"), "not a symbol"),
        ({"type": "record", "name": "A"}, 'needs an array as "fields"'),
        (record("a" * 400 + "." + "b" * 400), "more than 500 characters"),
    ],
)
def test_an_invalid_schema_is_explained(schema: object, message: str) -> None:
    with pytest.raises(InvalidSchemaError, match=message):
        avro(schema, is_stored=True)


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        (with_default("string", None), 'default null of Order.x does not fit the type "string"'),
        (with_default("int", 1 << 31), "does not fit"),
        (with_default(record("Inner", y="int"), {}), "does not fit"),
        (with_default("Order", {}), "a default contains itself"),
        (record("my-db.Value"), '"my-db" is not a name'),
        (record(x={"type": "Order"}), "needs no braces"),
    ],
)
def test_only_a_stored_schema_may_have_old_flaws(schema: object, message: str) -> None:
    with pytest.raises(InvalidSchemaError, match=message):
        avro(schema)
    assert not avro(schema, is_stored=True).check(avro(schema, is_stored=True), BACKWARD).refusals


def test_referenced_types_stay_names_and_are_compared() -> None:
    union = ["null", "lib.Money", record(state="lib.State")]
    old = avro(union, {"money": REFERENCED})
    assert json.loads(old.printed()) == union
    assert old.record_names() == ("lib.Money", "Order")
    new = avro(union, {"state": enum("A", namespace="lib"), "money": record("lib.Money", state="State")})
    assert [(refusal.field, refusal.rule) for refusal in new.check(old, BACKWARD).refusals] == [
        ("$.state", "MISSING_ENUM_SYMBOLS")
    ]
    with pytest.raises(InvalidSchemaError, match='in the reference "money"'):
        avro(union, {"money": 5})

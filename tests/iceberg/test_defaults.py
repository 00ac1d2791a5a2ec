"""A row whose schema lacks a field gets the default of the latest schema, or the query gets a warning."""

import json

import pytest

from tests.iceberg.queries import QueriedTopic
from tests.iceberg.test_hard_columns import record
from tests.iceberg.test_query_warnings import LACKS_DEFAULT, with_default
from tests.iceberg.test_whole_fields import committed, write_avro

SUSPECT = [LACKS_DEFAULT.format("v")]
UNCONFIRMED = "t: no readable subject has the latest schema, so older rows may have an outdated default for v"
NULLABLE = with_default(["string", "null"], "a")


async def evolved(*versions):
    """A record without `v`, and then one for each pair of a schema and a value. No subject is registered."""
    topic = QueriedTopic()
    await write_avro(topic, record(n="int"), {"n": 1}, subject=None)
    for schema, value in versions:
        await write_avro(topic, schema, {"n": 1, "v": value}, subject=None)
    return topic


def keep_only(topic, *keys):
    """Leave the origins as an older release has written them."""
    properties = topic.writer.table.metadata["properties"]
    origins = json.loads(properties["kraft.columns"])
    properties["kraft.columns"] = json.dumps(
        {
            number: {key: origin[key] for key in origin.keys() & {"field", *keys}}
            for number, origin in origins.items()
        }
    )


@pytest.mark.parametrize("subject", ["t-value", "t-Row", "Row"])
@pytest.mark.parametrize("defaults", [(7, 9), (9, 7), (7,)])
async def test_the_latest_schema_decides_between_defaults(subject, defaults):
    topic = await evolved(*((with_default("int", default), 1) for default in defaults))
    topic.register("AVRO", with_default("int", 9), subject)
    assert topic.answer("sum(v)") == (9 + len(defaults), [])


async def test_defaults_that_differ_are_not_shown_without_a_latest_schema():
    topic = await evolved(*((with_default("int", default), 1) for default in (7, 9, 7)))
    assert topic.answer("sum(v)") == (3, SUSPECT)


@pytest.mark.parametrize(("kind", "default"), [("double", 1.5), (["int", "null"], 9)])
async def test_a_latest_default_that_cannot_be_shown_is_reported(kind, default):
    topic = await evolved((with_default("int", 7), 1))
    topic.register("AVRO", with_default(kind, default), "t-value")
    assert topic.answer("sum(v)") == (1, SUSPECT)


async def test_another_type_of_record_does_not_lend_its_default():
    topic = await evolved((with_default("int", 7), 1))
    topic.register("AVRO", with_default("int", 9) | {"name": "Other"}, "t-value")
    assert topic.answer("sum(v)") == (8, [UNCONFIRMED])


async def test_a_default_that_no_subject_confirms_is_reported():
    """Older releases kept a column's first default when a later schema changed it."""
    topic = await evolved((with_default("int", 7), 1))
    assert topic.answer("sum(v)") == (8, [UNCONFIRMED])
    topic.register("AVRO", with_default("int", 7), "t-value")
    assert topic.answer("sum(v)") == (8, [])


async def test_the_latest_default_of_a_renamed_field_in_a_list():
    topic = QueriedTopic()
    latest = record(n="int", w="int")
    latest["fields"][1] |= {"default": 9, "aliases": ["v"]}
    for schema, value in [(record(n="int"), {"n": 1}), (with_default("int", 7), {"n": 2, "v": 1})]:
        await write_avro(topic, record("Top", p={"type": "array", "items": schema}), {"p": [value]})
    topic.register("AVRO", record("Top", p={"type": "array", "items": latest}), "t-value")
    assert topic.answer("sum(p[1].v)") == (10, [])


@pytest.mark.parametrize(
    ("schema", "subject", "known", "warnings"),
    [
        (NULLABLE, "t-value", [], SUSPECT),
        (NULLABLE, "t-value", ["required_by"], SUSPECT),
        (NULLABLE, "elsewhere", ["required_by"], SUSPECT),
        (NULLABLE, "t-Row", [], SUSPECT),
        (NULLABLE, "Row", [], SUSPECT),
        (with_default("string", "a"), "t-value", [], SUSPECT),
        (with_default(["null", "string"], None), "t-value", ["required_by"], []),
    ],
)
async def test_a_table_of_an_older_release_needs_no_new_record(schema, subject, known, warnings):
    topic = await evolved((schema, "b"))
    keep_only(topic, *known)
    topic.register("AVRO", schema, subject)
    assert topic.answer("count(v)") == (1, warnings)


@pytest.mark.cluster  # protoc is a process
async def test_a_table_of_an_older_release_with_protobuf():
    topic = QueriedTopic()
    for fields in ("int32 n = 1;", "int32 n = 1; int32 v = 2;"):
        text = f'syntax = "proto3"; message M {{ {fields} }}'
        await topic.write(topic.register("PROTOBUF", text, "t-value") + b"\x08\x07")
    keep_only(topic)
    assert topic.answer("count(v)") == (1, SUSPECT)


async def test_plain_json_needs_no_registry():
    topic = await committed({"n": 1}, {"v": 1})
    topic.subjects |= {"t-value": None, "Row": None}
    assert topic.answer("count(v)") == (1, [])


@pytest.mark.parametrize("evidence", ["record", "subject"])
async def test_an_older_table_warns_until_a_field_is_known_to_be_json(evidence):
    topic = await committed({"n": 1}, {"v": 1})
    keep_only(topic)
    await topic.write(b'{"n": 2}')
    assert topic.answer("max(v)") == (1, SUSPECT)
    if evidence == "record":
        await topic.write(b'{"v": 1}')
    else:
        topic.register("JSON", {}, "t-value")
    assert topic.answer("max(v)") == (1, [])


async def test_a_registry_that_fails_is_reported():
    topic = await evolved((with_default("int", 7), 1))
    topic.subjects["t-value"] = None
    total, (warning,) = topic.answer("sum(v)")
    assert total == 8
    assert warning.startswith("t: defaults may be missing or outdated")
    assert warning in topic.refusal("sum(v)")
    topic.register("AVRO", with_default("int", 7), "t-value")
    assert topic.answer("sum(v)") == (8, [])


async def test_the_status_tells_other_engines_of_a_default():
    topic = await evolved((NULLABLE, "b"))
    (line,) = topic.writer.table.warnings()
    assert line.endswith("instead of the default of: v")

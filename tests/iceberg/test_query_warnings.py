"""A query whose answer may differ from what the records mean fails, or warns if the user allows that."""

from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from kraft.iceberg.statements import DoubtfulResultError, QueryError
from kraft.iceberg.upserts.source import Doubt
from tests.iceberg.queries import QueriedTopic
from tests.iceberg.test_cdc import NUMERIC, Captured, decimal, encoded, named
from tests.iceberg.test_hard_columns import record
from tests.iceberg.test_whole_fields import committed, write_avro

HOUR = 3_600_000_000
LACKS_DEFAULT = "t: {} may be null instead of its default in the rows of older schemas"


def warnings_of(topic, query):
    """The query's doubts. Without the option, the first of them ends the query."""
    topic.arrow(query)
    if warnings := topic.warnings:
        with pytest.raises(DoubtfulResultError) as caught:
            topic.arrow(query, allow_incomplete=False)
        assert str(caught.value) in warnings
    else:
        topic.arrow(query, allow_incomplete=False)
    return warnings


async def captured(kind, *values):
    table = Captured(v=kind)
    topic = QueriedTopic(has_upserts=True, opens_envelopes=True)
    for key, value in enumerate(values):
        table.change("r", id=key, v=value)
    await table.commit()
    topic.files.update(table.files)
    topic.writer.table = table.table
    return topic


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        (decimal(65, 30), [encoded(9 * 10**30), encoded(10 * 10**30)]),
        (decimal(78, 0), [encoded(9), encoded(10)]),
        (named("int64", "time.MicroDuration"), [99 * HOUR, 100 * HOUR]),
        (named("int64", "time.MicroDuration"), [9 * HOUR, 10 * HOUR]),
    ],
)
async def test_a_type_that_iceberg_lacks_is_sorted_by_its_values(kind, values):
    topic = await captured(kind, *values)
    assert topic.answer("arg_max(id, v)") == (1, [])


async def test_an_incomplete_row_fails_the_queries_that_need_its_values():
    topic = await committed({"n": 1}, b"no json")
    assert "1 of 2 rows are incomplete" in topic.refusal("sum(n)")
    for query in ("from t", "select count(*) from t", "select sum(n) from t where _error is null"):
        topic.arrow(query, allow_incomplete=False)
    wide = await committed({"n": 1, "wide": {f"f{number}": number for number in range(1000)}})
    assert "incomplete" in wide.refusal("sum(wide.f1)")
    assert wide.arrow("select n from t", allow_incomplete=False).to_pylist() == [{"n": 1}]


async def test_a_table_that_differs_from_its_source_can_only_be_described():
    topic = await captured("int32", 1)
    draft = topic.draft()
    draft.source = draft.source.with_doubt(Doubt.NO_KEY, 1)
    topic.draft = lambda: draft
    assert "have no key" in topic.refusal("count(*)")
    topic.arrow("describe t", allow_incomplete=False)


@pytest.mark.parametrize(
    ("old", "new", "is_warned"),
    [
        ((decimal(5, 2), encoded(1250)), ("int64", 1250), True),
        (("boolean", True), ("int16", 1), False),
        ((NUMERIC, {"scale": 1, "value": encoded(1)}), (NUMERIC, {"scale": 20, "value": encoded(1)}), False),
    ],
)
async def test_rows_from_before_a_change_of_the_sources_type_are_reported(old, new, is_warned):
    table = Captured()
    topic = QueriedTopic(has_upserts=True, opens_envelopes=True)

    async def warnings_after(key, kind, value):
        table.columns["v"] = kind
        table.change("r", id=key, v=value)
        await table.commit()
        topic.files.update(table.files)
        topic.writer.table = table.table
        return ["changed the type of v" in line for line in warnings_of(topic, "select sum(v::int) from t")]

    assert await warnings_after(1, *old) == []
    assert await warnings_after(2, *new) == [True] * is_warned
    assert await warnings_after(1, *new) == []


async def test_a_timestamp_that_is_out_of_range_is_null():
    topic = await committed({"n": 1})
    await topic.write({"n": 2}, time=1_800_000_000 * 10**9)  # nanoseconds
    assert topic.answer("count(_timestamp)") == (1, [])


async def test_integers_beyond_64_bits_are_sorted_as_numbers_and_words_as_text():
    topic = await committed({"v": [95 * 10**17], "word": "9"}, {"v": [10**19], "word": "ten"})
    assert topic.answer("concat(max(v[1]), max(word))") == (f"{10**19}ten", [])


@pytest.mark.parametrize(
    ("query", "needs_numbers"),
    [
        ("select max(columns('pri.*')) from t", True),
        ("summarize t", True),
        ("from t order by 1", True),
        ("select * from t order by 1", True),
        ("select max(#1) from t", True),
        ("from t", False),
        ("select _kafka_partition, count(*) from t group by 1 order by 2", False),
    ],
)
async def test_a_field_is_used_without_its_name(query, needs_numbers):
    topic = await committed({"price": 9}, {"price": 10}, {"price": "NA"})
    with pytest.raises(QueryError, match="'NA' is no number") if needs_numbers else nullcontext():
        topic.arrow(query)


async def test_a_time_has_microseconds_and_its_text_has_all_digits():
    topic = await committed({"v": "2026-01-02T01:00:00.000001001Z"})
    assert topic.answer("max(microsecond(v))") == (1, [])
    assert topic.answer("bool_and(v like '%1001Z')") == (True, [])


async def test_a_default_that_cannot_be_shown_is_reported():
    topic = QueriedTopic()
    newer = record(n=["null", "int"], currency="string")
    newer["fields"][1]["default"] = "EUR"
    await write_avro(topic, record(n=["null", "int"]), {"n": 1})
    await write_avro(topic, newer, {"n": 2, "currency": "EUR"})
    assert warnings_of(topic, "select count(*) from t where currency = 'EUR'") == [
        LACKS_DEFAULT.format("currency")
    ]


def with_default(kind, default):
    schema = record(n="int", v=kind)
    schema["fields"][1]["default"] = default
    return schema


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("kind", "default", "value"),
    [
        ({"type": "int", "logicalType": "date"}, 0, 1),
        ({"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}, "\x01", b"\x02"),
        (record("Part", size="int"), {"size": 1}, {"size": 2}),
        ({"type": "array", "items": "int"}, [1], [2]),
        ("bytes", "a", b"b"),
        (["string", "null"], "a", "b"),
    ],
)
async def test_a_default_of_any_other_type_is_reported(kind, default, value, step):
    topic = QueriedTopic()
    versions = [(record(n="int"), {"n": 1}), (with_default(kind, default), {"n": 2, "v": value})]
    for version in versions[::step]:
        await write_avro(topic, *version)
    assert warnings_of(topic, "select count(v) from t") == [LACKS_DEFAULT.format("v")]
    assert warnings_of(topic, "select sum(n) from t") == []


@pytest.mark.parametrize("later", [with_default("double", 1.5), record(n="int", v=["null", "int"])])
async def test_the_default_of_a_field_that_changes_its_type_is_reported(later):
    topic = QueriedTopic()
    await write_avro(topic, record(n="int"), {"n": 1})
    await write_avro(topic, with_default("int", 1), {"n": 2, "v": 2})
    await write_avro(topic, later, {"n": 3, "v": 3})
    assert warnings_of(topic, "select count(v) from t") == [LACKS_DEFAULT.format("v")]


@pytest.mark.parametrize(
    "query", ["select * from t", "select t from t", "select p from t", "select p[1].v from t"]
)
async def test_a_missing_default_is_reported_however_the_query_reaches_it(query):
    topic = QueriedTopic()
    for schema, value in [(record(n="int"), {"n": 1}), (with_default("bytes", "a"), {"n": 2, "v": b""})]:
        await write_avro(topic, record("Top", p={"type": "array", "items": schema}), {"p": [value]})
    assert warnings_of(topic, query) == [LACKS_DEFAULT.format("v")]
    assert warnings_of(topic, "select count(*) from t") == []


async def test_two_new_fields_do_not_hide_each_others_missing_default():
    topic = QueriedTopic()
    newer = record(n=["null", "int"], v="int", w="int")
    newer["fields"][1]["default"] = 7
    newer["fields"][2]["default"] = 7
    await write_avro(topic, record(n=["null", "int"]), {"n": 1})
    await write_avro(topic, newer, {"n": 2, "v": 1, "w": 1})
    assert warnings_of(topic, "select sum(v) from t") == [LACKS_DEFAULT.format("v")]


async def test_the_default_in_a_record_that_was_empty_is_reported():
    topic = QueriedTopic()
    await write_avro(topic, record("Top", p=record()), {"p": {}})
    await write_avro(topic, record("Top", p=with_default("int", 7)), {"p": {"n": 1, "v": 2}})
    assert warnings_of(topic, "select p.v from t") == [LACKS_DEFAULT.format("a field of p")]


async def test_another_type_of_record_lacks_no_default():
    topic = QueriedTopic()
    await write_avro(topic, record("Click", page="string"), {"page": "/"})
    await write_avro(topic, with_default("bytes", "a"), {"n": 2, "v": b""})
    assert warnings_of(topic, "select count(v) from t") == []


async def test_a_null_that_a_record_has_is_not_taken_for_a_missing_default():
    topic = QueriedTopic()
    for value in ("b", None):
        await write_avro(topic, with_default(["string", "null"], "a"), {"n": 1, "v": value})
    assert warnings_of(topic, "select count(v) from t") == []


async def test_a_binary_integer_is_not_taken_for_a_missing_schema():
    table = Captured()
    table.settings = replace(table.settings, opens_envelopes=False)
    table.exchange = QueriedTopic().exchange
    table.send(b"tea", (250).to_bytes(8))
    assert await table.rows("_error") == [("the value is not JSON, and has no schema id",)]

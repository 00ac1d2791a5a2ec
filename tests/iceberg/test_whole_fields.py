"""A field's name gives all of its values, and a value that fits no column costs only its own cell."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import pytest

from tests.iceberg.queries import QueriedTopic
from tests.iceberg.test_hard_columns import connect_value, record


async def committed(*documents, **settings):
    """A topic with a commit for each document."""
    topic = QueriedTopic(**settings)
    for document in documents:
        await topic.write(document)
    return topic


async def write_avro(topic, schema, value, subject="t-value"):
    fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
    await topic.write(topic.register("AVRO", schema, subject) + output.getvalue())


async def with_json_schema(properties, *documents):
    topic = QueriedTopic()
    prefix = topic.register("JSON", {"type": "object", "properties": properties})
    await topic.write(*(prefix + json.dumps(document).encode() for document in documents))
    return topic


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ([10, 9.5], [10.0, 9.5]),
        ([10, 9.5, "free"], ["10", "9.5", "free"]),
        ([[{"cents": 10}], [{"cents": 9.5}]], [[{"cents": 10.0}], [{"cents": 9.5}]]),
        ([[], [10], [9.5]], [[], [10.0], [9.5]]),
        ([{}, {"country": "DE"}], [{"country": None}, {"country": "DE"}]),
        ([{"a": 1}, "text", [1, "x"]], ['{"a":1}', '"text"', '[1,"x"]']),
        (["2026-01-02", "soon"], ["2026-01-02", "soon"]),
        (["2026-01-02", "2026-02-30"], ["2026-01-02", "2026-02-30"]),
    ],
)
async def test_a_field_is_one_column_in_any_order(values, expected, step):
    topic = await committed(*({"v": value} for value in values[::step]))
    assert (topic.select("v")[::step], topic.warnings) == (expected, [])
    if "free" in values:
        assert "'free' is no number" in topic.refusal("max(v)")
    elif "2026-01-02" in values:
        assert "has times among other values" in topic.refusal("max(v)")
        assert topic.answer("max(try_cast(v as date))::varchar") == ("2026-01-02", [])
    else:
        assert topic.answer("max(v)")[1] == []


async def test_a_first_fraction_is_a_plain_append_and_other_readers_get_advice():
    topic = await committed({"price": 10}, {"price": 9.5})
    table = topic.writer.table
    first, second = (schema["fields"][0] for schema in table.metadata["schemas"])
    assert first == second
    assert [snapshot["summary"]["operation"] for snapshot in table.snapshots] == ["append", "append"]
    assert "coalesce(price, price_double)" in table.columns().advice()[0]
    assert topic.select("price_double") == [None, 9.5]


async def test_an_empty_object_leaves_the_name_to_the_first_filled_one():
    topic = await committed({"labels": {}}, {"labels": {"country": "DE"}})
    assert topic.column("labels") == [None, {"country": "DE"}]
    assert topic.writer.table.columns().advice() == []


async def test_fractions_round_no_integer():
    topic = await committed({"v": [2**53 + 1]}, {"v": [0.5]})
    assert (topic.select("v"), topic.warnings) == ([[str(2**53 + 1)], ["0.5"]], [])
    assert topic.answer("max(v[1])") == (2**53 + 1, [])
    assert topic.answer("min(try_cast(v[1] as double))") == (0.5, [])
    small = await committed({"v": [2**53]}, {"v": [0.5]})
    assert (small.select("v"), small.warnings) == ([[2**53], [0.5]], [])


@pytest.mark.parametrize("step", [1, -1])
async def test_a_field_may_be_named_like_the_second_column_of_another(step):
    topic = await committed({"price": 1}, *[{"price_string": "label"}, {"price": "free"}][::step])
    assert topic.select("[price, price_string]")[1:][::step] == [[None, "label"], ["free", None]]


async def test_a_query_says_that_a_name_stands_for_two_fields():
    topic = await committed({"v": 1, "V": 2})
    assert topic.select("V") == [1]
    assert "V_long" in topic.refusal("V")
    assert (topic.select("V_long"), topic.warnings) == ([2], [])


@pytest.mark.parametrize(
    ("rows", "expected", "warning"),
    [
        ([{"v": 1}, {"v_double": 0.5}], [1, 0.5], "v includes"),
        ([{"v": "{}"}, {"v_struct": {"a": 1}}], [{"a": None}, {"a": 1}], "v includes"),
        ([{"v": 1, "v_string": "one"}, {"v": 2}], [1, 2], None),
        ([{"v": 1, "v_string": "one"}, {"v_string": "two"}], [1, None], "v does not include"),
    ],
)
async def test_the_rows_decide_about_columns_without_origins(rows, expected, warning):
    topic = await committed(*rows)
    topic.writer.table.metadata["properties"] = {}
    topic.register("JSON", {}, "t-value")  # otherwise an old column may lack a default
    await topic.write(rows[0])
    assert topic.select("v") == [*expected, expected[0]]
    assert [warning in text for text in topic.warnings] == ([True] if warning else [])
    rebuilt = await committed(*rows)
    assert rebuilt.answer("count(v)")[1] == []


async def test_decimals_of_two_scales_are_one_column():
    topic = QueriedTopic()
    numbers = [Decimal("12345678.25"), Decimal("0.0001")]
    for number, precision, scale in zip(numbers, (10, 12), (2, 4), strict=True):
        kind = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        await write_avro(topic, record(v=kind), {"v": number})
    assert topic.select("v") == numbers


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([({"type": "int16"}, 0), ({"type": "boolean"}, True)], ["0", "1"]),
        ([({"type": "double"}, 0.5), ({"type": "double"}, "NaN")], ["0.5", "nan"]),
        ([({"type": "int64", "name": "io.debezium.time.MicroTime"}, 86_400_000_000)], ["24:00:00.000000"]),
        (
            [({"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}, 0)],
            ["1970-01-01 00:00:00"],
        ),
    ],
)
async def test_values_of_databases(changes, expected):
    topic = await committed(*(connect_value(*change) for change in changes), opens_envelopes=True)
    assert topic.select("v::varchar") == expected


@pytest.mark.parametrize("step", [1, -1])
async def test_avro_aliases_and_defaults(step):
    topic = QueriedTopic()
    newer = record(cents="int", currency="string")
    newer["fields"][0]["aliases"] = ["amount"]
    newer["fields"][1]["default"] = "EUR"
    for version in [(record(amount="int"), {"amount": 1}), (newer, {"cents": 2, "currency": "USD"})][::step]:
        await write_avro(topic, *version)
    await write_avro(topic, record("Click", page="string"), {"page": "/"})
    assert topic.select("concat(cents, amount, currency)") == [*["11EUR", "22USD"][::step], ""]


@pytest.mark.cluster  # protoc is a process
async def test_protobuf_renames_and_defaults():
    topic = QueriedTopic()
    added = "bool paid = 2; repeated int32 parts = 3; map<string, int32> counts = 4; bytes data = 5;"
    for fields in ("int32 amount = 1;", f"int32 cents = 1; {added}"):
        await topic.write(
            topic.register("PROTOBUF", f'syntax = "proto3"; message M {{ {fields} }}') + b"\x08\x07"
        )
    assert (
        topic.select("concat_ws(' ', cents, paid, parts::text, counts::text, octet_length(data))")
        == ["7 false [] {} 0"] * 2
    )


async def test_times_in_plain_json_compare_as_times_and_stay_usable_as_text():
    texts = ["2026-01-02T01:00:00+05:00", "2026-01-01T23:00:00.5Z"]
    topic = await committed(*({"made": text, "day": "2026-01-02"} for text in texts))
    assert topic.select("made > '2026-01-01 22:00:00'") == [False, True]
    assert topic.select("day") == [date(2026, 1, 2)] * 2
    assert topic.select("made like '2026-01-02T%'") == [True, False]
    assert topic.column("made") == texts


async def test_an_empty_text_among_times_is_null_in_a_comparison():
    topic = QueriedTopic()
    await topic.write({"v": "", "code": "1234-5"}, {"v": "2026-01-02T01:00:00Z"}, {"v": None})
    assert topic.answer("min(v)") == (datetime(2026, 1, 2, 1, tzinfo=UTC), [])
    assert topic.answer("min(try_cast(v as timestamptz))")[1] == []
    assert (topic.select("code")[0], topic.warnings) == ("1234-5", [])


async def test_a_timestamp_from_an_older_writer_is_not_cut_to_a_date():
    texts = ["2026-01-02", "2026-01-02T03:04:05"]
    topic = await committed({"v": texts[0]})
    properties = topic.writer.table.metadata["properties"]
    await topic.write({"v": texts[1]})
    topic.writer.table.metadata["properties"] = properties  # as release 0.13 leaves the table
    del topic.writer.table.snapshots[-1]["summary"]["kraft.times-checked"]
    assert (topic.select("v"), topic.answer("hour(max(v))")) == (texts, (3, []))
    await topic.write({"v": texts[0]})
    assert (topic.select("v")[:2], topic.answer("hour(max(v))")) == (texts, (3, []))


async def test_nan_and_half_a_surrogate_pair_cost_no_row():
    topic = await committed({"n": 1, "ratio": float("nan"), "text": "a\ud83d"})
    assert topic.select("concat(n, ratio, text)") == ["1nana\ufffd"]


async def test_a_time_that_does_not_convert_costs_its_cell():
    time = {"type": "string", "format": "date-time"}
    topic = await with_json_schema(
        {"made": time, "seen": {"type": "array", "items": time}},
        {"n": 1, "made": "2026-01-02T03:04:00"},
        {"n": 2, "made": "soon", "seen": ["2026-01-02T03:04:00Z", "never"]},
    )
    moment = datetime(2026, 1, 2, 3, 4, tzinfo=UTC)
    assert [(row["n"], row["made"], row["seen"]) for row in topic.rows()] == [
        (1, moment, None),
        (2, None, [moment, None]),
    ]
    assert topic.select("_rest") == [None, '{"made":"soon","seen":[null,"never"]}']
    assert "1 of 2 rows are incomplete" in topic.warnings[0]


async def test_an_avro_value_that_does_not_convert_costs_its_cell():
    schema = record(n="int", made={"type": "long", "logicalType": "timestamp-millis"})
    await write_avro(topic := QueriedTopic(), schema, {"n": 1, "made": 2**62})
    assert topic.select("[n, _rest.made::bigint]") == [[1, 2**62]]


async def test_a_declared_map_is_a_map():
    topic = await with_json_schema(
        {"items": {"additionalProperties": {"type": "integer"}}, "notes": {"additionalProperties": True}},
        *({"items": {f"sku{number}": number}} for number in range(1200)),
        {"items": {"half": 0.5}, "notes": {"a": "text", "b": [1]}},
    )
    assert topic.select("map_values(items)[1]") == [*range(1200), 0.5]
    assert (topic.select("notes")[-1], topic.warnings) == ([("a", "text"), ("b", "[1]")], [])


@pytest.mark.parametrize("parts", [11, 30])
async def test_a_huge_object_costs_neither_its_neighbours_nor_later_fields(parts):
    request = {f"part{part}": {f"field{field}": field for field in range(100)} for part in range(parts)}
    topic = await committed({"request": request, "action": "opened"}, {"later": "too"})
    assert topic.select("concat(action, later, _rest.request.part10.field99)") == ["opened99", "too"]
    assert "1 of 2 rows are incomplete" in topic.warnings[0]


async def test_records_with_many_combinations_of_types_all_arrive():
    topic = QueriedTopic()
    await topic.write(
        *({f"f{bit}": "x" if number >> bit & 1 else 0 for bit in range(6)} for number in range(64))
    )
    assert (topic.select("f0"), topic.warnings) == (["0", "x"] * 32, [])


async def test_an_optional_avro_field_counts_once():
    fields = {f"f{number}": ["null", "int"] for number in range(600)}
    await write_avro(
        topic := QueriedTopic(), record(**fields, last=record("Last", n="int")), {"last": {"n": 1}}
    )
    assert topic.column("last") == [{"n": 1}]


async def test_an_empty_text_among_numbers_is_null_in_a_comparison():
    topic = QueriedTopic()
    await topic.write({"price": 9, "n": 1}, {"price": 10}, {"price": ""})
    assert topic.answer("max(price)") == (10, [])

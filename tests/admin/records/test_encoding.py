"""`kraft produce` encodes what `kraft consume` decodes, and refuses what does not fit."""

import json

import pytest

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.encoders import SchemaChoice, ValueEncoder
from kraft.admin.operations.records.query import Decoding, ValueFormat
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.json_values import read_avro, write_avro
from kraft.schemas.prefix import prefix_of
from tests.admin.records.registry import avro_record
from tests.admin.records.stored import fill, has_records, stored

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}
MOMENT = {"type": "long", "logicalType": "timestamp-millis"}
STATUS = {"type": "enum", "name": "Status", "symbols": ["new", "paid"]}
EVENTS = [
    {"type": "record", "name": f"shop.{each}", "fields": [{"name": "id", "type": "int"}]} for each in "AB"
]


def written(kind: object, text: str) -> tuple[ParsedAvro, bytes]:
    schema = ParsedAvro(avro_record(x=kind), {})
    return schema, write_avro(schema, (f'{{"x":{text}}}' if text else "{}").encode())


@pytest.mark.parametrize(
    ("kind", "text", "shown"),
    [
        (["null", "int", "double"], "1", "1"),
        (["null", "int", "double"], "1.5", "1.5"),
        (["int", "long"], f"{2**62}", f"{2**62}"),
        (["null", "string"], '{"string":"a"}', '"a"'),
        ({"type": "map", "values": ["null", STATUS]}, '{"a":"paid","b":null}', '{"a":"paid","b":null}'),
        ("bytes", '"AP8="', '"AP8="'),
        (("bytes", "\0ÿ"), "", '"AP8="'),
        ((["null", "string"], None), "", "null"),
        (MONEY, "12.5", '"12.50"'),
        (MONEY, '"-0.10"', '"-0.10"'),
        (MOMENT, '"2025-01-31T15:30:00.123+01:00"', '"2025-01-31T14:30:00.123000Z"'),
        (["null", MOMENT], "0", '"1970-01-01T00:00:00Z"'),
        ({"type": "int", "logicalType": "date"}, '"2025-01-31"', '"2025-01-31"'),
        ({"type": "int", "logicalType": "time-millis"}, '"14:30"', '"14:30:00"'),
        (
            {"type": "string", "logicalType": "uuid"},
            f'"{"a" * 32}"',
            '"aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"',
        ),
    ],
)
def test_avro_takes_what_people_write_and_what_consume_prints(kind, text, shown):
    schema, data = written(kind, text)
    assert read_avro(schema, data) == f'{{"x":{shown}}}'
    assert written(kind, shown)[1] == data


def test_a_record_of_a_union_is_chosen_by_its_name():
    assert [written(EVENTS, f'{{"{each}":{{"id":7}}}}')[1] for each in ("A", "shop.B")] == [
        b"\0\x0e",
        b"\2\x0e",
    ]


@pytest.mark.parametrize(
    ("kind", "text", "reason"),
    [
        ("int", "", "the field 'x' of Order is missing"),
        ("int", '1,"xx":2', "Order has no field 'xx'"),
        ("int", '"1"', 'expected int, got "1" - at `$.x`'),
        ("int", "true", "expected int"),
        ("int", f"{2**31}", "expected int"),
        ("long", "1.5", "expected long"),
        ("float", "1e39", "expected float"),
        ("double", "1e399", "expected double"),
        ({"type": "array", "items": STATUS}, '["new","old"]', 'one of new, paid, got "old" - at `$.x[1]`'),
        ({"type": "fixed", "name": "F", "size": 2}, '"AA=="', "expected 2 bytes in base64"),
        ("bytes", '"not base64"', "expected bytes in base64"),
        (MONEY, "1.234", "2 of them after the point"),
        (MONEY, "123456", "a decimal of 5 digits"),
        (MONEY, "1234", "a decimal of 5 digits"),
        (MOMENT, '"2025-01-31T14:30:00"', "a time like 2025-01-31T14:30:00Z"),
        (["null", EVENTS[0]], '{"id":"7"}', "at `$.x.id`"),
        (["int", "string"], "null", "expected int or string, got null"),
        (EVENTS, '{"id":7}', "the object fits shop.A and shop.B"),
    ],
)
def test_avro_refuses_a_value_that_would_change(kind, text, reason):
    with pytest.raises(ValueError) as raised:
        written(kind, text)
    assert reason in str(raised.value)


async def encoder_of(form: str, registry: str = "", **choice) -> ValueEncoder:
    target = Target({"bootstrap.servers": "never-opened:1", REGISTRY_URL: registry}, timeout=60)
    return await ValueEncoder.load(target, Decoding(ValueFormat(form)), SchemaChoice("t-value", **choice))


@pytest.mark.parametrize(
    ("form", "text", "data", "wrong"),
    [
        ("json", b'{"n": 1}', b'{"n": 1}', b"{"),
        ("msgpack", b'{"n": 1}', b"\x81\xa1n\x01", b"a"),
        ("int", b"-2", b"\xff" * 7 + b"\xfe", b"%d" % 2**63),
        ("hex", b"0x00ff", b"\0\xff", b"0xf"),
    ],
)
async def test_formats_without_a_schema(form, text, data, wrong):
    encoder = await encoder_of(form)
    assert (encoder.encode(text), encoder.encode(None)) == (data, None)
    with pytest.raises(OperationError, match=f"the value cannot be written as {form}"):
        encoder.encode(wrong)


async def test_json_is_checked_against_the_subjects_schema_with_its_references(subjects):
    subjects.add("id", {"schemaType": "JSON", "schema": '{"type":"integer"}'})
    references = [{"name": "id.json", "subject": "id", "version": 1}]
    schema = '{"properties":{"id":{"$ref":"id.json"}}}'
    subjects.add("t-value", {"schemaType": "JSON", "schema": schema, "references": references})
    encoder = await encoder_of("json-schema", subjects.url)
    assert encoder.encode(b'{"id":7}') == prefix_of(2) + b'{"id":7}'
    with pytest.raises(OperationError, match=r"not of type 'integer' - at `\$.id`"):
        encoder.encode(b'{"id":"7"}')
    mistakes = {
        "has a schema of json-schema": lambda: encoder_of("avro", subjects.url),
        "has no version 2": lambda: encoder_of("json-schema", subjects.url, version=2),
        "needs a schema": lambda: encoder_of("avro"),
        "a format without schemas": lambda: encoder_of("auto", is_named=True),
    }
    for reason, load in mistakes.items():
        with pytest.raises(OperationError, match=reason):
            await load()


async def test_avro_is_produced_by_a_file_or_by_the_subject(cli, target, name, subjects, tmp_path):
    await fill(target, name)
    (tmp_path / "order.avsc").write_text(avro_record(id="long"))
    subjects.add(f"{name}-key", {"schema": '"string"'})
    registry = f"-X {REGISTRY_URL}={subjects.url}"
    produce = f"produce {name} {registry}"
    by_file = ("--format", tmp_path / "order.avsc")
    assert "does not exist" in (await cli.run(produce, "{}", "--format", "avro", status=1)).stderr
    assert "at `$.id`" in (await cli.run(produce, '{"id":1}', '{"id":"2"}', *by_file, status=2)).stderr
    assert "would register" in (await cli.run(produce, '{"id":1}', *by_file, "--dry-run")).stdout
    assert list(subjects.subjects) == [f"{name}-key"]
    assert await has_records(target, name, 0)
    assert "with id 2" in (await cli.run(produce, '{"id":1}', *by_file)).stderr
    await cli.run(f"{produce} --format avro --key-format avro --key-field id", input='{"id":2}')
    await cli.run(f"produce {name}", '{"id":3}', *by_file)
    line = await cli.run_json(f"consume {name} {registry} --from 1 --until 2")
    await cli.run(f"{produce} --format avro", input=json.dumps(line | {"value": {"id": 4}}))
    key = prefix_of(1) + b"\x022"
    assert [(each.key, each.value) for each in (await stored(target, name))[0]] == [
        (None, prefix_of(2) + b"\x02"),
        (key, prefix_of(2) + b"\x04"),
        (None, b"\x06"),
        (key, prefix_of(2) + b"\x08"),
    ]


async def test_protobuf_is_registered_with_its_imports(cli, target, name, subjects, tmp_path):
    await fill(target, name)
    (tmp_path / "money.proto").write_text('syntax = "proto3"; message Money { int64 cents = 1; }')
    (tmp_path / "shop.proto").write_text(
        'syntax = "proto3"; import "money.proto"; message Other {} message Order { Money total = 1; }'
    )
    produce = f"produce {name} -X {REGISTRY_URL}={subjects.url} --format"
    await cli.run(produce, f"{tmp_path}/shop.proto:Order", '{"total":{"cents":7}}')
    assert list(subjects.subjects) == ["money.proto", f"{name}-value"]
    assert "one of Other, Order" in (await cli.run(produce, "protobuf", "{}", status=2)).stderr
    lines = '{"total":{"cents":"7"}}\n{"totl":{}}'
    refused = await cli.run(f"{produce} protobuf --message Order", input=lines, status=2)
    assert (
        'line 2: the value cannot be written as protobuf: Message type "Order" has no field named "totl"'
        in refused.stderr
    )
    assert "a JSON object" in (await cli.run(f"{produce} protobuf --message Order []", status=2)).stderr
    assert REGISTRY_URL in (await cli.run(f"consume {name} --exit")).stderr
    expected = prefix_of(2) + b"\x02\x02" + b"\x0a\x02\x08\x07"
    assert [each.value for each in (await stored(target, name))[0]] == [expected] * 2

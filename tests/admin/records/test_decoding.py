"""Every format is decoded, and every other value is marked."""

import json
from dataclasses import dataclass

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.source_context_pb2 import SourceContext
from hypothesis import given, settings
from hypothesis import strategies as st

import kraft
from cli.commands.records.options import decoding_of
from cli.commands.records.rendering import RecordLayout
from cli.terminal.documents import OutputFormat
from kafkawire.records import DecodedRecord
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.decoding import decoders
from kraft.admin.operations.records.decoding.decoders import MAX_UNKNOWN_SCHEMAS, RecordDecoder, ValueDecoder
from kraft.admin.operations.records.decoding.schemas import MAX_IMPORTS
from kraft.admin.operations.records.decoding.values import json_text
from kraft.admin.operations.records.json_lines import format_line, parse_line
from kraft.admin.operations.records.producing import RecordDraft
from kraft.admin.operations.records.query import RecordFilter, RecordQuery
from kraft.admin.operations.records.search import find_records
from kraft.admin.operations.safe_text import printable
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.schemas.prefix import prefix_of
from tests.admin.records.stored import AWKWARD, fill
from tests.admin.support import only_apache
from tests.example_counts import scaled
from tests.sdk.schemas.conftest import small as small  # noqa: PLC0414

AVRO = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
MONEY = 'syntax = "proto3"; message Money { int32 cents = 1; }'
SHOP = """syntax = "proto3"; package shop; import "types/money.proto";
message Other {} message Order { map<string, string> tags = 1; message Line { Money price = 1; } }"""
LINE = b"\x0a\x02\x08\x07"


async def shown(form: object, *payloads: bytes | None, registry: str = "") -> list[str]:
    target = Target({"bootstrap.servers": "never-opened:1", REGISTRY_URL: registry}, timeout=60)
    decoder = await ValueDecoder.load(target, decoding_of(str(form)))
    await decoder.prepare(payloads)
    return [RecordLayout(None).value(decoder.decode(each)) for each in payloads]


@pytest.mark.parametrize(
    ("form", "data", "text"),
    [
        ("auto", None, "<null>"),
        ("auto", "[INFO] grüß\x1b[2J\u202e\n".encode(), r"[INFO] grüß\x1b[2J\u202e\n"),
        ("auto", b'{\r\n "n": 1.10\n}', '{"n":1.10}'),
        ("auto", b'{"n":', '{"n": <not json: Input data was truncated>'),
        ("auto", b"\x81\xa1n\x01", '{"n":1}'),
        ("auto", b"\0\0\0\x07", "<binary> 0x00000007"),
        ("auto", (-2).to_bytes(8, signed=True), "<binary> 0xfffffffffffffffe <as int: -2>"),
        ("int", b"\xff\xff\xff\xfe", "-2"),
        ("int", b"123", "123 <not int: expected 1, 2, 4 or 8 bytes, got 3>"),
        ("hex", b"ab", "6162"),
        ("text", b"a\0", r"a\x00"),
        ("msgpack", b"\x07", "7"),
    ],
)
async def test_formats_without_a_schema(form, data, text):
    assert await shown(form, data) == [text]


def test_the_depth_of_json_is_limited_on_every_python(monkeypatch):
    monkeypatch.setattr("kraft.admin.operations.records.decoding.values.MAX_DEPTH", 2)
    assert json_text(rb'[{"a\"[[[": 1}, [], []]')
    with pytest.raises(ValueError, match="more than 2 levels"):
        json_text(b'["]]", [{}]]')


async def check_round_trip(form: str, data: bytes | None) -> None:
    decoder = await RecordDecoder.load(
        Target("never-opened:1"), RecordQuery("t", value_decoding=decoding_of(form))
    )
    record = DecodedRecord(5, -1, data, data, [("\x1b", data), ("\x1b", None)])
    (found,) = await decoder.decode([(2, record)])
    line = format_line(found, record)
    assert b"\n" not in line
    assert parse_line(line, 0) == RecordDraft(data, data, tuple(record.headers), 2, -1)
    for output in (None, *OutputFormat):
        text = RecordLayout(output, pretty=form == "json").text(found, record)
        assert printable(text, keep="\t\n") == text


@pytest.mark.parametrize("form", ["auto", "json"])
async def test_awkward_bytes_survive_a_json_line_and_never_reach_the_terminal(form):
    for data in AWKWARD:
        await check_round_trip(form, data)


@settings(max_examples=scaled(40))
@given(st.sampled_from(["auto", "text", "json", "msgpack", "int", "hex"]), st.binary())
async def test_any_bytes_survive_a_json_line_and_never_reach_the_terminal(form, data):
    await check_round_trip(form, data)


async def test_local_schemas(tmp_path):
    (tmp_path / "order.avsc").write_text(AVRO, "utf-8-sig")
    assert await shown(tmp_path / "order.avsc", b"\x0e", prefix_of(9) + b"\x0e", b"\x80") == [
        '{"id":7}',
        '{"id":7}',
        "<binary> 0x80 <not avro: the bytes do not fit the schema>",
    ]
    (tmp_path / "order").write_text('{"required": ["id"]}')
    assert await shown(f"json-schema:{tmp_path}/order", b'{"id":7}', b"{}") == [
        '{"id":7}',
        "{} <not json-schema: 'id' is a required property - at `$`>",
    ]
    files = FileDescriptorSet()
    SourceContext.DESCRIPTOR.file.CopyToProto(files.file.add())
    (tmp_path / "set.desc").write_bytes(files.SerializeToString())
    assert await shown(tmp_path / "set.desc", b"\x0a\x01a") == ['{"file_name":"a"}']
    mistakes = {
        "avro": "needs a schema",
        "xml": "is not a format",
        f"{tmp_path}/none.avsc": "none.avsc",
        f"{tmp_path}/order": "cannot determine the format",
        f"avro:{tmp_path}/order": "schema is invalid",
        f"{tmp_path}/set.desc:Nothing": "not one of SourceContext",
    }
    for form, reason in mistakes.items():
        with pytest.raises(OperationError, match=reason):
            await shown(form)


@pytest.mark.cluster
async def test_a_proto_file_is_compiled_with_its_imports(tmp_path):
    (tmp_path / "types").mkdir()
    (tmp_path / "types/money.proto").write_text(MONEY)
    (tmp_path / "shop.proto").write_text(SHOP)
    assert await shown(f"{tmp_path}/shop.proto:Order.Line", LINE) == ['{"price":{"cents":7}}']


@pytest.mark.cluster
async def test_a_registry_tells_the_format_of_each_value(small):
    def importing(name: str) -> dict:
        return {
            "schemaType": "PROTOBUF",
            "schema": SHOP,
            "references": [{"name": name, "subject": "money", "version": 1}],
        }

    small.schemas += [{"schema": MONEY}, importing("types/money.proto"), {"schema": AVRO}]
    small.schemas += [{"schemaType": "JSON", "schema": "{}"}, importing("../money.proto")]
    bodies = {2: b"\x04\x02\x00" + LINE, 3: b"\x0e", 4: b'{"id":8}', 5: b"", 6: b""}
    assert await shown("auto", *(prefix_of(n) + body for n, body in bodies.items()), registry=small.url) == [
        '{"price":{"cents":7}}',
        '{"id":7}',
        '{"id":8}',
        "<binary> 0x0000000005 <schema 5: the import '../money.proto' leaves the schema's folder>",
        "<binary> 0x0000000006 <schema 6: the registry does not have this schema>",
    ]


async def test_integers_do_not_flood_the_registry(small):
    await shown("auto", *((n << 24).to_bytes(8) for n in range(1000)), registry=small.url)
    assert len(small.requests) == MAX_UNKNOWN_SCHEMAS


@dataclass
class Upload:
    file_name: str


@pytest.mark.cluster
@only_apache
async def test_consume_filters_all_formats_of_a_real_registry(cli, target, name, registry_url):
    await fill(target, name)
    registry = kraft.SchemaRegistry(registry_url, timeout=60)
    for make, kind in (
        (registry.avro, Upload),
        (registry.json_schema, Upload),
        (registry.protobuf, SourceContext),
    ):
        topic = target.client.topic(name, value=make(kind, subject=f"{name}-{make.__name__}"))
        await topic.send(kind(file_name="a"))
        await topic.send(kind(file_name="b"))
    output = await cli.run(f"consume {name} --exit --field file_name=b -X {REGISTRY_URL}={registry_url}")
    assert output.stdout == '{"file_name":"b"}\n' * 3


async def test_a_filter_fails_on_the_values_that_it_cannot_decode(cli, target, name, small):
    await fill(target, name, [RecordDraft(prefix_of(1) + b"\x0e")])
    for command in (
        "consume --exit",
        f"replay --to {name}",
        f"copy --as {name}-2 --execute",
    ):
        line = f"{command} {name} --field id=7 -X {REGISTRY_URL}={small.url}"
        for output in (await cli.run(line, status=1), await cli.run(line, "--skip-undecodable")):
            assert "the filter may miss records: schema 1: the registry does not have" in output.stderr
    query = RecordQuery(name, filter=RecordFilter(fields=("id=7",)), skip_undecodable=True)
    page = await find_records(target, query)
    assert REGISTRY_URL in page.notes[0]


@pytest.mark.cluster
async def test_a_schema_imports_the_built_in_files_of_a_registry_without_references(small):
    schema = """syntax = "proto3";
    import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
    message Sale {
      google.type.Date day = 1;
      confluent.type.Decimal total = 2 [(confluent.field_meta) = {params: [{key: "scale", value: "2"}]}];
    }"""
    small.schemas.append({"schemaType": "PROTOBUF", "schema": schema})
    body = b"\0\x0a\x02\x18\x07\x12\x05\x0a\x01\x09\x18\x02"
    (text,) = await shown("auto", prefix_of(1) + body, registry=small.url)
    assert json.loads(text) == {
        "day": {"year": 0, "month": 0, "day": 7},
        "total": {"value": "CQ==", "precision": 0, "scale": 2},
    }


async def test_a_search_fetches_a_limited_number_of_schemas(small, monkeypatch):
    monkeypatch.setattr(decoders, "MAX_SCHEMAS", 2)
    small.schemas += [{"schemaType": "JSON", "schema": "{}"}] * 3
    assert await shown("auto", *(prefix_of(n) + b"{}" for n in (1, 2, 3)), registry=small.url) == [
        "{}",
        "{}",
        "<binary> 0x00000000037b7d <schema 3: the search has encountered too many schemas>",
    ]
    assert len(small.requests) == 2


async def test_a_schema_has_a_limited_number_of_imports(small):
    references = [{"name": f"{n}.proto", "subject": "money", "version": 1} for n in range(MAX_IMPORTS + 1)]
    small.schemas += [{"schema": MONEY}, {"schemaType": "PROTOBUF", "schema": SHOP, "references": references}]
    (text,) = await shown("auto", prefix_of(2) + b"\0", registry=small.url)
    assert f"more than {MAX_IMPORTS} imports" in text


@pytest.mark.cluster
async def test_a_map_is_read_as_confluents_registry_prints_it(small):
    schema = """syntax = "proto3";
    message Order {
      repeated TagsEntry tags = 1;
      message TagsEntry {
        option map_entry = true;

        optional string key = 1;
        optional string value = 2;
      }
      message Line { int32 count = 1; }
    }"""
    small.schemas += [{"schemaType": "PROTOBUF", "schema": each} for each in (schema, "message {")]
    order = b"\0\x0a\x06\x0a\x01a\x12\x01b"
    line = b"\x04\x00\x02\x08\x07"
    payloads = prefix_of(1) + order, prefix_of(1) + line, prefix_of(2) + order
    *good, bad = await shown("auto", *payloads, registry=small.url)
    assert good == ['{"tags":{"a":"b"}}', '{"count":7}']
    assert "protoc: registered-schema.proto:1:" in bad

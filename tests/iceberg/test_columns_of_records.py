"""What becomes of each kind of record, as PyIceberg and `kraft sql` read it. The reports are others' bugs."""

import base64
import enum
import io
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import fastavro
import pytest

import kraft
from kraft.sdk.arrow import frames
from tests.iceberg.lakes import OWN, running_lake

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("iceberg records")]


@pytest.fixture(scope="module")
def lake(tmp_path_factory):
    with running_lake(
        tmp_path_factory.mktemp("lake"), settings={"log.message.timestamp.after.max.ms": str(2**63 - 1)}
    ) as running:
        yield running


def record(name="Order", **fields):
    return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}


def avro(lake, topic, schema, *values):
    prefix = lake.register(topic, "avsc", schema)

    def encoded(value):
        fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
        return prefix + output.getvalue()

    lake.produce(topic, *map(encoded, values))
    return prefix


def test_old_records_arrive_with_the_own_columns(lake):
    """iceberg 13536, and redpanda 27877: the types of these columns must never change."""
    topic = lake.topic("retention.ms=-1", enabled=False)
    lake.produce(topic, (b"k", {"n": 1}), timestamp=1_700_000_000_123, headers=[("h", b"v")])
    lake.set(topic, "iceberg.enable=true")
    time = datetime(2023, 11, 14, 22, 13, 20, 123000, UTC)
    own = (b"k", 0, 0, time, [{"name": "h", "value": b"v"}], None, None)
    assert lake.rows(topic, *OWN) == [{"n": 1, **dict(zip(OWN, own, strict=True))}]
    assert [
        str(field.field_type) for field in lake.load(topic).schema().fields if field.name != "_headers"
    ] == [*("long", "binary", "int", "long", "timestamptz", "string", "binary")]


def test_a_bad_record_stays_with_its_error_and_bytes(lake):
    """iceberg 15032 and 16876."""
    topic = lake.topic()
    bad = [b"no json", b"", b"{}{}", b"\xff", b'{"n":' * 2000, b"\0\0\0\x7f\x7fa schema that nobody has"]
    lake.produce(topic, {"n": 1}, *bad, None, {"n": 2}, [1], "text")
    rows = lake.rows(topic, "_error", "_value")
    assert [row["_value"] for row in rows if row["_error"]] == bad
    assert [row["n"] for row in rows if not row["_error"]] == [1, None, 2, None, None]
    assert lake.status(topic)["bad_records"] == len(bad)


def test_keys_that_never_end_fill_the_columns_and_then_become_errors(lake):
    topic = lake.topic()
    lake.produce(topic, *({f"key{number}": number} for number in range(1200)), {"key0": -1})
    table = lake.arrow(topic)
    assert (len(table), table["key0"][-1].as_py()) == (1201, -1)
    assert table.num_columns <= 1000
    lost = [
        row
        for row in table.to_pylist()
        if not row["_value"] and not any(v is not None for k, v in row.items() if k not in OWN)
    ]
    assert lost == []


def test_names_that_differ_in_case_or_type_get_columns_of_their_own(lake):
    topic = lake.topic()
    lake.produce(topic, {"v": 1, "V": 2, "_offset": 7, "a.b": 3, "é x-y": 4})
    lake.flush(topic)
    lake.produce(topic, {"v": "text"})
    expected = [
        {"v": 1, "V_long": 2, "_offset_long": 7, "a.b": 3, "é x-y": 4, "v_string": None},
        {"v": None, "V_long": None, "_offset_long": None, "a.b": None, "é x-y": None, "v_string": "text"},
    ]
    first, second = lake.sql(f"select * exclude ({', '.join(OWN)}) from {topic} order by _offset")
    assert first == {"v": "1", "V_long": 2, "_offset_long": 7, "a.b": 3, "é x-y": 4}
    assert second == dict.fromkeys(first) | {"v": "text"}
    assert lake.rows(topic) == expected


def test_a_schema_evolves_while_the_table_is_written(lake):
    """automq 3006; iceberg 15395, a new nested null; iceberg 17555, a removed required field."""
    topic = lake.topic()
    avro(lake, topic, record(n="int", at=record("At", city="string")), {"n": 1, "at": {"city": "Ulm"}})
    lake.flush(topic)
    later = record(n="long", at=record("At", street=["null", "string"]))
    avro(lake, topic, later, {"n": 2**40, "at": {"street": None}})
    avro(lake, topic, record(n="string"), {"n": "three"})
    expected = [
        {"n": 1, "at": {"city": "Ulm", "street": None}, "n_string": None},
        {"n": 2**40, "at": {"city": None, "street": None}, "n_string": None},
        {"n": None, "at": None, "n_string": "three"},
    ]
    assert lake.sql(f'select n, "at", n_string from {topic} order by _offset') == [
        row | {"n": str(row["n"] or row["n_string"])} for row in expected
    ]
    assert lake.rows(topic) == expected


def test_avro_types(lake):
    """redpanda 24463 and 30516, decimals; iceberg 16828, UUIDs."""

    def logical(base, name, **more):
        return {"type": base, "logicalType": name, **more}

    schema = record(
        short=logical("bytes", "decimal", precision=4, scale=2),
        medium=logical("bytes", "decimal", precision=18, scale=3),
        long=logical("bytes", "decimal", precision=38, scale=0),
        id=logical("string", "uuid"),
        day=logical("int", "date"),
        moment=logical("long", "timestamp-millis"),
        color={"type": "enum", "name": "Color", "symbols": ["RED"]},
        counts={"type": "map", "values": {"type": "array", "items": "int"}},
    )
    value = {
        "short": Decimal("-12.50"),
        "medium": Decimal("0.001"),
        "long": Decimal(10**37),
        "id": str(UUID(int=7)),
    }
    value |= {
        "day": date(1, 1, 1),
        "moment": datetime(9999, 12, 31, tzinfo=UTC),
        "color": "RED",
        "counts": {"a": [1]},
    }
    avro(lake, topic := lake.topic(), schema, value)
    assert lake.rows(topic) == [value | {"counts": [("a", [1])]}]


def test_recursive_huge_and_deleted_schemas(lake):
    topic = lake.topic(enabled=False)
    avro(
        lake, topic, record("Node", n="int", next=["null", "Node"]), {"n": 1, "next": {"n": 2, "next": None}}
    )
    wide = {f"f{number}": "int" for number in range(1100)}
    avro(lake, topic, record(**wide), dict.fromkeys(wide, 0))
    lake.kraft("schemas delete --execute --yes", f"{topic}-value")
    lake.set(topic, "iceberg.enable=true")
    first, second = lake.rows(topic, "_error")
    assert first == dict.fromkeys(first) | {"n": 1, "next": '{"n":2,"next":null}'}
    assert second["f0"] == 0
    assert second["_rest"].endswith('"f1099":0}')


PROTO = """syntax = "proto3"; import "google/protobuf/timestamp.proto";
message Order { uint64 id = 1; google.protobuf.Timestamp at = 2; Empty nothing = 3; Kind kind = 4; }
message Empty {}
enum Kind { NEW = 0; PAID = 1; }"""
ORDER = (
    b"\x08" + b"\xff" * 9 + b"\x01" + b"\x12\x09\x08\xff\x82\xd1\xff\xaf\x07\x10\x00" + b"\x1a\x00\x20\x01"
)


def test_protobuf_with_and_without_a_frame(lake):
    """redpanda 25687, timestamps; iceberg 16212, an empty message; automq 2739, no frame."""
    topic = lake.topic("iceberg.latest.schema.enable=true")
    prefix = lake.register(topic, "proto", PROTO)
    lake.produce(
        topic, prefix + b"\0" + ORDER, ORDER, prefix + b"\0", prefix + b"\x02\x02", prefix + b"\0\x08"
    )
    order = {
        "id": 2**64 - 1,
        "at": datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC),
        "nothing": "{}",
        "kind": "PAID",
    }
    default = {"id": 0, "at": None, "nothing": None, "kind": "NEW"}
    empty = dict.fromkeys(order)
    assert lake.rows(topic) == [order, order, default, empty, empty]
    assert [bool(error) for error in lake.column(topic, "_error")] == [False] * 4 + [True]


def test_json_schema_gives_times_and_types(lake):
    """iceberg 15838, times with fractions and offsets."""
    topic = lake.topic()
    properties = {
        "at": {"type": "string", "format": "date-time"},
        "price": {"type": "number"},
        "note": {"type": "string"},
    }
    prefix = lake.register(topic, "json", {"type": "object", "properties": properties})
    lake.produce(
        topic,
        prefix + b'{"at": "2026-01-01T01:00:00.123456789+01:00", "price": 1}',
        prefix + b'{"at": "soon"}',
    )
    good, bad = lake.rows(topic, "_error")
    assert good == {
        "at": datetime(2026, 1, 1, 0, 0, 0, 123456, UTC),
        "price": 1.0,
        "note": None,
        "_rest": None,
        "_error": None,
    }
    assert bad["_error"]


def test_times_of_any_year_make_one_file(lake):
    """iceberg 8663 and automq 2669: a table has no partitions by time."""
    topic = lake.topic("retention.ms=-1", enabled=False)
    for timestamp in (*(10**power for power in range(19)), 2**63 - 1):
        lake.produce(topic, {"n": 1}, timestamp=timestamp)
    lake.set(topic, "iceberg.enable=true")
    assert (lake.flush(topic)["files"], len(lake.arrow(topic))) == (1, 20)
    assert len(lake.sql(f"select _timestamp from {topic}")) == 20


def test_a_compacted_topic_keeps_the_last_row_of_each_key(lake):
    """iceberg 15710: updates of one key within one commit."""
    topic = lake.topic("cleanup.policy=compact", partitions=2)
    lake.produce(topic, *((b"%d" % key, {"n": key}) for key in range(10)))
    lake.flush(topic)
    lake.produce(topic, (b"1", {"n": 11}), (b"1", {"n": 21}), (b"2", None), (b"3", None), (b"3", {"n": 13}))
    expected = [0, 4, 5, 6, 7, 8, 9, 13, 21]
    assert [row["n"] for row in lake.sql(f"select n from {topic} order by n")] == expected
    assert sorted(lake.column(topic, "n")) == expected
    assert [row["n"] for row in lake.sql(f"select n from {topic} order by n")] == expected


def test_a_compacted_topic_may_have_a_field_like_duckdbs_positions_and_warns_before_more_partitions(lake):
    topic = lake.topic("cleanup.policy=compact")
    lake.produce(topic, *((key, {"file_row_number": n}) for key, n in ((b"a", 7), (b"b", 0), (b"a", 8))))
    assert lake.sql(f"select file_row_number as n from {topic} order by 1") == [{"n": 0}, {"n": 8}]
    assert "keep the old row" in lake.kraft("topics alter --partitions 2 --execute --yes", topic).stderr


def test_debezium_envelopes_become_the_rows_of_the_database(lake):
    """redpanda connect 4427: the annotations of times."""
    columns = [
        {"field": "id", "type": "int32"},
        {"field": "born", "type": "int32", "name": "io.debezium.time.Date"},
        {"field": "seen", "type": "int64", "name": "io.debezium.time.MicroTimestamp"},
        {
            "field": "due",
            "type": "bytes",
            "name": "org.apache.kafka.connect.data.Decimal",
            "parameters": {"scale": "2"},
        },
    ]
    schema = {"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": columns}]}

    def change(operation, key, cents=0):
        due = base64.b64encode(cents.to_bytes(2)).decode()
        after = None if operation == "d" else {"id": key, "born": 1, "seen": 1_000_000, "due": due}
        return b"%d" % key, {"schema": schema, "payload": {"op": operation, "before": None, "after": after}}

    topic = lake.topic("iceberg.debezium.enable=true")
    lake.produce(topic, change("r", 1), change("c", 2))
    lake.flush(topic)
    lake.produce(topic, change("u", 1, 1250), change("d", 2), (b"2", None))
    seen = datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC).replace(tzinfo=None)
    assert lake.rows(topic) == [{"id": 1, "born": date(1970, 1, 2), "seen": seen, "due": Decimal("12.50")}]


def test_sql_finds_topics_by_the_parser_and_needs_no_table(lake):
    for name in ("shop.new-orders", "shop.items", "Mixed"):
        lake.produce(lake.topic(name=name, enabled=False), {"name": name})
    query = """with mixed_up as (from "shop.new-orders") select name from mixed_up union all
        select name from shop.items union all select name from mixed where name <> 'from topic0' order by 1"""
    assert [row["name"] for row in lake.sql(query)] == ["Mixed", "shop.items", "shop.new-orders"]
    assert lake.kraft("sql", "select 1.50 as price, null as other").rows == ["price other", "1.50 NULL"]
    joined = (
        "select * from (select a.name, b.name, 12345678901234567890.123456789 as d from mixed a, Mixed b)"
    )
    assert "12345678901234567890.123456789" in lake.kraft("sql -o json", joined).stdout
    assert lake.sql("select 1 as a, 'nan'::double as a") == [{"a": 1, "a_1": "NaN"}]
    for query, words in (
        ("select * from absent", "kraft topics list"),
        ("select * from shop.new-orders", "Quote a name"),
        ("select nothing from shop.items", "nothing"),
        ("select 1; select 2", "one query"),
        ("drop table mixed", "one query"),
    ):
        (line,) = lake.kraft("sql", query, status=2).stderr.splitlines()
        assert words in line


class Kind(enum.Enum):
    NEW = "new"


@dataclass
class Line:
    item: str
    cents: int | None = None


@dataclass
class Purchase:
    at: datetime
    day: date
    token: UUID
    kind: Kind
    ratio: float
    lines: list[Line]
    first: Line | None = None


def test_to_arrow_takes_the_fast_decoder_and_gives_the_serializers_columns(lake, monkeypatch):
    at = datetime(2026, 1, 2, 3, 4, 5, 678, UTC)
    lines = [Line("tea", 2**40), Line("milk")]
    purchases = [
        Purchase(at, at.date(), UUID(int=n), Kind.NEW, 0.1, lines[:n], lines[0] if n else None)
        for n in range(3)
    ]
    answers = []
    fast = frames.own_avro_array
    with kraft.sync.connect(lake.bootstrap) as client:
        topic = client.topic(lake.topic(enabled=False), value=kraft.SchemaRegistry().avro(Purchase))
        topic.send_many(purchases)
        monkeypatch.setattr(frames, "own_avro_array", lambda *given: answers.append(fast(*given)))
        by_serializer = topic.to_arrow()
        monkeypatch.undo()
        assert [len(answer) for answer in answers] == [3]
        assert topic.to_arrow().equals(by_serializer)

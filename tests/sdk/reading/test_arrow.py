"""A topic as an Arrow table has the values that its records have. pyarrow loads only when a test runs."""

import enum
import pickle
import sys
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, TypedDict
from uuid import UUID

import msgspec
import pydantic
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import kraft
from kafkawire.errors import KafkaError
from kafkawire.records import BATCH_OVERHEAD, build_batch, read_header
from kraft.client.consuming.lazy_records import FetchedBatch, LazyRecords
from tests.example_counts import scaled
from tests.sdk.reading.steps import Order

AT = datetime(2026, 1, 2, 3, 4, 5, 678, UTC)


class Colour(enum.Enum):
    RED = "red"


@dataclass
class Wide:
    at: datetime
    day: date
    token: UUID
    price: Decimal
    colour: Colour
    size: Literal[1, 2]
    lines: list[Order]
    first: Order | None = None
    weight: float = 1.5
    note: str | None = "none"


class Camel(msgspec.Struct, rename="camel"):
    retry_count: int
    inner: Camel | None = None


class Bounded(msgspec.Struct):
    n: Annotated[int, msgspec.Meta(ge=0)]


class Aliased(pydantic.BaseModel):
    n: int = pydantic.Field(alias="N")


class Doubled(pydantic.BaseModel):
    n: list[Annotated[int, pydantic.AfterValidator(lambda n: n * 2)]]


class Point(TypedDict):
    x: float


@dataclass
class Loose:
    blob: bytes = b"\xff"
    counts: dict[str, int] = field(default_factory=dict)
    anything: Any = None
    wait: timedelta = timedelta(1)


@dataclass
class Cancelled:
    id: int
    reason: str


def fetched(rows: list[Any], first: int = 0, **options: Any) -> FetchedBatch:
    data = build_batch(rows, **options)
    return FetchedBatch(read_header(data), data[BATCH_OVERHEAD:], first)


def columns(kind: Any, *values: bytes | None, decodes: bool = True, **options: int) -> dict[str, list[Any]]:
    """The columns of stored values. Without `decodes`, Arrow's parser must read them."""
    topic = kraft.connect("127.0.0.1:9092").topic("t", value=kind)
    if not decodes:
        topic.decode_value = None
    records = LazyRecords([fetched([(0, None, each) for each in values])], range(len(values)))
    table = kraft.Batch(topic, kraft.TopicPartition("t", 0), records, 0).to_arrow(**options)
    table.validate(full=True)
    return table.drop_columns(table.column_names[-4:]).to_pydict()


Priced = make_dataclass("Priced", [("price", Decimal)])


@pytest.mark.parametrize("text", ['"120.50"', "120.5", '"1.205E+2"', f'"120.5{"0" * 60}"'])
def test_a_decimal_is_a_number_in_any_spelling(text: str) -> None:
    value = f'{{"price":{text}}}'.encode()
    assert str(columns(Priced, value)["price"][0]) == "120.5" + "0" * 17
    assert str(columns(Priced, value, decimal_scale=2)["price"][0]) == "120.50"


@pytest.mark.parametrize(
    ("text", "scale"), [("0.125", 2), ("0.5", 0), ("1e-19", 18), ("1" + "0" * 20, 18), ("1", 38), ("NaN", 18)]
)
def test_a_decimal_is_never_rounded(text: str, scale: int) -> None:
    with pytest.raises(kraft.DeserializationError, match=r"offset 1 of t-0.*decimal_scale"):
        columns(Priced, b'{"price":"0"}', f'{{"price":"{text}"}}'.encode(), decimal_scale=scale)


def test_a_scale_that_arrow_lacks_is_refused() -> None:
    with pytest.raises(kraft.UsageError, match="0 to 38"):
        columns(Priced, b'{"price":"0"}', decimal_scale=39)


def test_the_parser_and_the_decoder_give_the_same_columns() -> None:
    wide = Wide(AT, AT.date(), UUID(int=1), Decimal("1.10"), Colour.RED, 2, [Order("ä", 1)])
    data = msgspec.json.encode(wide)
    plain = {"token": str(wide.token), "colour": "red", "lines": [{"id": "ä", "cents": 1}]}
    expected = {name: [value, None] for name, value in (vars(wide) | plain).items()}
    assert columns(Wide | None, data, None, decodes=False) == expected
    assert columns(Wide | None, msgspec.json.format(data), None, decodes=False) == expected
    for changed in (data.replace(b',"weight":1.5', b""), data.replace(b',"note":"none"', b""), b" " + data):
        assert columns(Wide | None, changed, None) == expected


@pytest.mark.parametrize(
    ("kind", "values", "expected"),
    [
        (bytes | None, [b"a", None, b""], {"value": [b"a", None, b""]}),
        (str, [b"\xc3\xa4", b""], {"value": ["ä", ""]}),
        (int, [b"\xff" * 8, (258).to_bytes(8)], {"value": [-1, 258]}),
        (Aliased, [b'{"N":1,"other":2}'], {"n": [1]}),
        (Point, [b'{"x":1}'], {"x": [1.0]}),
        (make_dataclass("A", [("a", datetime)]), [b'{"a":"2026-01-02T04:04:05.000678+01:00"}'], {"a": [AT]}),
        (make_dataclass("A", [("a", datetime)]), [b'{"a":"2026-01-02T03:04:05.000678"}'], {"a": [AT]}),
        (
            kraft.JSON,
            [b'{"a":"2026-01-02"}', None, b'{"b":[1]}'],
            {"a": ["2026-01-02", None, None], "b": [None, None, [1]]},
        ),
        (kraft.JSON, [b'{"_key":1}'], {"_key": [1]}),
    ],
)
def test_arrow_parses_plain_types_itself(kind: Any, values: list[bytes], expected: object) -> None:
    assert columns(kind, *values, decodes=False) == expected


@pytest.mark.parametrize(
    ("kind", "values", "expected"),
    [
        (int, [(1).to_bytes(4), (2).to_bytes(8)], {"value": [1, 2]}),
        (list[int], [b"[1]"], {"value": [[1]]}),
        (Order | None, [None], {"id": [None], "cents": [None]}),
        (Aliased, [b'{"N":"1"}'], {"n": [1]}),
        (Doubled, [b'{"n":[1]}'], {"n": [[2]]}),
        (
            Camel,
            [b'{"retryCount":1,"inner":{"retryCount":2}}'],
            {"retry_count": [1], "inner": ['{"retryCount":2,"inner":null}']},
        ),
        (
            Loose,
            [b'{"counts":{"a":1},"anything":[1]}'],
            {"blob": [b"\xff"], "counts": [[("a", 1)]], "anything": ["[1]"], "wait": [timedelta(1)]},
        ),
        (
            Order | Cancelled,
            [b'{"type":"Order","id":"a","cents":1}', b'{"type":"Cancelled","id":2,"reason":"late"}'],
            {"_type": ["Order", "Cancelled"], "id": ["a", "2"], "cents": [1, None], "reason": [None, "late"]},
        ),
        (kraft.JSON, [b'{"a":1}', b'{"a":"x"}', b"7"], {"a": ["1", "x", None], "value": [None, None, 7]}),
        (kraft.JSON, [b'{"a":18446744073709551615}'], {"a": ["18446744073709551615"]}),
        (kraft.JSON, [b'{"a":9007199254740993}', b'{"a":1.5}'], {"a": ["9007199254740993", "1.5"]}),
        (kraft.JSON, [b'{"a":1.5}', b'{"a":true}'], {"a": ["1.5", "true"]}),
        (kraft.JSON, [b'{"a":[{"b":1.5},{"b":true}]}'], {"a": ['[{"b":1.5},{"b":true}]']}),
        (kraft.JSON, [b' {"a":[1,null,1.5]}'], {"a": [[1.0, None, 1.5]]}),
        (
            kraft.Serializer(bytes, {b"1": AT.date(), b"2": 5}.get),
            [b"1", b"2"],
            {"value": ["2026-01-02", "5"]},
        ),
        (make_dataclass("A", [("a", time)]), [b'{"a":"01:00:00+02:00"}'], {"a": [time(23)]}),
        (kraft.JSON, [b"{}"], {}),
        (kraft.Serializer(bytes, lambda data: Order(data.hex(), 1)), [b"\1"], {"id": ["01"], "cents": [1]}),
    ],
)
def test_other_values_go_through_their_serializer(kind: Any, values: list[bytes], expected: object) -> None:
    assert columns(kind, *values) == expected


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        *(
            (Order, b'{"id":"a","cents":1}', bad)
            for bad in (
                None,
                b"",
                b'{"id":"a"}',
                b'{"id":"a","cents":"1"}',
                b'{"id":"a","cents":1.5}',
                b'{"id":"\xff","cents":1}',
                b'{"id":"a","cents":1}' * 2,
            )
        ),
        (Bounded, b'{"n":0}', b'{"n":-1}'),
        (make_dataclass("A", [("a", Colour)]), b'{"a":"red"}', b'{"a":"blue"}'),
        (make_dataclass("A", [("a", list[int])]), b'{"a":[]}', b'{"a":[null]}'),
        (make_dataclass("A", [("a", Order | None)]), b'{"a":null}', b'{"a":{"id":"a"}}'),
        (make_dataclass("A", [("a", Decimal)]), b'{"a":"1"}', b'{"a":"one"}'),
        (str, b"a", b"\xff"),
        (kraft.JSON, b'{"a":1}', b'{"a":}'),
    ],
)
def test_a_record_that_does_not_fit_is_named(kind: Any, good: bytes, bad: bytes | None) -> None:
    with pytest.raises(kraft.DeserializationError, match="offset 1 of t-0"):
        columns(kind, good, bad, good)


@pytest.mark.parametrize("kind", [Order, kraft.JSON])
@pytest.mark.parametrize(
    "values",
    [
        (b'{"id":"a","cents":1}{"id":"}', b'{","cents":2}'),
        (b'{"id":"}', b'{","cents":1}{"id":"b","cents":2}'),
        (b'{"id":"a","cents":1}{"id":"b","cents":2}\0}', b'{"id":"c","cents":3}'),
        (b'{"id":"a","cents":1}\0}',),
    ],
)
def test_corrupt_values_do_not_add_up_to_rows(kind: Any, values: tuple[bytes, ...]) -> None:
    with pytest.raises(kraft.DeserializationError, match="offset 1 of t-0"):
        columns(kind, b'{"id":"good","cents":0}', *values)


def test_untyped_text_stays_text_in_its_place() -> None:
    first = b'{"n":1,"day":"2026-01-02","later":null}'
    second = b'{"day":"x","later":["2026-01-02"]}'
    found = columns(kraft.JSON, first, second, decodes=False)
    assert list(found.items()) == [
        ("n", [1, None]),
        ("day", ["2026-01-02", "x"]),
        ("later", [None, ["2026-01-02"]]),
    ]


def test_a_number_beyond_64_bits_is_refused() -> None:
    with pytest.raises(kraft.DeserializationError, match="offset 1 of t-0 does not fit its Arrow column"):
        columns(Order, b'{"id":"a","cents":1}', b'{"id":"a","cents":18446744073709551615}')


@pytest.mark.long
def test_duckdb_takes_objects_that_are_always_empty() -> None:
    import duckdb

    values = [{"a": {}, "b": [{"c": {}, "d": 1}]}, {"a": None}]
    table = kraft.testing.batch(map(kraft.testing.record, values)).to_arrow()
    assert duckdb.from_arrow(table).select("a, b").fetchall() == [({}, [{"c": {}, "d": 1}]), (None, None)]


@pytest.mark.parametrize("kind", [Order | Cancelled, Order | Cancelled | None, Order, bytes, kraft.JSON])
def test_a_copy_of_a_batch_has_the_same_columns(kind: Any) -> None:
    topic = kraft.connect("127.0.0.1:9092").topic("t", value=kind, key=int)
    records = LazyRecords([fetched([(0, None, b'{"type":"Order","id":"a","cents":1}')])], range(1))
    batch = kraft.Batch(topic, kraft.TopicPartition("t", 0), records, 0)
    copied = pickle.loads(pickle.dumps(pickle.loads(pickle.dumps(batch))))
    assert copied.to_arrow().equals(batch.to_arrow())


PARTS = st.none() | st.binary(max_size=3) | st.sampled_from([b"x" * 70, b"y" * 9000])
ROWS = st.tuples(
    st.integers(0, 2**62) | st.integers(0, 99), PARTS, PARTS, st.sampled_from([(), (("h", b"1"),)])
)


@settings(max_examples=scaled(60), deadline=None)
@given(st.lists(st.lists(ROWS, min_size=1, max_size=5), min_size=1, max_size=3), st.data())
def test_bulk_cutting_agrees_with_the_decoder(groups: list[list[Any]], data: st.DataObject) -> None:
    from kraft.sdk.arrow.raw_columns import raw_columns

    batches = []
    count = 0
    for rows in groups:
        appended = data.draw(st.none() | st.just(77))
        batches.append(fetched(rows, count, base_offset=count * 2, log_append_time_ms=appended))
        count += len(rows)
    start = data.draw(st.integers(0, count - 1))
    records = LazyRecords(batches, range(start, data.draw(st.integers(start + 1, count))))
    cut = [each.to_pylist() for each in raw_columns(list(records.spans()))[:4]]
    assert list(zip(*cut, strict=True)) == [each[:4] for each in records]


def test_a_malformed_batch_is_left_to_the_decoder() -> None:
    from kraft.sdk.arrow.raw_columns import raw_columns

    good = fetched([(0, b"k", b"value"), (0, None, b"v")])
    for position in (0, 4, 6, 12):
        for byte in (3, 100, 255):
            payload = bytes(good.payload[:position]) + bytes([byte]) + bytes(good.payload[position + 1 :])
            with pytest.raises(KafkaError, match="the batch at offset 0"):
                raw_columns([(FetchedBatch(good.header, payload, 0), range(2))])


async def test_a_topic_becomes_a_table(k: kraft.Client, name: str) -> None:
    orders = k.topic(name, value=Order, key=str)
    await orders.create(partitions=2)
    empty = await orders.to_arrow(headers=True)
    now = datetime.now(UTC).replace(microsecond=0)
    await orders.send(Order("b", 2), key="B", partition=1, timestamp=now, headers={"h": "1"})
    await orders.send(Order("a", 1), partition=0, timestamp=now - timedelta(hours=1))
    table = await orders.to_arrow(headers=True)
    assert (empty.num_rows, empty.schema) == (0, table.schema)
    assert table.to_pydict() == {
        "id": ["a", "b"],
        "cents": [1, 2],
        "_key": [None, "B"],
        "_partition": [0, 1],
        "_offset": [0, 0],
        "_timestamp": [now - timedelta(hours=1), now],
        "_headers": [[], [{"name": "h", "value": b"1"}]],
    }
    assert (await orders.to_arrow(since=now))["id"].to_pylist() == ["b"]
    assert (await orders.to_arrow(partitions=[0]))["id"].to_pylist() == ["a"]


def test_the_columns_of_untyped_chunks_are_united(bootstrap: str, name: str) -> None:
    with kraft.sync.connect(bootstrap, compression_type="zstd") as k:
        events = k.topic(name, value=kraft.JSON)
        events.create(partitions=2)
        events.send_many(({"n": n, "mixed": 1, "inner": {"a": 1}} for n in range(21_000)), partition=0)
        events.send({"n": 0.5, "mixed": "one", "inner": {"b": 2}, "late": True}, partition=1)
        table = events.to_arrow()
    assert table["n"].to_pylist() == [*range(21_000), 0.5]
    assert table["_offset"].to_pylist() == [*range(21_000), 0]
    assert table.select(["mixed", "inner", "late"]).slice(20_999).to_pylist() == [
        {"mixed": "1", "inner": {"a": 1, "b": None}, "late": None},
        {"mixed": "one", "inner": {"a": None, "b": 2}, "late": True},
    ]


def test_a_missing_library_names_its_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(kraft.UsageError, match="extra `arrow`"):
        kraft.testing.batch([kraft.testing.record(1)]).to_arrow()

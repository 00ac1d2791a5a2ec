"""JSON is stored as it is meant, or refused with its field. Another reader checks the stored bytes."""

import json
import math
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from io import BytesIO

import fastavro
import pytest
from google.protobuf import any_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kraft.schemas.avro.codec import ParsedAvro
from kraft.schemas.avro.json_values import read_avro, write_avro
from kraft.schemas.protobuf.json_values import read_message, write_message
from tests.example_counts import scaled
from tests.schemas.avro.generation import enum, record

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
NUMBERS = st.one_of(
    st.integers(-(2**70), 2**70).map(str),
    st.floats(allow_nan=False, allow_infinity=False).map(repr),
    st.decimals(-(10**9), 10**9, places=3).map(str),
)


def logical(kind: str, name: str, **more: object) -> dict:
    return {"type": kind, "logicalType": name, **more}


def money(precision: int) -> dict:
    return logical("bytes", "decimal", precision=precision, scale=2)


def avro_bytes(kind: object, text: str, *, is_standard: bool = True) -> bytes:
    schema = ParsedAvro(json.dumps(record(n=kind)), {})
    return write_avro(schema, f'{{"n":{text}}}'.encode(), is_standard=is_standard)


def stored_in_avro(kind: object, text: str, *, is_standard: bool = True) -> object:
    """The stored value without its logical type, or None after a refusal that names the field."""
    try:
        data = avro_bytes(kind, text, is_standard=is_standard)
    except ValueError as error:
        if "at `$.n`" not in str(error):
            raise
        return None
    plain = json.loads(json.dumps(kind).replace("logicalType", "unused"))
    return fastavro.schemaless_reader(BytesIO(data), plain)


def check_number(text: str, stored: float, bits: int) -> None:
    """An integer keeps its digits. A fraction keeps its sign, and is within the type's precision."""
    meant = Fraction(text)
    if text.lstrip("-").isdigit():
        zeros = len(text) - len(text.rstrip("0"))
        assert round(Fraction(stored), -zeros) == meant
    else:
        assert math.isclose(stored, meant, rel_tol=2.0**-bits, abs_tol=2.0**-149 if bits < 53 else 0)
        assert (stored > 0, stored < 0) == (meant > 0, meant < 0)


@settings(max_examples=scaled(300))
@given(st.lists(st.sampled_from(["int", "long", "float", "double"]), min_size=1, unique=True), NUMBERS)
@example(["float", "double"], "1234567.891")
@example(["double", "long"], str(2**53 + 1))
@example(["float"], "1e-60")
def test_a_number_goes_to_the_branch_that_keeps_it(branches, text):
    stored = stored_in_avro(["null", *branches], text)
    is_long = text.lstrip("-").isdigit() and abs(int(text)) < 2**63
    if is_long and "long" in branches:
        assert stored == int(text)
    elif stored is not None:
        check_number(text, stored, 53 if "double" in branches else 23)
    else:
        assert "double" not in branches or abs(int(text)) > 2**53


@settings(max_examples=scaled(300))
@given(st.integers(3, 38), st.decimals(-(10**9), 10**9, places=3), st.booleans(), st.booleans())
@example(6, Decimal("12.50"), True, True)
@example(38, Decimal("12.50"), True, True)
def test_a_decimal_is_exact_or_refused(precision, number, is_quoted, is_standard):
    stored = stored_in_avro(
        money(precision), f'"{number}"' if is_quoted else str(number), is_standard=is_standard
    )
    cents = number * 100
    if cents == int(cents) and abs(cents) < 10**precision and not (is_quoted and is_standard):
        assert int.from_bytes(stored, signed=True) == cents
    else:
        assert stored is None


@settings(max_examples=scaled(200))
@given(st.integers(-(10**7), 10**7))
@example(0x3132)
def test_the_bytes_of_a_decimal_stay_within_its_precision(cents):
    data = cents.to_bytes(4, signed=True)
    assert stored_in_avro(money(6), json.dumps(data.decode("latin-1"))) == (
        data if abs(cents) < 10**6 else None
    )


@settings(max_examples=scaled(200))
@given(st.datetimes(timezones=st.just(UTC)), st.sampled_from(["millis", "micros"]), st.booleans())
def test_a_timestamp_is_exact_or_refused(moment, unit, is_local):
    kind = logical("long", f"{'local-' * is_local}timestamp-{unit}")
    count, rest = divmod(moment - EPOCH, timedelta(microseconds=1000 if unit == "millis" else 1))
    right, wrong = (moment.replace(tzinfo=None), moment)[:: 1 if is_local else -1]
    assert stored_in_avro(kind, f'"{right.isoformat()}"') == (None if rest else count)
    assert stored_in_avro(kind, f'"{wrong.isoformat()}"') is None


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (money(6), '""'),
        (logical("int", "time-millis"), '"14:30:00+02:00"'),
        (logical("int", "time-millis"), '"14:30.5"'),
        (logical("int", "time-millis"), '"1430"'),
        (logical("int", "time-millis"), "86400000"),
        (logical("long", "time-micros"), '"14:30:00.1234567"'),
        (["string", "bytes"], '"abcd"'),
        (["long", logical("int", "date")], "5"),
        (["string", logical("long", "timestamp-millis")], '"2025-01-31T14:30:00Z"'),
        ([record("a.X", v="int"), record("b.X", v="int")], '{"X":{"v":1}}'),
        ("string", '"\\ud800"'),
    ],
)
@pytest.mark.parametrize("is_standard", [True, False])
def test_avro_refuses_a_value_with_two_meanings_or_none(kind, text, is_standard):
    assert stored_in_avro(kind, text, is_standard=is_standard) is None


def test_a_label_or_an_equal_meaning_settles_a_union():
    assert stored_in_avro(["string", "bytes"], '{"bytes":"abcd"}') == b"abcd"
    assert stored_in_avro([enum("AB"), "string"], '"A"') == "A"


@pytest.mark.parametrize("text", ['"NaN"', '"Infinity"', '"-Infinity"', "null"])
def test_avro_shows_and_takes_the_floats_that_json_lacks(text):
    kind = ["null", "double"]
    assert read_avro(ParsedAvro(json.dumps(record(n=kind)), {}), avro_bytes(kind, text)) == f'{{"n":{text}}}'


def test_a_key_counts_once():
    with pytest.raises(ValueError, match="the key 'n' twice"):
        avro_bytes("int", '1,"n":2')


def row_pool() -> DescriptorPool:
    """The message Row has one field for each type, with the type's name. Building it needs no compiler."""
    pool = DescriptorPool()
    file = FileDescriptorProto(name="row.proto", syntax="proto3")
    for module in (any_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2):
        file.dependency.append(pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb).name)
    file.enum_type.add(name="State", value=[{"name": "NEW", "number": 0}, {"name": "PAID", "number": 1}])
    row = file.message_type.add(name="Row")
    scalars = {kind: {"type": f"TYPE_{kind.upper()}"} for kind in ("int64", "float", "double", "bytes")}
    known = ("Any", "Duration", "Struct", "Timestamp", "Int64Value")
    others = {
        kind.lower(): {"type": "TYPE_MESSAGE", "type_name": f".google.protobuf.{kind}"} for kind in known
    }
    others["state"] = {"type": "TYPE_ENUM", "type_name": ".State"}
    others["next_row"] = {"type": "TYPE_MESSAGE", "type_name": ".Row"}
    others["rows"] = others["next_row"] | {"label": "LABEL_REPEATED"}
    others["by_id"] = others["rows"] | {"type_name": ".Row.ByIdEntry"}
    for number, (name, kind) in enumerate((scalars | others).items(), 1):
        row.field.add(name=name, number=number, **{"label": "LABEL_OPTIONAL", **kind})
    entry = row.nested_type.add(name="ByIdEntry", options={"map_entry": True})
    for number, (name, kind) in enumerate((("key", "int64"), ("value", "double")), 1):
        entry.field.add(name=name, number=number, label="LABEL_OPTIONAL", **scalars[kind])
    pool.AddSerializedFile(file.SerializeToString())
    return pool


POOL = row_pool()


def stored_in_protobuf(field: str, text: str) -> object:
    """The stored value, or None after a refusal that names the field."""
    try:
        data = write_message(POOL, "Row", f'{{"{field}":{text}}}'.encode())
    except ValueError as error:
        if field not in str(error):
            raise
        return None
    assert write_message(POOL, "Row", read_message(POOL, "Row", data).encode()) == data
    return getattr(GetMessageClass(POOL.FindMessageTypeByName("Row")).FromString(data), field)


@settings(max_examples=scaled(300))
@given(NUMBERS, st.booleans())
@example("9007199254740993.0", False)
@example("1e39", True)
def test_a_protobuf_number_is_exact_or_refused(text, is_quoted):
    sent = f'"{text}"' if is_quoted else text
    meant = Fraction(text)
    is_long = meant.denominator == 1 and -(2**63) <= meant < 2**63
    assert stored_in_protobuf("int64", sent) == (meant if is_long else None)
    for field, bits in (("float", 23), ("double", 53)):
        if (stored := stored_in_protobuf(field, sent)) is not None:
            check_number(text, stored, bits)


@settings(max_examples=scaled(100))
@given(st.binary(max_size=8), st.sampled_from(" !é"))
def test_protobuf_bytes_are_base64_or_refused(data, foreign):
    text = b64encode(data).decode()
    assert (
        stored_in_protobuf("bytes", f'"{text}"')
        == stored_in_protobuf("bytes", f'"{text.rstrip("=")}"')
        == data
    )
    assert stored_in_protobuf("bytes", f'"{foreign}{text}"') is None


@pytest.mark.parametrize(
    ("field", "right", "wrong"),
    [
        ("state", "1", "1.5"),
        ("state", '"PAID"', "true"),
        ("double", '"NaN"', "true"),
        ("next_row", "{}", "[]"),
        ("next_row", '{"nextRow":{}}', '{"nextRow":{},"next_row":{}}'),
        ("rows", '[{"float":0.1}]', '[{"float":16777217}]'),
        ("by_id", '{"1":0.5,"2":1}', '{"1":0.5,"01":1}'),
        ("struct", '{"a":[0.5,null]}', '{"a":[9007199254740993]}'),
        ("int64value", '"7"', "9007199254740992.5"),
        ("duration", '"1.5s"', '"1.0000000001s"'),
        ("timestamp", '"2025-01-31T14:30:00.5+01:00"', '"2025-01-31T14:30:00.0000000001Z"'),
        ("any", '{"@type":"x/Row","double":0.5}', '{"@type":"x/Row","bytes":"a b"}'),
    ],
)
def test_protobuf_refuses_what_its_own_parser_would_change(field, right, wrong):
    assert stored_in_protobuf(field, right) is not None
    assert stored_in_protobuf(field, wrong) is None

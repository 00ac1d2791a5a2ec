"""A value that was written with another Avro schema arrives as it was sent, or raises."""

import json
from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from io import BytesIO
from typing import Any
from uuid import UUID

import fastavro
import msgspec
import pydantic
import pytest

import kraft
from kraft.schemas.prefix import prefix_of
from kraft.sdk.schemas.avro_schema import avro_schema
from tests.sdk.schemas.samples import Everything, Order, State, read, written

MOMENT = datetime(2026, 1, 2, 3, 4, 5, 678000, UTC)
MS = int(MOMENT.timestamp() * 1000)
LARGE = 2**60 + 1
REFUSED = object()


def logical(kind: str, name: str, **more: int) -> dict:
    return {"type": kind, "logicalType": name, **more}


def record(name: str = "R", aliases: tuple[str, ...] = (), **fields: Any) -> dict:
    """A field is its type, or a tuple of its type and its other attributes."""
    pairs = {key: each if isinstance(each, tuple) else (each, {}) for key, each in fields.items()}
    listed = [{"name": key, "type": kind, **more} for key, (kind, more) in pairs.items()]
    return {"type": "record", "name": name, "aliases": list(aliases), "fields": listed}


def enum(*symbols: str, name: str = "E", **more: object) -> dict:
    return {"type": "enum", "name": name, "symbols": list(symbols), **more}


def fixed(size: int, name: str = "F") -> dict:
    return {"type": "fixed", "name": name, "size": size}


def array(items: object) -> dict:
    return {"type": "array", "items": items}


def added(kind: object, default: object) -> dict:
    return record(new=(kind, {"default": default}))


MILLIS = logical("long", "timestamp-millis")
MICROS = logical("long", "timestamp-micros")
DAY = logical("int", "date")
CENTS = logical("bytes", "decimal", precision=5, scale=2)


def stored(small, schema: object, value: object) -> bytes:
    """Register a writer's schema, and encode a value as other clients do."""
    small.schemas.append({"schema": json.dumps(schema)})
    fastavro.schemaless_writer(body := BytesIO(), schema, value)
    return prefix_of(len(small.schemas)) + (value if schema == "bytes" else body.getvalue())


async def check(serializer, data: bytes, expected: object, unwrap=lambda value: value) -> None:
    if expected is REFUSED:
        with pytest.raises((ValueError, msgspec.ValidationError)):
            await read(serializer, data)
    else:
        assert repr(unwrap(await read(serializer, data))) == repr(expected)


OWN = {
    "int to long": ("int", 1, "long", 1),
    "long to double": ("long", 1, "double", 1.0),
    "float to double": ("float", 0.5, "double", 0.5),
    "long to int": ("long", 1, "int", REFUSED),
    "string to bytes": ("string", "test", "bytes", b"test"),
    "lone bytes to string": ("bytes", b"test", "string", "test"),
    "invalid text": ("bytes", b"\xff", "string", REFUSED),
    "items": (array("int"), [1], array("double"), [1.0]),
    "values": (
        {"type": "map", "values": "string"},
        {"a": "b"},
        {"type": "map", "values": "bytes"},
        {"a": b"b"},
    ),
    "exact number first": ("long", LARGE, ["double", "long"], LARGE),
    "exact text first": (["null", "string"], "a", ["bytes", "string", "null"], "a"),
    "promotion in a union": ("int", 1, ["null", "string", "double"], 1.0),
    "used branch": (["null", "int"], 1, "long", 1),
    "missing branch": (["null", "int"], None, "long", REFUSED),
    "branch by full name": (
        record("b.R", x="int"),
        {"x": 1},
        [record("a.R", y=("int", {"default": 0})), record("b.R", x="int")],
        {"x": 1},
    ),
    "other name": (record("A"), {}, record("B"), REFUSED),
    "alias of a record": (record("a.A"), {}, record("B", aliases=("a.A",)), {}),
    "other order": (record(a="int", b="int"), {"a": 1, "b": 2}, record(b="int"), {"b": 2}),
    "alias of a field": (record(a="int"), {"a": 1}, record(b=("int", {"aliases": ["a"]})), {"b": 1}),
    "name before alias": (
        record(b="int", a="int"),
        {"a": 1, "b": 2},
        record(b=("int", {"aliases": ["a"]})),
        {"b": 2},
    ),
    "ignored field": (record(at=MILLIS), {"at": 2**62}, record(), {}),
    "no default": (record(), {}, record(a="int"), REFUSED),
    "bytes default": (record(), {}, added("bytes", "\xff"), {"new": b"\xff"}),
    "date default": (record(), {}, added([DAY, "null"], 1), {"new": date(1970, 1, 2)}),
    "decimal default": (record(), {}, added(array(CENTS), ["\x01"]), {"new": [Decimal("0.01")]}),
    "record default": (
        record(),
        {},
        added(record("I", a=("double", {"default": 1})), {}),
        {"new": {"a": 1.0}},
    ),
    "moved symbol": (enum("A", "B"), "B", enum("B", "A"), "B"),
    "default symbol": (enum("A", "B"), "B", enum("A", "C", default="C"), "C"),
    "unknown symbol": (enum("A", "B"), "B", enum("A"), REFUSED),
    "enum to string": (enum("A"), "A", "string", REFUSED),
    "fixed": (fixed(1), b"a", ["null", fixed(1)], b"a"),
    "other size": (fixed(1), b"a", fixed(2), REFUSED),
    "other unit": (MILLIS, MOMENT, MICROS, MOMENT),
    "other unit and type": (logical("int", "time-millis"), time(3), logical("long", "time-micros"), time(3)),
    "other scale": (CENTS, Decimal("1.50"), {**CENTS, "scale": 3}, Decimal("1.50")),
    "gained logical type": ("long", MS, MILLIS, MOMENT),
    "lost logical type": (MILLIS, MOMENT, "long", MS),
    "date to timestamp": (DAY, date(2026, 1, 2), MILLIS, REFUSED),
    "local to global": (logical("long", "local-timestamp-millis"), 1, MILLIS, REFUSED),
    "unknown unit": (logical("long", "timestamp-nanos"), 1, MICROS, REFUSED),
    "decimal to text": (CENTS, Decimal("0.65"), "string", REFUSED),
}


@pytest.mark.parametrize(("writer", "value", "reader", "expected"), OWN.values(), ids=OWN)
async def test_resolution_to_an_own_schema(small, writer, value, reader, expected) -> None:
    serializer = kraft.SchemaRegistry(small.url).avro(Any, schema=json.dumps(reader))
    await check(serializer, stored(small, writer, value), expected)


DERIVED = {
    "string to bytes": ("string", "test", bytes, b"test"),
    "bytes to string": ("bytes", b"test", str, "test"),
    "deep promotion": (array(["null", "string"]), ["test", None], list[bytes | None], [b"test", None]),
    "int to float": ("int", 1, float, 1.0),
    "double to int": ("double", 1.0, int | None, REFUSED),
    "text to int": ("string", "1", int, REFUSED),
    "exact number first": ("long", LARGE, float | int, LARGE),
    "other names": (record("a.B", cents="int", id="bytes"), {"id": b"a", "cents": 1}, Order, Order("a", 1)),
    "enum to text": (enum("A"), "A", str, "A"),
    "text to enum": ("string", "paid", State, State.PAID),
    "unknown symbol": (enum("lost"), "lost", State, REFUSED),
    "fixed to bytes": (fixed(1), b"a", bytes, b"a"),
    "record to dict": (record(a="int"), {"a": 1}, dict[str, int], {"a": 1}),
    "decimal": (CENTS, Decimal("1.50"), Decimal, Decimal("1.50")),
    "uuid to text": (logical("string", "uuid"), UUID(int=1), str, str(UUID(int=1))),
    "text to uuid": ("string", str(UUID(int=1)), UUID, UUID(int=1)),
    "text to date": ("string", "2026-01-02", date, date(2026, 1, 2)),
    "other unit": (MILLIS, MOMENT, datetime, MOMENT),
    "timestamp to int": (MILLIS, MOMENT, int, MS),
}


@pytest.mark.parametrize("library", ["dataclass", "pydantic"])
@pytest.mark.parametrize(("writer", "value", "hint", "expected"), DERIVED.values(), ids=DERIVED)
async def test_resolution_to_a_derived_schema(small, library, writer, value, hint, expected) -> None:
    kind = (
        make_dataclass("A", [("a", hint)])
        if library == "dataclass"
        else pydantic.create_model("A", a=(hint, ...))
    )
    data = stored(small, record("W", gone="string", a=writer), {"gone": "", "a": value})
    await check(kraft.SchemaRegistry(small.url).avro(kind), data, expected, lambda each: each.a)


async def test_all_types_pass_a_resolution(small) -> None:
    registry = kraft.SchemaRegistry(small.url)
    value = Everything([Order("ä", -LARGE)], parent=Everything([]))
    writer = avro_schema(Everything) | {"doc": "another schema"}
    data = await written(registry.avro(Everything, schema=writer), value)
    assert await read(registry.avro(Everything), data) == value
    assert await read(registry.avro(Everything, schema=avro_schema(Everything)), data) == value


@pytest.mark.parametrize(
    ("writer", "body", "words"),
    [
        (array("null"), "ffffffff0f00", "more items"),
        (["null", "int"], "01", "no branch"),
        (array("string"), "0201", "end inside"),
        (array("int"), "02" + "ff" * 11, "too long"),
        (array("int"), "0000", "1 bytes follow"),
    ],
)
async def test_malformed_bytes_are_refused(small, writer, body: str, words: str) -> None:
    small.schemas = [{"schema": json.dumps(writer)}]
    serializer = kraft.SchemaRegistry(small.url).avro(
        Any, schema=json.dumps(array(["null", "int", "string"]))
    )
    with pytest.raises(ValueError, match=words):
        await read(serializer, prefix_of(1) + bytes.fromhex(body))


async def test_a_block_may_state_its_size(small) -> None:
    small.schemas = [{"schema": json.dumps(array("int"))}]
    data = prefix_of(1) + bytes.fromhex("0304 0204 02 06 00")
    assert await read(kraft.SchemaRegistry(small.url).avro(list[float]), data) == [1.0, 2.0, 3.0]


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        ([DAY, "string"], MOMENT, REFUSED),
        (logical("long", "time-micros"), time(3, tzinfo=UTC), REFUSED),
        (logical("long", "local-timestamp-micros"), MOMENT, REFUSED),
        (["double", "string"], LARGE, REFUSED),
        ("float", 1e300, REFUSED),
        ("float", 0.1, 0.10000000149011612),
        (MILLIS, MOMENT.replace(microsecond=678901), MOMENT),
        (MILLIS, MS, MOMENT),
        (MICROS, MOMENT.astimezone().replace(tzinfo=None), MOMENT),
        ([record("A", a="int"), record("B", a="int")], ("B", {"a": 1}), {"a": 1}),
    ],
)
async def test_an_own_schema_may_round_and_must_not_alter(small, schema, value, expected) -> None:
    serializer = kraft.SchemaRegistry(small.url).avro(dict, schema=record(a=schema))
    if expected is REFUSED:
        with pytest.raises((ValueError, OverflowError)):
            await written(serializer, {"a": value})
    else:
        assert await read(serializer, await written(serializer, {"a": value})) == {"a": expected}


@pytest.mark.parametrize(("schema", "value"), [([DAY, MICROS], MOMENT), (["double", "long"], LARGE)])
async def test_a_value_for_a_later_branch_is_kept_or_refused(small, schema, value) -> None:
    """Older versions of fastavro take the first branch, which would alter the value."""
    serializer = kraft.SchemaRegistry(small.url).avro(dict, schema=record(a=schema))
    try:
        outcome = await read(serializer, await written(serializer, {"a": value}))
    except ValueError as error:
        outcome = str(error)
    assert outcome == {"a": value} or "another value" in outcome

"""Types as Avro, Protobuf and JSON Schema."""

import json
import sys
from dataclasses import make_dataclass
from datetime import UTC, time
from decimal import Decimal

import avro.schema
import jsonschema
import msgspec
import pytest

import kraft
from kraft.schemas.protobuf.proto_text import proto_text
from kraft.sdk.schemas.avro_schema import avro_schema
from kraft.sdk.schemas.json_schema import derived_schema
from tests.sdk.schemas.samples import (
    PROTO_FILES,
    Everything,
    Model,
    Order,
    State,
    Struct,
    compiled,
    message_class,
    read,
    written,
)

FULL = Everything([Order("ä", -1)], weights={"a": 0.5}, flags=(True,), parent=Everything([], earlier=None))
VALUES = [
    FULL,
    Struct(Order("a", 1)),
    Struct(Order("a", 1), 7),
    Model(n=1, children=[Model(n=2, state=State.PAID)]),
]
each_form = pytest.mark.parametrize("form", ["avro", "json_schema"])


def record(*fields: dict) -> dict:
    return {"type": "record", "name": "example.Order", "fields": list(fields)}


@each_form
async def test_values_come_back_unchanged(registry, form: str) -> None:
    for value in [*VALUES, "text", 7, b"\0raw"]:
        make = getattr(registry, form)
        assert await read(make(type(value)), await written(make(type(value)), value)) == value


@each_form
@pytest.mark.parametrize(
    ("value", "path"),
    [
        (Order("a", "1"), "cents"),
        (Order(b"a", 1), "id"),
        (Order("a", object()), "cents"),
        (Everything([Order("a", None)]), r"orders\[0\].cents"),
        (Model.model_construct(n=0), "n"),
    ],
)
async def test_a_wrong_value_is_refused_with_its_field(small, form: str, value, path: str) -> None:
    with pytest.raises((TypeError, ValueError, msgspec.ValidationError), match=rf"\.{path}`"):
        await written(getattr(kraft.SchemaRegistry(small.url), form)(type(value)), value)


@each_form
async def test_readers_and_writers_of_two_versions_understand_each_other(registry, form: str) -> None:
    newer = make_dataclass("Newer", [("id", str), ("cents", int), ("note", str, "-")])
    make = getattr(registry, form)
    assert await read(make(newer), await written(make(Order), Order("a", 1))) == newer("a", 1, "-")
    assert await read(make(Order), await written(make(newer), newer("a", 1, "b"))) == Order("a", 1)


async def test_an_own_avro_schema_checks_and_resolves(registry) -> None:
    price = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}}
    old = registry.avro(dict, schema=record(price, {"name": "count", "type": "int"}))
    new = registry.avro(dict, schema=record(price, {"name": "n", "aliases": ["count"], "type": "long"}))
    value = {"price": Decimal("1.50"), "count": 1}
    assert await read(new, await written(old, value)) == {"price": Decimal("1.50"), "n": 1}
    for field in ("count", "typo"):
        with pytest.raises(ValueError, match=field):
            await written(old, {**value, field: 2**31})
    await written(old, {**value, "price": b"\x04\xe2"})
    with pytest.raises(ValueError, match="price"):
        await written(old, {**value, "price": b"12.50"})


async def test_an_own_json_schema_checks_values_and_downloads_nothing(small) -> None:
    schema = {"properties": {"cents": {"minimum": 1}, "far": {"$ref": f"{small.url}/1"}}}
    serializer = kraft.SchemaRegistry(small.url).json_schema(dict, schema=schema)
    with pytest.raises(ValueError, match=r"minimum of 1 - at `\$.cents`"):
        await written(serializer, {"cents": 0})
    with pytest.raises(ValueError, match="refers to the unknown http"):
        await written(serializer, {"far": 0})
    assert {request.method for request in small.requests} == {"POST"}


def test_a_derived_avro_schema_has_only_constant_defaults() -> None:
    fields = avro.schema.parse(json.dumps(avro_schema(Everything))).fields_dict
    assert {name for name, each in fields.items() if not each.has_default} == {
        "orders",
        "at",
        "day",
        "hour",
        "token",
    }
    assert [each.type for each in fields["parent"].type.schemas] == ["null", "record"]
    assert [each.type for each in fields["earlier"].type.schemas] == ["enum", "null"]


def test_a_derived_json_schema_describes_the_values() -> None:
    for kind, value in ((Everything, FULL), (Struct, VALUES[1]), (tuple[int, str], (1, "a"))):
        jsonschema.validate(json.loads(msgspec.json.encode(value)), derived_schema(kind))


def test_protoc_makes_the_same_descriptors_of_the_derived_text() -> None:
    originals = compiled(PROTO_FILES)
    assert (
        compiled({file.name: proto_text(file) for file in originals if file.name in PROTO_FILES}) == originals
    )


@pytest.mark.parametrize(
    ("name", "fields", "body"),
    [
        ("shop.First", {"id": "a"}, "00 0a0161"),
        ("shop.Basket", {"cash": {"cents": 1}}, "0202 22020801"),
        ("shop.Basket.Line", {"sku": "a"}, "040202 0a0161"),
    ],
)
async def test_a_protobuf_message_follows_its_indexes(registry, name: str, fields, body: str) -> None:
    kind = message_class(name)
    data = await written(registry.protobuf(kind), kind(**fields))
    assert data[5:] == bytes.fromhex(body)
    assert await read(registry.protobuf(kind), data) == kind(**fields)
    with pytest.raises(TypeError, match="got `dict`"):
        await written(registry.protobuf(kind), fields)


async def test_protobuf_editions_need_their_text(small) -> None:
    text = 'edition = "2023"; message A {}'
    kind = message_class("A", {"a.proto": text})
    registry = kraft.SchemaRegistry(small.url)
    with pytest.raises(kraft.UsageError, match="schema="):
        await written(registry.protobuf(kind), kind())
    await written(registry.protobuf(kind, schema=text), kind())
    assert small.schemas == [{"schema": text, "schemaType": "PROTOBUF"}]


@pytest.mark.parametrize(
    ("form", "kind", "options", "message"),
    [
        ("avro", make_dataclass("A", [("by_id", dict[int, str])]), {}, "by_id"),
        ("avro", make_dataclass("Order", [("inner", Order)]), {}, "Two types"),
        ("avro", dict, {"schema": "{"}, "invalid"),
        ("avro", dict, {"schema": {"type": "record"}}, "invalid"),
        ("avro", Order, {"subjekt": "a"}, "Use subject"),
        ("avro", Order, {"compatibility": "SOME"}, "BACKWARD"),
        ("json_schema", dict, {"schema": {"type": 5}}, "invalid"),
        ("protobuf", Order, {}, "protoc"),
    ],
)
async def test_a_wrong_type_or_schema_is_refused_at_once(small, form, kind, options, message) -> None:
    with pytest.raises(kraft.UsageError, match=message):
        getattr(kraft.SchemaRegistry(small.url), form)(kind, **options)


async def test_a_missing_library_names_its_extra(small, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "jsonschema", None)
    monkeypatch.delitem(sys.modules, "kraft.schemas.json_schema.validation", raising=False)
    with pytest.raises(kraft.UsageError, match="extra `json-schema`"):
        kraft.SchemaRegistry(small.url).json_schema(dict, schema={})


@pytest.mark.parametrize("tags", [(), ("a", "b"), ("a", "b", "c")])
async def test_a_tuple_in_an_avro_union_is_an_array(small, tags) -> None:
    kind = make_dataclass("Tagged", [("tags", tuple[str, ...] | None)])
    serializer = kraft.SchemaRegistry(small.url).avro(kind)
    assert await read(serializer, await written(serializer, kind(tags))) == kind(tags)


class Tagged(Model):
    tag: str


@each_form
async def test_the_fields_of_a_subclass_do_not_vanish(small, form: str) -> None:
    serializer = getattr(kraft.SchemaRegistry(small.url), form)(Model)
    with pytest.raises(ValueError, match=r"\$\.children\[0\]\.tag`"):
        await written(serializer, Model(n=1, children=[Tagged(n=2, tag="a")]))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (make_dataclass("A", [("a", time)]), time(3, tzinfo=UTC)),
        (make_dataclass("A", [("a", float)]), 2**60 + 1),
        (make_dataclass("A", [("a", float | str, 0.5)]), 2**60 + 1),
    ],
)
async def test_a_value_that_avro_would_alter_is_refused(small, kind, value) -> None:
    with pytest.raises(ValueError, match=r"another value - at `\$\.a`"):
        await written(kraft.SchemaRegistry(small.url).avro(kind), kind(value))


async def test_a_large_integer_in_a_union_with_double_is_kept_or_refused(small) -> None:
    """Which branch fastavro takes depends on its version."""
    kind = make_dataclass("A", [("a", float | int, 0.5)])
    serializer = kraft.SchemaRegistry(small.url).avro(kind)
    try:
        outcome = (await read(serializer, await written(serializer, kind(2**60 + 1)))).a
    except ValueError as error:
        outcome = str(error)
    assert outcome == 2**60 + 1 or "another value - at `$.a`" in outcome


async def test_a_protobuf_message_is_not_read_as_another_type_of_its_file(registry) -> None:
    line = message_class("shop.Basket.Line")
    data = await written(registry.protobuf(line), line(sku="a"))
    with pytest.raises(ValueError, match=r"got the message Basket\.Line"):
        await read(registry.protobuf(message_class("shop.First")), data)
    own = message_class("Item", {"a.proto": 'syntax = "proto3"; message Item { string sku = 1; }'})
    assert await read(registry.protobuf(own), data) == own(sku="a")


async def test_a_message_from_a_file_without_the_readers_type_is_read_with_a_warning(small, caplog) -> None:
    def kind(name: str):
        return message_class(name, {f"{name}.proto": f'syntax = "proto3"; message {name} {{ int32 n = 1; }}'})

    registry = kraft.SchemaRegistry(small.url)
    refund = kind("Refund")
    payment = kind("Payment")
    data = await written(registry.protobuf(refund), refund(n=1))
    assert await read(registry.protobuf(refund), data) == refund(n=1)
    assert not caplog.text
    assert await read(registry.protobuf(payment), data) == payment(n=1)
    assert "has no message Payment, only Refund" in caplog.text

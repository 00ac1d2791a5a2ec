"""Unions of events, derived schemas at the edges of their formats, and writers that registries tolerate."""

import json
import math
from dataclasses import dataclass, make_dataclass
from datetime import date, datetime, time

import avro.schema
import jsonschema
import pydantic
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import kraft
from kraft.schemas.prefix import prefix_of
from kraft.sdk.schemas.avro_schema import avro_schema
from kraft.sdk.schemas.json_schema import derived_schema
from tests.sdk.schemas.samples import Model, Order, read, written


@dataclass
class Refund:
    id: str
    cents: int


@dataclass
class Shipment:
    order: Order


class Remark(pydantic.BaseModel):
    note: str = pydantic.Field(validation_alias="remark")


@pytest.mark.parametrize("form", ["avro", "json_schema"])
async def test_each_event_of_a_union_keeps_its_class(registry, form: str) -> None:
    make = getattr(registry, form)
    for kind, values in (
        (Shipment | Order | Refund, [Order("a", 1), Refund("a", 1), Shipment(Order("a", 1))]),
        (Model | Remark, [Model(n=1), Remark(remark="a")]),
    ):
        for value in values:
            assert await read(make(kind), await written(make(kind), value)) == value
    data = await written(make(Order | Refund), Refund("a", 1))
    assert await read(make(Refund | Shipment), data) == Refund("a", 1)
    with pytest.raises(ValueError, match="Refund"):
        await read(make(Order | Shipment), data)
    assert await read(make(Order | Shipment), await written(make(Order), Order("a", 1))) == Order("a", 1)


def test_the_schemas_of_a_union_are_valid() -> None:
    kind = Shipment | Order | Refund
    parsed = avro.schema.parse(json.dumps(avro_schema(kind)))
    assert [each.name for each in parsed.schemas] == ["Shipment", "Order", "Refund"]
    jsonschema.validate({"type": "Shipment", "order": {"id": "a", "cents": 1}}, derived_schema(kind))
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate({"type": "Shipment", "id": "a", "cents": 1}, derived_schema(kind))


@pytest.mark.parametrize("derive", [avro_schema, derived_schema])
def test_a_default_that_json_lacks_stays_out_of_the_schema(derive) -> None:
    fields = [("a", float, math.inf), ("b", tuple[float, ...], (math.nan,)), ("c", float, 0.5)]
    text = json.dumps(derive(make_dataclass("Limits", fields)), allow_nan=False)
    assert text.count('"default"') == 1


@pytest.mark.parametrize("kind", [int | datetime, time | int | None, list[int | datetime]])
def test_a_union_with_one_avro_type_twice_is_refused(kind) -> None:
    with pytest.raises(kraft.UsageError, match=r"two types of the union at `\$\.a` as `long`"):
        kraft.SchemaRegistry("http://127.0.0.1:8081").avro(make_dataclass("A", [("a", kind)]))
    avro.schema.parse(json.dumps(avro_schema(make_dataclass("A", [("a", int | date)]))))


@pytest.mark.parametrize("wrong", [None, 5, {}])
async def test_a_writers_default_may_have_the_wrong_type(small, wrong) -> None:
    fields = [
        {"name": "id", "type": "string", "default": wrong},
        {"name": "cents", "type": "long", "default": ""},
    ]
    small.schemas.append({"schema": json.dumps({"type": "record", "name": "Order", "fields": fields})})
    assert await read(kraft.SchemaRegistry(small.url).avro(Order), prefix_of(1) + b"\2a\2") == Order("a", 1)


@pytest.mark.parametrize("deletion", ["soft", "permanent"])
async def test_a_reference_to_a_deleted_version(deletion: str) -> None:
    async def respond(request: web.BaseRequest) -> web.Response:
        if request.path == "/schemas/ids/1":
            reference = {"name": "Order", "subject": "order", "version": 3}
            return web.json_response({"schema": '"Order"', "references": [reference]})
        if deletion == "soft" and request.query.get("deleted") == "true":
            return web.json_response({"schema": json.dumps(avro_schema(Order))})
        return web.json_response({"error_code": 40402}, status=404)

    async with RawTestServer(respond) as server:
        reading = read(
            kraft.SchemaRegistry(f"http://127.0.0.1:{server.port}").avro(Order), prefix_of(1) + b"\2a\2"
        )
        if deletion == "soft":
            assert await reading == Order("a", 1)
        else:
            with pytest.raises(ValueError, match="lacks version 3 of subject 'order'"):
                await reading


@pytest.mark.parametrize("form", ["avro", "json_schema"])
async def test_a_schema_has_the_names_that_its_model_asks_for(registry, form: str) -> None:
    def model(**config) -> type:
        field = pydantic.Field(serialization_alias="orderId")
        return pydantic.create_model("Sale", __config__=pydantic.ConfigDict(**config), order_id=(int, field))

    make = getattr(registry, form)
    former = model()
    sale = model(serialize_by_alias=True)
    assert await read(make(sale), await written(make(former), former(order_id=6))) == sale(order_id=6)
    assert await read(make(sale), await written(make(sale), sale(order_id=7))) == sale(order_id=7)
    assert avro_schema(sale)["fields"] == [{"name": "orderId", "type": "long", "aliases": ["order_id"]}]
    jsonschema.validate({"orderId": 7}, derived_schema(sale))

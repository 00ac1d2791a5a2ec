"""A pydantic model is stored with its computed fields, and can be read back."""

import io
import json
from functools import cached_property

import fastavro
import jsonschema
import pydantic
import pytest

from kraft.sdk.json_types import json_functions
from kraft.sdk.schemas.avro import AvroFormat
from kraft.sdk.schemas.json_schema import JsonSchemaFormat

each_policy = pytest.mark.parametrize("extra", ["ignore", "forbid", "allow"])


def order(extra: str, other: type | None = str) -> pydantic.BaseModel:
    class Line(pydantic.BaseModel, extra=extra):
        price: int
        quantity: int

        @pydantic.computed_field(alias="lineTotal")
        @cached_property
        def total(self) -> int:
            return self.price * self.quantity

    class Order(pydantic.BaseModel, extra=extra):
        lines: list[Line]
        gift: Line | other

        @pydantic.computed_field
        @property
        def total(self) -> int:
            return sum(each.total for each in self.lines)

    return Order(lines=[Line(price=450, quantity=2)], gift=Line(price=1, quantity=3))


@each_policy
def test_json_has_the_fields_of_the_models_own_dump(extra: str) -> None:
    value = order(extra)
    encode, decode = json_functions(type(value))
    assert json.loads(data := encode(value)) == json.loads(value.model_dump_json(by_alias=True))
    assert (decode(data), encode(decode(data))) == (value, data)


def test_a_json_field_stays_readable_beside_a_computed_field() -> None:
    class Event(pydantic.BaseModel, extra="forbid"):
        payload: pydantic.Json[list[int]]

        @pydantic.computed_field
        def size(self) -> int:
            return len(self.payload)

    encode, decode = json_functions(Event)
    assert encode(Event(payload="[1,2]")) == b'{"payload":"[1,2]","size":2}'
    with pytest.raises(ValueError, match="other"):
        decode(b'{"payload":"[]","size":0,"other":1}')


@each_policy
def test_a_derived_json_schema_admits_records_with_and_without_them(extra: str) -> None:
    value = order(extra)
    form = JsonSchemaFormat(type(value), None)
    for data in (form.encode(value), value.model_dump_json(round_trip=True)):
        jsonschema.validate(json.loads(data), json.loads(form.schema().text))
    assert json.loads(form.encode(value))["total"] == 900


@pytest.mark.parametrize("is_open", [True, False])
def test_the_users_json_schema_decides(is_open: bool) -> None:
    value = order("ignore")
    schema = {"properties": {"lines": {}, "gift": {}}, "additionalProperties": is_open}
    assert ("total" in json.loads(JsonSchemaFormat(type(value), json.dumps(schema)).encode(value))) == is_open


@each_policy
def test_a_derived_avro_schema_has_them_as_optional_fields(extra: str) -> None:
    value = order(extra, other=None)
    form = AvroFormat(type(value), None)
    schema = json.loads(form.schema().text)
    assert schema["fields"][-1] == {"name": "total", "type": ["null", "long"], "default": None}
    stored = fastavro.schemaless_reader(io.BytesIO(form.encode(value)), schema)
    assert stored == value.model_dump(by_alias=True)

"""A pydantic model is stored under the names that its configuration asks for, and old records still read."""

import json
from dataclasses import dataclass
from typing import Literal

import pytest
from pydantic import AliasGenerator, BaseModel, ConfigDict, Field, RootModel, computed_field
from pydantic.alias_generators import to_camel

from kraft.sdk.json_types import json_functions


class Camel(BaseModel):
    model_config = ConfigDict(
        alias_generator=AliasGenerator(serialization_alias=to_camel), serialize_by_alias=True, extra="forbid"
    )


class Line(Camel):
    unit_cents: int
    gift_note: str | None = None


class Refund(Camel):
    event_kind: Literal["refund"] = "refund"
    order_id: int


class Order(Camel):
    event_kind: Literal["order"] = "order"
    order_id: int
    all_lines: list[Line] = []
    by_sku: dict[str, Line | None] = {}

    @computed_field
    def line_count(self) -> int:
        return len(self.all_lines)


@dataclass
class Parcel:
    first_line: Line


class Plain(BaseModel):
    last_event: Refund | Order
    the_parcel: Parcel
    two_lines: tuple[int, Line]


class Shifted(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True)
    a: int = Field(serialization_alias="b")
    b: int = Field(serialization_alias="c")


class ByName(BaseModel):
    model_config = ConfigDict(serialize_by_alias=False)
    size: int = Field(alias="Size")


LINE = Line(unit_cents=5, gift_note="x")
ORDER = Order(order_id=7, all_lines=[LINE], by_sku={"unitCents": LINE, "b": None})


@pytest.mark.parametrize(
    "value",
    [
        ORDER,
        Plain(last_event=ORDER, the_parcel=Parcel(LINE), two_lines=(1, LINE)),
        RootModel[list[Line]]([LINE]),
        Shifted(a=1, b=2),
        ByName(Size=1),
    ],
    ids=lambda each: type(each).__name__,
)
def test_a_record_has_the_names_of_model_dump_json(value: BaseModel) -> None:
    encode, decode = json_functions(type(value))
    assert json.loads(encode(value)) == json.loads(value.model_dump_json())
    former = value.model_dump_json(by_alias=isinstance(value, ByName)).encode()
    assert decode(encode(value)) == decode(former) == value

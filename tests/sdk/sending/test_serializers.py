"""The type is the schema: right values come back as they were, and wrong values are refused by field."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, NewType, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest

import kraft


@dataclass
class Line:
    count: int


@dataclass
class Order:
    id: str
    lines: list[Line] = field(default_factory=list)
    parent: Order | None = None


class Payment(msgspec.Struct, rename="camel"):
    retry_count: Annotated[int, msgspec.Meta(ge=0)]
    amount: Decimal = Decimal("1.10")
    at: datetime = datetime(2020, 1, 1, tzinfo=UTC)


class User(pydantic.BaseModel):
    age: int = pydantic.Field(alias="Age", ge=0)


class Renamed(pydantic.BaseModel):
    age: int = pydantic.Field(serialization_alias="years")


class Point(TypedDict):
    x: float


class Event(pydantic.BaseModel):
    order: str


class Paid(Event):
    cents: int


class Refund(Event):
    cents: int


class Envelope(pydantic.BaseModel):
    events: dict[str, list[Event]] = {}
    line: Line | None = None
    point: Annotated[dict[str, float | None], pydantic.Field(default_factory=dict)]
    password: pydantic.SecretStr | None = None
    note: str = pydantic.Field("", validation_alias="remark")


@dataclass
class PricedLine(Line):
    cents: int


@dataclass
class Doubling:
    cents: int

    def __post_init__(self) -> None:
        self.cents *= 2


class Terse(msgspec.Struct, omit_defaults=True):
    level: int = 0


class Urgent(Terse):
    level: int = 9


class Deliberate(pydantic.BaseModel):
    """Each field arrives in another form, as the model asks."""

    local: int = pydantic.Field(0, exclude=True)
    rounded: Annotated[float, pydantic.PlainSerializer(round)]
    event: pydantic.SerializeAsAny[Event]
    anything: Any


def topic(kind: Any) -> kraft.Topic[Any, Any]:
    return kraft.connect("127.0.0.1:9092").topic("t", value=kind)


@pytest.mark.parametrize(
    ("kind", "value", "data"),
    [
        (bytes, bytearray(b"a"), b"a"),
        (str, "ä", b"\xc3\xa4"),
        (NewType("Name", str), "a", b"a"),
        (int, -2, b"\xff" * 7 + b"\xfe"),
        (UUID, UUID(int=1), b"00000000-0000-0000-0000-000000000001"),
        (Order, Order("a", [Line(1)]), b'{"id":"a","lines":[{"count":1}],"parent":null}'),
        (Payment, Payment(0), b'{"retryCount":0,"amount":"1.10","at":"2020-01-01T00:00:00Z"}'),
        (User, User(Age=3), b'{"Age":3}'),
        (Renamed, Renamed(age=3), b'{"age":3}'),
        (list[User], [User(Age=3)], b'[{"Age":3}]'),
        (Point, {"x": 1}, b'{"x":1}'),
        (dict, {"a": [1]}, b'{"a":[1]}'),
        (dict[str, object], {"a": 1}, b'{"a":1}'),
        (kraft.JSON, [None, "a"], b'[null,"a"]'),
        (kraft.optional(Order), None, None),
        (str | None, "a", b"a"),
        (str | None, None, None),
        (kraft.Serializer(bytes.fromhex, bytes.hex), "ff", b"\xff"),
    ],
)
def test_a_value_has_its_format_and_comes_back(kind: Any, value: object, data: bytes | None) -> None:
    assert topic(kind).encode_value(value) == data
    assert topic(kind).decode_value(data, 0, 0) == value


@pytest.mark.parametrize(
    ("kind", "value", "words"),
    [
        (bytes, 3, "Expected `bytes`, got `int`"),
        (str, b"a", "Expected `str`, got `bytes`"),
        (int, True, "got `bool`"),
        (int, 1 << 63, "too big"),
        (Order, None, "kraft.optional"),
        (Order, {"id": "a"}, "Expected `Order`, got `dict`"),
        (Order, Order("a", [Line(1), Line("2")]), "$.lines[1].count"),
        (Order, Order("a", [Line(object())]), "$.lines[0].count"),
        (Order, Order(b"a"), "$.id"),
        (Payment, Payment(-1), "$.retryCount"),
        (User, User.model_construct(age=-1), "$.Age"),
        (User, User.model_construct(age="3"), "age"),
        (User, User.model_construct(age=object()), "age"),
        (Point, {"x": float("nan")}, "$.x"),
        (list[float | None], [None, float("inf")], "$[1]"),
        (kraft.JSON, {"a": [None, float("nan")]}, "$.a[1]"),
        (kraft.JSON, {"a": [print]}, "$.a[0]"),
        (Event, Paid(order="a", cents=1250), "$.cents"),
        (list[Event], [Event(order="a"), Paid(order="a", cents=1)], "$[1].cents"),
        (Envelope, Envelope(events={"a": [Paid(order="a", cents=1)]}), "$.events.a[0].cents"),
        (Envelope, Envelope(line=PricedLine(1, 2)), "$.line.cents"),
        (Envelope, Envelope(point={"x": float("nan")}), "$.point.x"),
        (Envelope, Envelope(password="hush"), "$.password"),
        (Paid | Refund, Refund(order="a", cents=1), "would arrive as a `Paid`"),
        (Doubling, Doubling(1), "$.cents"),
        (Terse, Urgent(), "$.level"),
        (Point, {"x": 2**60 + 1}, "$.x"),
        (kraft.Serializer(lambda value: 1 / 0, bytes), 1, "ZeroDivisionError"),
        (kraft.Serializer(str, bytes), 1, "bytes-like"),
    ],
)
def test_a_wrong_value_is_refused(kind: Any, value: object, words: str) -> None:
    with pytest.raises(kraft.SerializationError) as raised:
        topic(kind).encode_value(value)
    assert words in str(raised.value)


UNTYPED = {1: UUID(int=1), "at": datetime(2020, 1, 1, tzinfo=UTC), "more": ({2}, Decimal("1.10"), Line(1))}


@pytest.mark.parametrize(
    ("kind", "value", "part"),
    [
        (Event | Paid, Paid(order="a", cents=1), b'"cents":1'),
        (Envelope, Envelope(remark="a"), b'"remark":"a"'),
        (Line, PricedLine(1, 2), b'"cents":2'),
        (Point, {"x": 1, "y": 2}, b'"y":2'),
        (Order, Order("a", ({"count": 1},)), b'[{"count":1}]'),
        (Payment, Payment(0, 1.1, "2020-01-01T00:00:00+00:00"), b"1.1"),
        (Payment, Payment(0, at=datetime(2020, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))), b"+02:00"),
        (set[int], [1, 1], b"[1,1]"),
        (kraft.JSON, UNTYPED, b'[[2],"1.10",{"count":1}]'),
        (
            Deliberate,
            Deliberate(
                local=1,
                rounded=1.5,
                event=Paid(order="a", cents=1),
                anything=[UNTYPED, User(Age=1), timedelta(hours=1), Path("a")],
            ),
            b'"cents":1',
        ),
    ],
)
def test_a_value_that_only_changes_its_form_is_stored(kind: Any, value: object, part: bytes) -> None:
    assert part in topic(kind).encode_value(value)


@pytest.mark.parametrize(("kind", "data"), [(Order, b"{}"), (User, b"?"), (int, b"1"), (str, None)])
def test_an_unreadable_value_names_its_place(kind: Any, data: bytes | None) -> None:
    with pytest.raises(kraft.DeserializationError, match="offset 7 of t-2"):
        topic(kind).decode_value(data, 2, 7)


@pytest.mark.parametrize("kind", [complex, list[complex], "json", Line(1), print, None])
def test_a_type_without_a_format_is_refused(kind: Any) -> None:
    with pytest.raises(kraft.UsageError, match="cannot be the type of a topic"):
        topic(kind)

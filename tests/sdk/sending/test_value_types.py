"""Unions of events, aliases, classes that were defined again, and the values of data frames."""

from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, Literal

import msgspec
import pydantic
import pytest

import kraft
from kraft.sdk import outgoing


@dataclass
class Created:
    order: str


@dataclass
class Cancelled:
    order: str


@dataclass
class Paid:
    order: str
    cents: int


class Ping(msgspec.Struct):
    pass


@dataclass
class Opened:
    kind: Literal["opened"] = "opened"


class Closed(msgspec.Struct, omit_defaults=True):
    kind: Literal["lost", "closed"] = "closed"


@dataclass
class Renamed:
    type: Literal["Old"] = "Old"


class Tagged(msgspec.Struct, tag="t"):
    pass


class Cat(pydantic.BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(pydantic.BaseModel):
    kind: Literal["dog"] = "dog"


class Read(pydantic.BaseModel):
    note: str = pydantic.Field(validation_alias="remark")


class Written(pydantic.BaseModel):
    age: int = pydantic.Field(serialization_alias="years")


class Nesting(pydantic.BaseModel):
    reads: dict[str, list[Read]] = pydantic.Field(alias="Reads")
    written: Written


def topic(kind: Any) -> kraft.Topic[Any, Any]:
    return kraft.connect("127.0.0.1:9092").topic("t", value=kind)


@pytest.mark.parametrize(
    ("kind", "value", "data"),
    [
        (Created | Cancelled, Cancelled("a"), b'{"type":"Cancelled","order":"a"}'),
        (Created | Paid | None, Paid("a", 1), b'{"type":"Paid","order":"a","cents":1}'),
        (Created | Paid | None, None, None),
        (kraft.optional(Created | Ping), Ping(), b'{"type":"Ping"}'),
        (Opened | Closed, Opened(), b'{"kind":"opened"}'),
        (Opened | Closed, Closed(), b'{"kind":"closed"}'),
        (Opened | Closed, Closed("lost"), b'{"kind":"lost"}'),
        (Created | Renamed, Renamed(), b'{"type":"Old"}'),
        (Created | Tagged, Tagged(), b'{"type":"t"}'),
        (Cat | Dog, Dog(), b'{"kind":"dog"}'),
        (Cat | Dog | None, None, None),
        (Annotated[Cat | Dog, pydantic.Field(discriminator="kind")], Dog(), b'{"kind":"dog"}'),
        (Read, Read(remark="a"), b'{"remark":"a"}'),
        (
            Nesting,
            Nesting(Reads={"k": [Read(remark="a")]}, written=Written(age=1)),
            b'{"Reads":{"k":[{"remark":"a"}]},"written":{"age":1}}',
        ),
    ],
)
def test_a_value_comes_back_as_its_own_class(kind: Any, value: object, data: bytes | None) -> None:
    assert topic(kind).encode_value(value) == data
    assert topic(kind).decode_value(data, 0, 0) == value


def test_a_record_without_a_known_tag_is_never_guessed() -> None:
    events = topic(Created | Paid)
    assert events.decode_value(b'{"order":"a"}', 0, 0) == Created("a")
    for data, words in (
        (b'{"order":"a","cents":1}', "got no tag"),
        (b'{"type":"Shipped","order":"a"}', "'Created', 'Paid', got 'Shipped'"),
        (b'{"type":[]}', r"got \[\]"),
        (b'{"type":"Paid","order":"a"}', "cents"),
        (b"[]", "object"),
    ):
        with pytest.raises(kraft.DeserializationError, match=words):
            events.decode_value(data, 0, 0)


@pytest.mark.parametrize(
    ("kind", "value", "words"),
    [
        (Created | Paid, Cancelled("a"), r"Expected `Created \| Paid`, got `Cancelled`"),
        (Created | Paid, Paid("a", "1"), r"\$\.cents"),
        (Created | Paid, make_dataclass("Paid", [])(), "defined again"),
        (Paid, make_dataclass("Paid", [])(), "defined again"),
        (Cat, pydantic.create_model("Cat")(), "defined again"),
    ],
)
def test_a_value_of_another_class_is_refused(kind: Any, value: object, words: str) -> None:
    with pytest.raises(kraft.SerializationError, match=words):
        topic(kind).encode_value(value)


@pytest.mark.parametrize(
    ("kind", "words"),
    [
        (Created | make_dataclass("Created", []), "same tag"),
        (Created | make_dataclass("Card", [("type", str)]), "`type` of `Card` does not name the class"),
        (Created | msgspec.defstruct("Row", [], forbid_unknown_fields=True), "no room for a tag"),
        (list[Created | Paid], "structs with tag=True, or pydantic models"),
    ],
)
def test_a_union_without_tags_is_refused_with_advice(kind: Any, words: str) -> None:
    with pytest.raises(kraft.UsageError, match=words):
        topic(kind)


@pytest.mark.long
def test_the_values_of_a_data_frame_are_sent_as_pythons() -> None:
    import numpy as np
    import pandas as pd

    at = datetime(2026, 1, 2, tzinfo=UTC)
    frame = pd.DataFrame({"at": [at, None], "n": [1, None], "wait": [timedelta(1), None]}).convert_dtypes()
    assert [topic(kraft.JSON).encode_value(row) for row in frame.to_dict("records")] == [
        b'{"at":"2026-01-02T00:00:00Z","n":1,"wait":"P1D"}',
        b'{"at":null,"n":null,"wait":null}',
    ]
    scalars = [np.float64(0.5), np.bool_(True), np.arange(2), np.datetime64("2026-01-02T00:00", "ns"), pd.NA]
    assert topic(list).encode_value(scalars) == b'[0.5,true,[0,1],"2026-01-02T00:00:00",null]'
    assert topic(Paid).encode_value(Paid(np.str_("a"), np.int32(1))) == b'{"order":"a","cents":1}'
    assert topic(int).encode_value(np.int64(1)) == topic(int).encode_key(np.uint8(1)) == (1).to_bytes(8)
    for value, words in (
        (pd.Timestamp(1), "nanoseconds"),
        (np.datetime64(1, "ns"), "nanoseconds"),
        (np.float64("nan"), "cannot hold nan"),
        (np.complex64(1), "unsupported"),
        (frame, "DataFrame"),
    ):
        with pytest.raises(kraft.SerializationError, match=rf"{words}.* at `\$\.b`"):
            topic(kraft.JSON).encode_value({"a": np.int64(1), "b": value})


def test_only_a_timestamp_in_seconds_is_refused() -> None:
    now = datetime.now(UTC)
    for moment in (0, 1000, int(now.timestamp() * 1000)):
        assert outgoing.epoch_ms(moment) == moment
    assert outgoing.epoch_ms(datetime(1970, 1, 21, tzinfo=UTC)) == 1_728_000_000
    for moment in (now, datetime(2015, 1, 1, tzinfo=UTC)):
        with pytest.raises(kraft.UsageError, match="looks like seconds"):
            outgoing.epoch_ms(int(moment.timestamp()))

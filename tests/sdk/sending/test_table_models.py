"""SQLModel's table models, whose constructors check nothing, arrive with their declared types."""

from datetime import date
from decimal import Decimal

import pydantic
import pytest
from sqlmodel import Field, Session, SQLModel, create_engine

import kraft

pytestmark = pytest.mark.cluster


class Payment(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    price: Decimal
    day: date


class Statement(pydantic.BaseModel):
    payments: list[Payment]


@pytest.mark.parametrize("form", ["plain", "avro", "json_schema"])
@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_row_is_validated(kraft_bootstrap: str, name: str, form: str, is_nested: bool) -> None:
    def wrapped(row: Payment) -> object:
        return Statement(payments=[row]) if is_nested else row

    kind = Statement if is_nested else Payment
    async with kraft.connect(kraft_bootstrap) as k:
        topic = k.topic(name, value=kind if form == "plain" else getattr(kraft.SchemaRegistry(), form)(kind))
        await topic.create()
        await topic.send(wrapped(Payment(id=1, price=Decimal(15), day=date(2020, 1, 2))))
        with pytest.raises(kraft.SerializationError, match="day"):
            await topic.send(wrapped(Payment(id=1, price=Decimal(15), day="soon")))
        (value,) = await topic.values()
    row = value.payments[0] if is_nested else value
    assert (row.price * 2, row.day) == (30, date(2020, 1, 2))

    Payment.metadata.create_all(engine := create_engine("sqlite://"))
    with Session(engine) as session:
        session.add(row)
        session.commit()
        async with kraft.connect(kraft_bootstrap) as k:
            with pytest.raises(kraft.SerializationError, match=r"call session\.refresh"):
                await k.topic(name, value=Payment).send(row)
    engine.dispose()


@pytest.mark.parametrize("stored", [b'{"price": "1"}', b'{"price": "much", "day": "2020-01-02"}'])
async def test_a_wrong_record_is_refused(kraft_bootstrap: str, name: str, stored: bytes) -> None:
    async with kraft.connect(kraft_bootstrap) as k:
        await k.topic(name).create()
        await k.topic(name).send(stored)
        with pytest.raises(kraft.DeserializationError):
            await k.topic(name, value=Payment).values()

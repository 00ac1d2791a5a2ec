"""A CSV column that DuckDB reads as dates or times is ordered as DuckDB orders it, or the query fails."""

import random
from datetime import datetime, timedelta
from itertools import product

import pytest

from cli.commands.records.csv_types import ColumnSurvey
from kraft.iceberg.statements import QueryError
from tests.iceberg.queries import QueriedTopic

ORDERS = ("Y m d", "y m d", "d m Y", "d m y", "m d Y", "m d y")
DATES = [order.replace(" ", separator) for order, separator in product(ORDERS, "-/. ")]
TIMES = ["H:M", "H:M:S", "H:M:S.f", "I:M:S p", "H:M:SZ", "H:M:S+02:00"]
SHAPES = [*DATES, *TIMES, *(f"{date} {time}" for date, time in zip(DATES, TIMES * 4, strict=True))]
SHAPES += [f"Y-m-d{gap}{time}" for gap, time in product(" T", TIMES)]


def cell_of(moment: datetime, shape: str, *, is_padded: bool) -> str:
    def part(letter: str) -> str:
        text = moment.strftime(f"%{letter}") if letter in "YymdHIMSfp" else letter
        return text.removeprefix("0") if letter in "mdHI" and not is_padded else text

    return "".join(map(part, shape))


async def imported(cells: list[str]) -> QueriedTopic:
    survey = ColumnSurvey()
    topic = QueriedTopic()
    for cell in cells:
        survey.see("v", cell)
    await topic.write(*({"n": n, "v": survey.value("v", cell)} for n, cell in enumerate(cells)))
    return topic


@pytest.mark.parametrize("is_padded", [False, True])
@pytest.mark.parametrize("shape", SHAPES)
async def test_the_order_is_that_of_duckdb_or_the_query_fails(shape: str, is_padded: bool, tmp_path) -> None:
    duckdb = pytest.importorskip("duckdb")
    chance = random.Random(shape)
    moments = [datetime(2023, 1, 1) + timedelta(minutes=chance.randrange(10**6)) for _ in range(12)]  # noqa: DTZ001
    cells = [cell_of(each, shape, is_padded=is_padded) for each in moments]
    (file := tmp_path / "cells.csv").write_text("n,v\n" + "".join(f"{n},{v}\n" for n, v in enumerate(cells)))
    ordered = "list(n ORDER BY v, n)"
    ((expected, kind),) = duckdb.sql(
        f"select {ordered}, any_value(typeof(v)) from read_csv('{file}')"
    ).fetchall()
    topic = await imported(cells)
    try:
        found, _ = topic.answer(ordered)
    except QueryError:
        assert "strptime" in topic.refusal(ordered)
    else:
        assert kind == "VARCHAR" or found == expected


@pytest.mark.parametrize(
    "cells",
    ["9:05|14:00", "2024-1-5|2024/10/2", "2024-03-01 9:00", "0.20.0|1.2.3", "555-12-3456", "1 Main St"],
)
async def test_typed_times_and_other_texts_are_ordered(cells: str) -> None:
    assert (await imported(cells.split("|"))).answer("max(v)")[1] == []


async def test_the_advice_ends_the_refusal() -> None:
    topic = await imported(["9/30/24", "10/2/24"])
    assert "strptime" in topic.refusal("max(v)")
    assert topic.answer("max(strptime(v, '%m/%d/%y'))::date::varchar") == ("2024-10-02", [])

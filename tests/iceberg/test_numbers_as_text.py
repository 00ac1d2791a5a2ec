"""A query that orders numbers that are stored as text reads them as numbers, or fails."""

from decimal import Decimal

import duckdb
import pytest

from kraft.iceberg.field_usage import FieldUsage, Use
from kraft.iceberg.statements import QueryError, syntax_tree
from tests.iceberg.test_whole_fields import committed

ORDERING = """
    select max(v) from t
    select n from t order by V desc
    select n from t where v > '100'
    select n from t where '1' between v and '2'
    select n from t where v < any (select w from t)
    select n from t where '5' < (select first(v) from t)
    select v as n from t order by n
    select n, v from t order by 2
    select v from t order by all
    select * exclude (n) from t order by 1
    select * rename (v as x) from t order by x
    select max(#2) from t
    select max(columns('^v')) from t
    select min(columns(['v'])) from t
    select arg_max(n, v) from t
    select rank() over (order by v) from t
    select list(n order by v) from t
    select percentile_disc(0.5) within group (order by v) from t
    select sum(v) from t
    select v * 2 from t
    select n from t where v = 10
    select n from t where v not in (-1.5, 'a')
    select max(coalesce(nullif(trim(v), ''), '0')) from t
    select max(case when n > 1 then v end) from t
    select n, first(v) as x from t group by n having x > '1'
    select max(x) from (select v as x from t)
    select max(y) from t as renamed(x, y)
    with a(x) as (select v from t), b as (from a) select max(b.x) from b
    with recursive r(x) as (select v from t union select x from r) select max(x) from r
    select 'a' as x union all select v from t order by x
    select 'a' as x, 'b' as y union by name select v as y from t order by y
    select a.n from t a join t b on a.v < b.w
    select n from t a where exists (select 1 from u where u.v > a.v)
    select max(w.v) from t
    select max(w[1]['v']) from t
    select max(x) from t, unnest(v) as items(x)
    select list_filter(v, lambda x: x > '1') from t
    from t pivot (max(v) for n in (1, 2))
    summarize t
    copy (from t order by v) to 'sorted.csv'
"""
OTHERS = """
    from t
    from t order by 1
    describe select max(v) from t
    select v from t where n > 200
    select v, count(*) as c from t group by v order by c desc
    select max(n) from t where v = '1' or v in ('2', '3') or v <> '4' or v like '5%'
    select max(v::double), sum(try_cast(v as int)), min(length(v)) from t
    select v from t order by v::varchar
    select v::int as v from t order by v
    select * replace (v::int as v) from t order by v
    with t as (select v::int as v from t) select max(v) from t
    select max(v) from (select n as v from t)
    select arg_max(v, n), lag(v) over (order by n) from t
    select max(case when v = '1' then n end) from t
    select max(columns('^n')), min(columns(* exclude (v, w))) from t
    select t.v from t join u using (n) order by u.v
    select n as "max(v)" from t where w = 'order by v' -- v > 1
"""


def queries(lines: str) -> list[str]:
    return [line.strip() for line in lines.strip().splitlines()]


def test_only_an_order_of_the_fields_own_values_counts() -> None:
    database = duckdb.connect()
    tables = {("t",): ["n", "v", "w"], ("u",): ["n", "v"]}
    ordering = [
        text
        for text in queries(ORDERING) + queries(OTHERS)
        if Use.ORDERED in FieldUsage(syntax_tree(database, text), tables).of(("t",), "v")
    ]
    assert ordering == queries(ORDERING)


@pytest.mark.parametrize(
    ("values", "highest"),
    [
        (["9.50", "120.00", "45.00"], Decimal("120.00")),
        (["9", "120", "", " 45 ", None], 120),
        ([95, "350"], 350),
        (["-1.5", " 2e3", "1E-7"], 2000),
        (["9", "9" * 37 + ".1"], Decimal("9" * 37 + ".1")),
        (["01067", "10115", ""], "10115"),
        (["1941", "Alien", "Brazil"], "Brazil"),
        (["nan", "Infinity"], "nan"),
        (["10.0.0.1", "192.168.100.200"], "192.168.100.200"),
        (["May Street 5", "Jan 2"], "May Street 5"),
    ],
)
async def test_the_values_decide_whether_texts_are_read_as_numbers(values, highest):
    topic = await committed(*({"v": value, "p": [{"w": value}]} for value in values))
    assert topic.answer("[max(v), max(p[1].w)]") == ([highest, highest], [])


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        (["95", "350", "", "NA", "NA", "NA"], "'NA' is no number"),
        ([95, "350", "?"], "'?' is no number"),
        (["01", "95", "350"], "'01' may be a code"),
        (["9" * 30, "0." + "1" * 9], "more than 38 digits"),
    ],
)
async def test_numbers_that_no_type_holds_need_a_cast(values, reason):
    topic = await committed(*({"v": value} for value in values))
    assert reason in topic.refusal("max(v)")
    assert topic.answer("max(try_cast(v as double))")[0] > 95
    assert topic.answer("max(v::varchar)") == (max(map(str, values)), [])


@pytest.mark.parametrize(
    "cells", ["999.00|12|1,200.00", "$9.50|$100.00", "9,50|100,00", "9%|100%", "9,50 €|1.200,00 €|NA"]
)
async def test_formatted_numbers_are_not_ordered_as_text(cells):
    topic = await committed(*({"v": cell} for cell in cells.split("|")))
    assert "holds formatted numbers" in topic.refusal("max(v)")
    assert topic.answer("max(v::varchar)") == (max(cells.split("|")), [])


@pytest.mark.parametrize(
    "cells", ["Jan 5, 2025|December 9, 2025", "Wed, 01 Jan 2025 10:00:00 GMT", "5-JAN-25|9-DEC-25"]
)
async def test_dates_with_named_months_are_not_ordered_as_text(cells):
    topic = await committed(*({"v": cell} for cell in cells.split("|")))
    assert "strptime" in topic.refusal("max(v)")


async def test_an_order_merges_no_texts_that_the_query_tells_apart():
    topic = await committed({"v": "1.10"}, {"v": "1.9"}, {"v": "1.1"})
    merging = """
        select v from t where v = '1.10' order by v
        select v, count(*) from t group by v order by v
        select v, count(*) from t group by 1 order by 1
        select v, count(*) from t group by all order by v
        select distinct v from t order by 1
        select distinct on (v) _offset from t order by v
        select count(distinct v), max(v) from t
        select count(*) over (partition by v) from t order by v
        select v from t union select v from t order by v
        select v from t join t as u using (v) order by v
    """
    for query in queries(merging):
        with pytest.raises(QueryError, match=r"'1\.1' and '1\.10'"):
            topic.arrow(query)
    assert topic.arrow("select max(v) from t where v = 1.1 group by all").num_rows == 1
    assert topic.arrow("select distinct v::double from t order by 1").num_rows == 2
    assert topic.arrow("select v from t group by v order by v::varchar").num_rows == 3


async def test_all_comparisons_with_a_number_have_one_reading():
    topic = await committed({"v": "10.00"}, {"v": "10.40"}, {"v": "9.5"})
    for condition in ("v = 10", "v in (10, 11)", "v >= 10 and v <= 10", "v = '10.00'"):
        assert topic.select(condition) == [True, False, False]
    assert topic.answer("sum(v * 2)") == (Decimal("59.80"), [])
    assert topic.select("v") == ["10.00", "10.40", "9.5"]
    assert "reads v as DECIMAL(38, 2)" in topic.refusal("max(v) filter (v like '1%')")


@pytest.mark.parametrize("blank", ["", None])
async def test_an_empty_text_among_numbers_counts_as_null(blank):
    topic = await committed({"v": "95"}, {"v": "350"}, {"v": blank})
    assert topic.answer("[count(v), count(*) filter (v is null)]") == ([2, 1], [])
    assert topic.answer("count(nullif(v, '')), count(try_cast(v as double))") == (2, [])


async def test_a_time_that_is_used_as_text_is_reported_only_if_it_is_also_compared():
    topic = await committed({"v": "2026-01-02T01:00:00Z"})
    assert topic.answer("count(*) filter (v like '2026%')") == (1, [])
    assert "Cast that time to VARCHAR" in topic.refusal("max(v) filter (v like '2026%')")
    assert topic.answer("max(v) filter (v::varchar like '2026%')")[1] == []


@pytest.mark.parametrize(
    ("payload", "is_warned"), [({"op": "c", "source": {"db": "a"}}, True), ({"n": 1}, False)]
)
async def test_only_debeziums_events_get_the_advice_to_open_them(payload, is_warned):
    topic = await committed({"schema": {"type": "struct"}, "payload": payload})
    assert ["debezium.enable" in line for line in topic.answer("count(*)")[1]] == [True] * is_warned

"""Searches page through a topic in both directions, and end on every kind of log."""

from contextlib import aclosing

import pytest
from msgspec.structs import replace

from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.records.producing import produce_records
from kraft.admin.operations.records.query import MAX_LAST, RecordFilter, RecordQuery, parse_position
from kraft.admin.operations.records.scanning import scan
from kraft.admin.operations.records.search import find_records, read_record, search_records
from kraft.client.transactions import TransactionalProducer
from tests.admin.records.stored import fill, numbered, transactions_ended


def numbers(page) -> list[int]:
    return [int(each.key.text[1:]) for each in page.records]


async def pages(target, query: RecordQuery) -> list[list[int]]:
    page = await find_records(target, query)
    return [numbers(page), *(await pages(target, replace(query, cursor=page.cursor)) if page.cursor else ())]


async def test_cursors_lead_through_every_match_once_in_the_order_of_time(target, name):
    await fill(target, name, numbered(range(2500), 3), 4)
    odd = list(range(1, 2500, 2))
    query = RecordQuery(name, filter=RecordFilter(fields=("odd=1",)))
    assert await pages(target, replace(query, limit=1100)) == [odd[:1100], odd[1100:]]
    assert await pages(target, replace(query, last=1100)) == [odd[150:], odd[:150]]
    hurried = await pages(target, replace(query, newest_first=True, max_seconds=0))
    assert len(hurried) > 1
    assert [number for page in hurried for number in page] == odd[::-1]


async def test_the_last_records_are_found_without_reading_the_topic(target, name):
    await fill(target, name, numbered(range(3000)), 2)
    page = await find_records(target, RecordQuery(name, last=5, max_text=5))
    assert numbers(page) == [2995, 2996, 2997, 2998, 2999]
    assert page.scanned < 100
    assert (page.records[0].value.text, page.records[0].value.truncated) == ('{"n":', True)
    assert numbers(await find_records(target, RecordQuery(name, last=1, filter=RecordFilter("k3")))) == [3]
    assert (await read_record(target, name, 0, 7)).value.text == '{"n":7,"odd":1}'
    with pytest.raises(OperationError, match="no record at offset 3000"):
        await read_record(target, name, 0, 3000)


async def test_a_tail_continues_where_the_last_records_end(target, name):
    await fill(target, name, numbered(range(6), 2), 2)
    seen = []
    later = numbered([6, 8, 10], 2)
    async with aclosing(search_records(target, RecordQuery(name, last=2, follow=True, limit=4))) as steps:
        async for step in steps:
            await produce_records(target, name, later)
            seen = seen + numbers(step)
            later = []
    assert seen == [4, 5, 6, 8]


async def test_markers_and_aborted_records_are_neither_shown_nor_counted(target, name):
    await fill(target, name)
    async with TransactionalProducer(target.cluster, name) as producer:
        await producer.init()
        for keys, end in (([0, 1], producer.commit), ([2], producer.commit), (range(3, 40), producer.abort)):
            producer.begin()
            await [await producer.send(name, b"", key=b"k%d" % n) for n in keys][-1]
            await end()
        await transactions_ended(target, name)
        assert numbers(await find_records(target, RecordQuery(name))) == [0, 1, 2]
        producer.begin()
        await (await producer.send(name, b"", key=b"k40"))
        page = await find_records(target, RecordQuery(name, last=2, stable_only=True))
        assert numbers(page) == [1, 2]
        assert page.notes == (f"an open transaction hides {name}-0 from offset 43 on",)
        for stop, notes in (("43", ()), ("44", page.notes), ("2100-01-01T00:00:00Z", page.notes)):
            query = RecordQuery(name, until=parse_position(stop), stable_only=True)
            assert (await find_records(target, query)).notes == notes
        assert numbers(await find_records(target, RecordQuery(name, last=2, uncommitted=True))) == [39, 40]


async def test_the_last_records_are_limited_in_number_and_in_bytes(target, name, monkeypatch):
    await fill(target, name, numbered(range(3)))
    assert numbers(await find_records(target, RecordQuery(name, last=MAX_LAST))) == [0, 1, 2]
    for last in (0, MAX_LAST + 1):
        with pytest.raises(OperationError, match=f"cannot take the last {last} records"):
            await find_records(target, RecordQuery(name, last=last))
    monkeypatch.setattr(scan, "MAX_HELD_BYTES", 2 * len('k1{"n":1,"odd":1}'))
    assert numbers(await find_records(target, RecordQuery(name, last=2))) == [1, 2]
    with pytest.raises(OperationError, match="the last 3 records exceed"):
        await find_records(target, RecordQuery(name, last=3))

"""A job that fails commits no unwritten work, however it takes its records."""

import itertools
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from itertools import islice

import pytest

import kraft
from tests.sdk.reading.steps import Numbers, stored
from tests.waiting import PATIENCE

ALL = [*range(10)]


class Table:
    """A database that refuses every write which has the value `refused`."""

    def __init__(self, refused: int | None) -> None:
        self.rows: list[int] = []
        self._refused = refused

    def insert(self, values) -> None:
        rows = []
        for value in values:
            if value == self._refused:
                raise LookupError
            rows.append(value)
        self.rows += rows


def comprehension(records, table: Table) -> None:
    table.insert([each.value for each in records])


def generator(records, table: Table) -> None:
    table.insert(each.value for each in records)


def in_order(records, table: Table) -> None:
    for each in sorted(records, key=lambda each: -each.offset):
        table.insert([each.value])


def slices(records, table: Table) -> None:
    while values := [each.value for each in islice(records, 4)]:
        table.insert(values)


def polls(records, table: Table) -> None:
    table.insert([each.value for polled in iter(lambda: records.poll(PATIENCE, 2), []) for each in polled])


def batches(records, table: Table) -> None:
    table.insert(itertools.chain.from_iterable(each.values() for each in records.batches(2)))


def own_list(records, table: Table) -> None:
    values = []
    for each in records:
        values += [each.value]
    table.insert(values)


def list_then_loop(records, table: Table) -> None:
    values = []
    for each in records:
        values += [each.value]
        if len(values) == 3:
            break
    for each in records:
        table.insert([each.value])
    table.insert(values)


def pairs(records, table: Table) -> None:
    for each in records:
        table.insert([each.value, next(records).value])


def closed_early(records, table: Table) -> None:
    values = [each.value for each in records]
    records.close()
    table.insert(values)


def plain(records, table: Table) -> None:
    for each in records:
        table.insert([each.value])


def plain_batches(records, table: Table) -> None:
    for each in records.batches(1):
        table.insert(each.values())


def plain_after_commit(records, table: Table) -> None:
    table.insert([each.value for each in islice(records, 2)])
    records.commit()
    plain(records, table)


COLLECTING = [comprehension, generator, in_order, slices, polls, batches, own_list, list_then_loop, pairs]


@pytest.fixture
def client(bootstrap: str) -> Iterator[kraft.sync.Client]:
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20, auto_commit_interval_ms=10) as connected:
        yield connected


@pytest.fixture
def sales(client: kraft.sync.Client, name: str) -> kraft.sync.Topic:
    topic = client.topic(name, value=int)
    topic.create(partitions=1)
    topic.send_many(ALL)
    return topic


def reader(topic: kraft.sync.Topic) -> kraft.sync.Reader:
    return topic.read(group=topic.name, until_end=True)


def next_run(topic: kraft.sync.Topic) -> list[int]:
    with reader(topic) as records:
        return [each.value for each in records]


@pytest.mark.parametrize("job", [*COLLECTING, closed_early])
def test_a_job_commits_all_or_nothing(sales, job, caplog) -> None:
    with pytest.raises(LookupError), reader(sales) as records:
        job(records, Table(refused=7))
    with reader(sales) as records:
        job(records, table := Table(refused=None))
    assert (sorted(table.rows), next_run(sales), caplog.text) == (ALL, [], "")


@pytest.mark.parametrize(
    ("job", "has_block"), [(plain, True), (plain, False), (plain_batches, False), (plain_after_commit, True)]
)
def test_a_plain_loop_resumes_at_its_failed_record(sales, job, has_block: bool) -> None:
    with pytest.raises(LookupError), reader(sales) if has_block else nullcontext(reader(sales)) as records:
        job(records, Table(refused=7))
    assert next_run(sales) == [7, 8, 9]


@pytest.mark.parametrize(("last", "rest"), [(7, [7, 8, 9]), (None, [])])
def test_a_plain_loop_without_a_block_commits_at_its_end(sales, last, rest, caplog) -> None:
    for record in reader(sales):
        if record.value == last:
            break
    assert (next_run(sales), caplog.text) == (rest, "")


def test_without_a_block_the_reader_cannot_tell_and_repeats(sales, caplog) -> None:
    with pytest.raises(LookupError):
        comprehension(reader(sales), Table(refused=7))
    assert "inside a `with` block" in caplog.text
    records = reader(sales).open()
    assert len(list(records)) == 10
    records.close()
    assert next_run(sales) == ALL


@pytest.mark.parametrize("retries", [False, True])
def test_a_failure_that_is_caught_in_the_block_repeats_the_collected_records(sales, retries: bool) -> None:
    with reader(sales) as records:
        with suppress(LookupError):
            generator(records, Table(refused=7))
        if retries:
            assert [each.value for each in records] == ALL
    assert next_run(sales) == ([] if retries else ALL)


async def test_an_asynchronous_job_has_the_same_rule(numbers: Numbers) -> None:
    table = Table(refused=7)
    with suppress(LookupError):
        async with numbers.read(group=numbers.name, until_end=True) as records:
            table.insert([each.value async for each in records])
    assert await stored(numbers) == 0
    with suppress(LookupError):
        async with numbers.read(group=numbers.name, until_end=True) as records:
            async for each in records:
                table.insert([each.value])
    assert await stored(numbers) == 7

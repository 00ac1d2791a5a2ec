"""Each interface that reads records, as a function from a selection to the numbers of its records.

A tombstone has the number 0. A function raises ReadFailedError if its interface reports a failure.
"""

import asyncio
import json
import uuid
from collections.abc import Awaitable, Callable
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

import kraft
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.iceberg.sql import run_query
from kraft.admin.operations.target import Target
from kraft.sdk.reading import open_transactions
from tests.admin.console.calling import ApiClient
from tests.admin.records.oracle.model import Selection, Written, WrittenTopic, latest_by_key
from tests.admin.records.stored import fill, stored
from tests.admin.support import CommandRunner


class ReadFailedError(Exception):
    pass


@dataclass
class Sale:
    n: int
    price: Decimal


class Tools(NamedTuple):
    target: Target
    cli: CommandRunner
    api: ApiClient
    folder: Path
    sdk_settings: dict[str, int]


class Interface(NamedTuple):
    """`conditions` are the fields of a selection that the interface has, beside `stable_only`.

    `view` gives the records that the interface shows at all: a table has only the latest value of each key.
    """

    read: Callable[[Tools, str, Selection], Awaitable[list[int]]]
    conditions: tuple[str, ...]
    view: Callable[[WrittenTopic, list[Written]], list[Written]]

    def narrowed(self, selection: Selection) -> Selection:
        kept = {name: getattr(selection, name) for name in self.conditions}
        return Selection(stable_only=selection.stable_only, **kept)


INTERFACES: dict[str, Interface] = {}
_ALL = ("since", "until", "partitions", "least_price")


def interface(*conditions, view=lambda _, records: records):
    def register(read):
        INTERFACES[read.__name__] = Interface(read, conditions, view)
        return read

    return register


def _new_name():
    return f"t{uuid.uuid4().hex[:12]}"


# -- commands -----------------------------------------------------------------------------------------


async def _command(tools, line, selection):
    flags = []
    if selection.since is not None:
        flags += ["--from", f"@{selection.since}"]
    if selection.until is not None:
        flags += ["--until", f"@{selection.until}"]
    for partition in selection.partitions or ():
        flags += ["--partition", partition]
    if selection.least_price is not None:
        flags += ["--field", f"price>={selection.least_price}"]
    if selection.stable_only:
        flags.append("--stable-only")
    target = tools.target
    output = await tools.cli.run(line, *flags, "-b", target.address, "--timeout", target.timeout, status=None)
    if output.status:
        raise ReadFailedError(output.stderr)
    return output.stdout


def _number(text):
    sale = json.loads(text or "null")
    return sale["n"] if sale else 0


def _exported(text):
    values = [json.loads(line)["value"] for line in text.splitlines()]
    return [value["n"] if value else 0 for value in values]


async def _stored_numbers(tools, topic):
    return [_number(record.value) for records in await stored(tools.target, topic) for record in records]


@interface(*_ALL)
async def consume(tools, topic, selection):
    return list(map(_number, (await _command(tools, f"consume {topic} --exit", selection)).splitlines()))


@interface(*_ALL)
async def consume_backwards(tools, topic, selection):
    output = await _command(tools, f"consume {topic} --exit --last 1000", selection)
    return list(map(_number, output.splitlines()))


@interface("least_price")
async def consume_as_group(tools, topic, selection):
    output = await _command(tools, f"consume {topic} --exit --group {_new_name()}", selection)
    return list(map(_number, output.splitlines()))


@interface(*_ALL)
async def export(tools, topic, selection):
    path = tools.folder / f"{_new_name()}.jsonl"
    await _command(tools, f"consume {topic} --file {path}", selection)
    return _exported(path.read_text())


@interface("since", "until", "least_price")
async def copy(tools, topic, selection):
    destination = _new_name()
    await fill(tools.target, destination, partitions=3)
    await _command(tools, f"copy {topic} --as {destination} --execute", selection)
    return await _stored_numbers(tools, destination)


@interface(*_ALL)
async def replay(tools, topic, selection):
    destination = _new_name()
    await fill(tools.target, destination)
    await _command(tools, f"replay {topic} --to {destination} --execute", selection)
    return await _stored_numbers(tools, destination)


def _as_rows(topic, records):
    return _as_table(topic, records) if topic.has_upserts else [record for record in records if record.number]


@interface("since", "until", "least_price", view=_as_rows)
async def sql(tools, topic, selection):
    conditions = ["n is not null"]
    if selection.since is not None:
        conditions.append(f"epoch_ms(_timestamp) >= {selection.since}")
    if selection.until is not None:
        conditions.append(f"epoch_ms(_timestamp) < {selection.until}")
    if selection.least_price is not None:
        conditions.append(f"price >= {selection.least_price}")
    text = f"select n from {topic} where {' and '.join(conditions)}"
    wait = open_transactions.TRANSACTION_WAIT
    try:
        result = await run_query(tools.target, text, wait=wait, stable_only=selection.stable_only)
    except OperationError as error:
        raise ReadFailedError(str(error)) from error
    return result.table["n"].to_pylist()


# -- the console --------------------------------------------------------------------------------------


def _parameters(selection, **others):
    parameters = [("stable_only", json.dumps(selection.stable_only)), *others.items()]
    if selection.since is not None:
        parameters.append(("start", f"@{selection.since}"))
    if selection.until is not None:
        parameters.append(("until", f"@{selection.until}"))
    if selection.least_price is not None:
        parameters.append(("field", f"price>={selection.least_price}"))
    return parameters + [("partition", partition) for partition in selection.partitions or ()]


def _shown(record):
    return 0 if record["value"]["format"] == "null" else _number(record["value"]["text"])


@interface(*_ALL)
async def console_search(tools, topic, selection):
    parameters = _parameters(selection, newest_first="true")
    async with tools.api.http.get(f"/api/topics/{topic}/search", params=parameters) as response:
        lines = list(map(json.loads, (await response.text()).splitlines()))
    if lines[-1].get("type") != "end":
        raise ReadFailedError(lines[-1]["error"]["reason"])
    return [_shown(line["record"]) for line in lines if line["type"] == "record"]


@interface(*_ALL)
async def console_pages(tools, topic, selection):
    numbers = []
    cursor = {}
    while True:
        parameters = _parameters(selection, limit=7, **cursor)
        async with tools.api.http.get(f"/api/topics/{topic}/records", params=parameters) as response:
            page = await response.json()
        if "error" in page:
            raise ReadFailedError(page["error"]["reason"])
        numbers += map(_shown, page["records"])
        if page["cursor"] is None:
            return numbers
        cursor = {"cursor": page["cursor"]}


# -- the SDK ------------------------------------------------------------------------------------------


@contextmanager
def _sdk_failures():
    try:
        yield
    except (kraft.OpenTransactionError, kraft.UnreachableError) as error:
        raise ReadFailedError(str(error)) from error


@asynccontextmanager
async def _sales(tools, topic):
    with _sdk_failures():
        async with kraft.connect(tools.target.address, fetch_max_wait_ms=20, **tools.sdk_settings) as client:
            yield client.topic(topic, key=str, value=kraft.optional(Sale))


async def _blocking(tools, topic, read):
    def run():
        with kraft.sync.connect(tools.target.address, fetch_max_wait_ms=20, **tools.sdk_settings) as client:
            return read(client.topic(topic, key=str, value=kraft.optional(Sale)))

    with _sdk_failures():
        return await asyncio.to_thread(run)


def _numbers(sales):
    return [sale.n if sale else 0 for sale in sales]


def _reader_options(selection):
    options = {"until_end": True, "stable_only": selection.stable_only}
    return options if selection.partitions is None else options | {"partitions": selection.partitions}


def _frame_options(selection):
    return {
        "since": selection.since,
        "partitions": selection.partitions,
        "stable_only": selection.stable_only,
    }


def _of_frame(frame, selection):
    rows = frame.to_pylist()
    if selection.least_price is not None:
        rows = [row for row in rows if row["n"] and row["price"] >= selection.least_price]
    return [row["n"] or 0 for row in rows]


def _as_table(_, records):
    return [record for record in latest_by_key(records) if record.number]


@interface()
async def values(tools, topic, selection):
    async with _sales(tools, topic) as sales:
        return _numbers(await sales.values(stable_only=selection.stable_only))


@interface("since", "partitions", "least_price")
async def to_arrow(tools, topic, selection):
    async with _sales(tools, topic) as sales:
        return _of_frame(await sales.to_arrow(**_frame_options(selection)), selection)


@interface(view=_as_table)
async def table(tools, topic, selection):
    async with _sales(tools, topic) as sales, sales.table(stable_only=selection.stable_only) as latest:
        return _numbers(latest.values())


@interface("partitions")
async def reader(tools, topic, selection):
    async with _sales(tools, topic) as sales:
        return _numbers([record.value async for record in sales.read(**_reader_options(selection))])


@interface()
async def handler(tools, topic, selection):
    found = []
    async with _sales(tools, topic) as sales, sales.read(stable_only=selection.stable_only) as records:
        await records.handle(lambda record: found.append(record.value), until_end=True)
    return _numbers(found)


@interface()
async def processor(tools, topic, selection):
    async with _sales(tools, topic) as sales:
        transactions = sales.process(group=_new_name(), **_reader_options(selection))
        return _numbers([transaction.record.value async for transaction in transactions])


@interface()
async def blocking_values(tools, topic, selection):
    return _numbers(
        await _blocking(tools, topic, lambda sales: sales.values(stable_only=selection.stable_only))
    )


@interface("since", "partitions")
async def blocking_to_arrow(tools, topic, selection):
    frame = await _blocking(tools, topic, lambda sales: sales.to_arrow(**_frame_options(selection)))
    return _of_frame(frame, selection)


@interface(view=_as_table)
async def blocking_table(tools, topic, selection):
    latest = await _blocking(tools, topic, lambda sales: sales.table(stable_only=selection.stable_only))
    return _numbers(latest.values())


@interface("partitions")
async def blocking_reader(tools, topic, selection):
    def read(sales):
        return [record.value for record in sales.read(**_reader_options(selection))]

    return _numbers(await _blocking(tools, topic, read))

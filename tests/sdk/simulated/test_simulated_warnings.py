"""A warning appears with its cause, and ends with its remedy or with the failure that it reports."""

import asyncio
import logging
from collections.abc import Callable, Iterator

import pytest

import kraft
from kraft.client.consumer import Consumer
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.sharing.precedence import MOST_RANKS
from kraft.sdk.config_requests import TOPIC, alter_configs
from kraft.sdk.flows import timetable_file
from kraft.testing import Simulation, simulated

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1, timeout=600)
ADDRESS = "localhost:9092"
Warned = Callable[[], str]


@pytest.fixture
def warned() -> Iterator[Warned]:
    """Returns the clients' warnings since the previous call, one in each line."""
    lines: list[str] = []

    class Collector(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            lines.append(record.getMessage())

    def take() -> str:
        text = "\n".join(lines)
        lines.clear()
        return text

    collector = Collector(logging.WARNING)
    loggers = ("kraft.sdk", "kraft.client")
    for each in loggers:
        logging.getLogger(each).addHandler(collector)
    yield take
    for each in loggers:
        logging.getLogger(each).removeHandler(collector)


async def filled(k: kraft.Client, name: str, count: int = 3) -> kraft.Topic:
    topic = k.topic(name, key=int, value=int)
    await topic.create(partitions=1)
    await topic.send_many(range(count), key=lambda number: number)
    return topic


@healthy
async def test_a_healthy_program_gets_no_warning(sim: Simulation, warned: Warned) -> None:
    seen: list[int] = []
    async with kraft.connect(ADDRESS) as k:
        orders = await filled(k, "orders")
        invoices = await filled(k, "invoices", 0)
        reader = orders.read(group="reader", dead_letter="failed", retries=1)
        async with (
            orders.table() as table,
            reader.handle_in_background(lambda record: seen.append(record.value)),
            orders.queue("queue").handle_in_background(lambda task: seen.append(task.value)),
            orders.process(group="bill").handle_in_background(lambda tx: tx.send(invoices, tx.record.value)),
        ):
            await orders.send_soon(3, key=3)
            await orders.send(4, key=4, after=1)
            await sim.elapse(15)
            assert len(table) == 5
        assert (len(seen), await invoices.values()) == (10, [0, 1, 2, 3, 4])
    assert warned() == ""


# -- advice --------------------------------------------------------------------------------------------


@healthy
async def test_a_forgotten_record_holds_back_the_commits_unless_its_task_goes_on(sim, warned: Warned) -> None:
    async def read_on(records: kraft.Reader) -> None:
        async for _ in records:
            await sim.elapse(0.5)

    async with kraft.connect(ADDRESS, max_poll_interval_ms=2000, auto_commit_interval_ms=500) as k:
        for remedy in ("none", "commit", "ask"):
            async with (await filled(k, remedy, 12)).read(group=remedy, until_end=True) as records:
                await anext(records)
                if remedy == "commit":
                    await records.commit()
                await (read_on(records) if remedy == "ask" else asyncio.create_task(read_on(records)))
            assert "holds back the commits" in warned() if remedy == "none" else warned() == ""


@healthy
async def test_a_slow_reader_is_expelled_unless_its_interval_is_raised(sim, warned: Warned) -> None:
    async def read_slowly(group: str, interval_ms: int) -> str:
        async with kraft.connect(ADDRESS, max_poll_interval_ms=interval_ms) as k:
            async for record in (await filled(k, group)).read(group=group, until_end=True):
                if record.offset == 1 and group not in paused:
                    paused.add(group)
                    await sim.elapse(20)
        return warned()

    paused: set[str] = set()
    text = await read_slowly("short", 8000)
    assert "leaving group short: no records were asked for within max_poll_interval_ms" in text
    assert "group short has expelled this reader" in text
    assert await read_slowly("long", 30_000) == ""


@healthy
async def test_a_missing_topic_is_named_until_it_is_created(sim: Simulation, warned: Warned) -> None:
    async def read() -> str:
        async with kraft.connect(ADDRESS, lazy=True) as k:
            async with k.topic("orders").read().handle_in_background(id):
                await sim.elapse(5)
            async with Consumer(k.runtime.cluster) as consumer:
                consumer.assign({kraft.TopicPartition("orders", 0): 0})
                await consumer.poll(10)
        return warned()

    text = await read()
    assert "topic orders does not exist, so its handler waits for it" in text
    assert "assigned topics do not exist: orders" in text
    async with kraft.connect(ADDRESS) as k:
        await filled(k, "orders")
    assert await read() == ""


@healthy
async def test_workers_with_the_same_settings_replace_none(sim: Simulation, warned: Warned) -> None:
    async with kraft.connect(ADDRESS) as k:
        jobs = await filled(k, "jobs", 0)
        for attempts, is_change in ((3, False), (4, True), (4, False)):
            async with jobs.queue("q", attempts=attempts):
                assert "replaces settings for all workers" in warned() if is_change else warned() == ""


@healthy
async def test_only_too_many_ranks_get_a_warning(sim: Simulation, warned: Warned) -> None:
    async with kraft.connect(ADDRESS) as k:
        member = ShareMember(k.runtime.cluster, ShareOptions("q"), id, max, id)
        ranks = {f"jobs-{rank}": rank for rank in range(MOST_RANKS + 1)}
        member.subscribe(ranks, ranks)
        assert f"keeps a strict order for only {MOST_RANKS} ranks" in warned()
        ranks.popitem()
        member.subscribe(ranks, ranks)
        assert warned() == ""
        await member.close(5)


@healthy
async def test_a_backlog_is_reread_unless_it_has_memory_or_is_small(sim, warned: Warned, monkeypatch) -> None:
    async def deliver(name: str, buffer_memory: int, value_bytes: int) -> str:
        async with kraft.connect(ADDRESS, buffer_memory=buffer_memory) as k:
            await k.topic(name).create(partitions=1)
            for delay in range(20):
                await k.topic(name).send(bytes(value_bytes), after=5 + delay / 10)
            async with k.topic(name).read() as records:
                for _ in range(20):
                    await anext(records)
        return warned()

    monkeypatch.setattr(timetable_file, "MAX_BYTES", 2**15)
    assert "Raise buffer_memory, or delay references" in await deliver("large", 10_000, 3000)
    assert await deliver("memory", 1_000_000, 3000) == ""
    assert await deliver("references", 10_000, 10) == ""


@healthy
async def test_a_left_loop_names_a_remedy_that_keeps_its_output(sim: Simulation, warned: Warned) -> None:
    async def bill(processor: kraft.Processor, began: asyncio.Event) -> None:
        async for tx in processor:
            await tx.send(invoices, 1)
            began.set()
            await sim.elapse(1)

    async def shut_down(*, is_remedied: bool) -> None:
        async with orders.process(group=f"shutdown-{is_remedied}") as processor:
            billing = asyncio.create_task(bill(processor, began := asyncio.Event()))
            await began.wait()
            (processor.stop if is_remedied else billing.cancel)()
            await asyncio.wait([billing])

    async def fail(*, is_remedied: bool) -> None:
        async with orders.process(group=f"failure-{is_remedied}") as processor:
            try:
                async for tx in processor:
                    await tx.send(invoices, 1)
                    _ = 1 / tx.record.value
            except ZeroDivisionError:
                if is_remedied:
                    await tx.commit()

    async with kraft.connect(ADDRESS) as k:
        orders = await filled(k, "orders")
        for leave, advice in ((shut_down, "call stop() and wait"), (fail, "tx.commit() in the except")):
            invoices = await filled(k, leave.__name__, 0)
            await leave(is_remedied=False)
            assert advice in warned()
            await leave(is_remedied=True)
            assert (warned(), await sim.values(invoices)) == ("", [1])


# -- failures ------------------------------------------------------------------------------------------


@healthy
async def test_a_failing_handler_is_reported_until_it_is_mended(sim: Simulation, warned: Warned) -> None:
    def divide(item: kraft.Record | kraft.Task) -> float:
        return 1 / item.value

    def accept_and_divide(task: kraft.Task) -> float:
        task.accept()
        return divide(task)

    async def handle(value: int) -> str:
        orders = await filled(k, f"orders-{value}", 0)
        await orders.send(value)
        for source, handler in (
            (orders.read(group=f"reader-{value}", dead_letter="failed", retries=1), divide),
            (orders.queue(f"queue-{value}", attempts=2), divide),
            (orders.queue(f"early-{value}"), accept_and_divide),
        ):
            async with source:
                await source.handle(handler, until_end=True)
        return warned()

    async with kraft.connect(ADDRESS) as k:
        text = await handle(0)
        for words in (
            "failed, retry in",
            "goes to failed",
            "attempt 1 of 2 for <Task",
            "after attempt 2",
            "was accepted, and its handler has failed afterwards",
        ):
            assert words in text
        assert await handle(1) == ""


@healthy
async def test_the_readers_of_a_deleted_topic_warn_until_it_is_back(sim: Simulation, warned: Warned) -> None:
    seen: list[int] = []
    async with kraft.connect(ADDRESS) as k, kraft.connect(ADDRESS) as admin:
        await filled(admin, "orders", 0)
        orders = k.topic("orders", key=int, value=int)
        async with (
            orders.table(),
            orders.queue("q", deliver_delayed=False).handle_in_background(lambda it: seen.append(it.value)),
        ):
            await sim.elapse(5)
            await admin.topic("orders").delete()
            await sim.elapse(40)
            text = warned()
            assert "the table of orders has stopped following its topic" in text
            assert "share group q waits for topic orders" in text
            await filled(admin, "orders")
            await sim.until(lambda: len(seen) == 3)
            async with orders.table() as table:
                await sim.elapse(10)
                assert (len(table), warned()) == (3, "")


@healthy
async def test_a_recreated_topic_is_reported_once(sim: Simulation, warned: Warned) -> None:
    async with kraft.connect(ADDRESS) as k, kraft.connect(ADDRESS) as admin:
        await filled(admin, "orders", 1)
        async with k.topic("orders").read() as records:
            assert await records.poll(5)
            await admin.topic("orders").delete()
            await filled(admin, "orders", 1)
            assert await records.poll(10)
            assert "orders-0 was deleted and recreated" in warned()
            await records.poll(10)
    assert warned() == ""


@healthy
async def test_a_due_record_that_is_refused_fails_a_job_until_it_is_accepted(sim, warned: Warned) -> None:
    async def read_to_end() -> str:
        async with kraft.connect(ADDRESS) as reading:  # a refused record waits for the next relay
            async for _ in reading.topic("orders").read(until_end=True):
                pass
        return warned()

    async with kraft.connect(ADDRESS) as k:
        orders = k.topic("orders")
        await orders.create(partitions=1, config={"cleanup.policy": "compact"})
        async with kraft.connect(ADDRESS) as sending:
            await sending.topic("orders").send(b"without a key", after=1)
        await sim.elapse(2)
        with pytest.raises(kraft.UnreachableError, match="delayed records of orders are due"):
            await read_to_end()
        assert "is not delivered" in warned()
        await alter_configs(k.runtime.cluster, TOPIC, "orders", {"cleanup.policy": "delete"})
        await sim.elapse(1)
        assert (await read_to_end(), await sim.values(orders)) == ("", [b"without a key"])

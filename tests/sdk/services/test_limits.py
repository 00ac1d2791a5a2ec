"""Each wait for a dead broker or a slow handler ends when its setting says so. Time is virtual."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Any

import pytest

import kraft
from kraft.testing import simulated

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1)
LEAVING = 4
"""Seconds for the last steps of a reader: aborting its transaction, and leaving its group."""


async def filled(k: kraft.Client, name: str = "numbers", partitions: int = 1) -> kraft.Topic:
    topic = k.topic(name, value=int)
    await topic.create(partitions=partitions)
    for partition in range(partitions):
        await topic.send_many(range(3), partition=partition)
    return topic


def broker(sim: Any, k: kraft.Client) -> Any:
    (node_id,) = k.runtime.cluster.brokers
    return sim._machines[node_id]


def kill(sim: Any, k: kraft.Client) -> None:
    broker(sim, k).crash(power_lost=False)


async def failure(sim: Any, call: Awaitable[object]) -> tuple[type[BaseException], float]:
    """The kind of a call's error, and the seconds until the error."""
    start = sim.now
    with pytest.raises(kraft.KafkaError) as raised:
        await call
    return raised.type, sim.now - start


@pytest.mark.parametrize(
    "way",
    [
        "loop",
        "handle",
        "process",
        *(pytest.param(each, marks=pytest.mark.long) for each in ("dead letters", "behind")),
    ],
)
@healthy
async def test_a_close_ends_in_time_without_a_broker(sim: Any, way: str) -> None:
    has_record = asyncio.Event()

    async def work(_: object) -> None:
        if not has_record.is_set():
            kill(sim, k)
            has_record.set()
        await sim.elapse(1)

    async def serve() -> None:
        async with source:
            if way in ("loop", "process"):
                async for item in source:
                    await work(item)
            else:
                await source.handle(work)

    async with kraft.connect("localhost:9092", request_timeout_ms=5000) as k:
        numbers = await filled(k)
        options = {"dead_letter": "failed"} if way == "dead letters" else {}
        source = (numbers.process if way == "process" else numbers.read)(group="g", **options)
        serving = asyncio.create_task(serve())
        await has_record.wait()
        await sim.elapse(20 if way == "behind" else 0.5)  # a flow waits for an overdue commit
        closing = asyncio.gather(
            serving, *([] if way == "process" else [source.close()]), return_exceptions=True
        )
        if way == "process":
            source.stop()
        start = sim.now
        assert kraft.OutcomeUnknownError in map(type, await closing)
        assert 5 <= sim.now - start <= 1 + 5 + LEAVING


@healthy
async def test_calls_follow_their_settings_without_a_broker(sim: Any) -> None:
    async def transact() -> None:
        async with k.transaction():
            pass

    limits = {"default_api_timeout_ms": 2000, "close_timeout_ms": 3000, "max_poll_interval_ms": 20_000}
    k = await kraft.connect("localhost:9092", **limits)
    numbers = await filled(k)
    records = await numbers.read(group="g").open()
    late = await numbers.read(group="late").open()
    await anext(records)
    kill(sim, k)
    for call, kind, seconds in [
        (records.commit(), kraft.KafkaError, 2),
        (records.committed(), kraft.KafkaError, 2),
        (transact(), kraft.KafkaError, 2),
        (k.topic("new").create(), kraft.UnreachableError, 2),
        (numbers.delete(), kraft.UnreachableError, 2),
        (numbers.send(1, timeout=1), kraft.OutcomeUnknownError, 1),
        (k.topic("other").send(b"", timeout=1), kraft.UnreachableError, 1),
        (k.flush(timeout=1), kraft.OutcomeUnknownError, 1),
        (late.seek(0), kraft.UnreachableError, 22),
    ]:
        raised, waited = await failure(sim, call)
        assert issubclass(raised, kind), call
        assert seconds - 0.01 <= waited <= seconds + 1.1, call
    raised, waited = await failure(sim, k.close())
    assert raised is kraft.OutcomeUnknownError
    assert 3 <= waited <= 2 * 3 + 2 * LEAVING


@healthy
async def test_a_cancelled_handler_gets_the_cleanup_time(sim: Any) -> None:
    async def stubborn(_: object) -> None:
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    async with kraft.connect("localhost:9092", cleanup_timeout_ms=2000) as k:
        numbers = await filled(k)
        async with numbers.read() as records:
            raised, waited = await failure(sim, records.handle(stubborn, timeout=1))
        assert (raised, waited) == (kraft.HandlerTimeoutError, pytest.approx(1 + 2, abs=0.3))


@pytest.mark.parametrize("way", ["loop", "handle"])
@healthy
async def test_the_last_commit_delays_an_exception_by_the_cleanup_time(sim: Any, way: str) -> None:
    def work(record: kraft.Record) -> None:
        if record.value == 1:
            kill(sim, k)
            failed_at.append(sim.now)
            raise LookupError

    async def serve() -> None:
        async with numbers.read(group="g", cleanup_timeout_ms=2000) as records:
            if way == "handle":
                await records.handle(work)
            async for record in records:
                work(record)

    failed_at: list[float] = []
    async with kraft.connect("localhost:9092") as k:
        numbers = await filled(k)
        with pytest.raises((LookupError, kraft.HandlerError)):
            await serve()
        assert 2 <= sim.now - failed_at[0] <= 2 + 1.5  # leaving the group takes the rest


@healthy
async def test_leaving_a_silent_coordinator_follows_the_request_timeout(sim: Any) -> None:
    async with kraft.connect("localhost:9092", request_timeout_ms=400) as k:
        async with (await filled(k)).read(group="g", enable_auto_commit=False) as records:
            await records.assigned()
            broker(sim, k).crash(power_lost=True)
            start = sim.now
        assert sim.now - start == pytest.approx(0.4, abs=0.1)


@healthy
async def test_a_long_job_outlasts_a_rebalance(sim: Any) -> None:
    async def job(record: kraft.Record) -> None:
        started.append((record.partition, record.offset))
        await sim.elapse(25)

    started: list[tuple[int, int]] = []
    async with kraft.connect("localhost:9092", drain_timeout_ms=60_000) as k:
        numbers = await filled(k, partitions=2)
        async with numbers.read(group="g").handle_in_background(job, concurrency=6):
            await sim.until(lambda: len(started) == 6)
            async with numbers.read(group="g") as joining, joining.handle_in_background(job):
                await joining.assigned()
                await sim.elapse(1)
    assert len(started) == 6


@healthy
async def test_a_lazy_service_starts_before_its_broker(sim: Any) -> None:
    async with kraft.connect("localhost:9092") as k:
        await filled(k)
        machine = broker(sim, k)
    machine.crash(power_lost=False)
    seen: list[kraft.Record] = []
    k = kraft.connect("localhost:9092", lazy=True, max_block_ms=1000)
    start = sim.now
    async with k, k.topic("numbers").read(group="g").handle_in_background(seen.append) as handler:
        assert sim.now - start < 0.01
        await sim.elapse(5)
        assert handler.is_running
        machine.start()
        await sim.until(lambda: len(seen) == 3)

"""Timeouts, rebalances and delays on a healthy cluster, where virtual time makes each moment exact."""

import asyncio
import logging
import time
from contextlib import suppress
from datetime import UTC, datetime

import pytest

import kraft
from kraft.sdk.flows import relay, timetable_file
from kraft.testing import Simulation, simulated

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1)
both_protocols = pytest.mark.parametrize(
    "protocol", ["consumer", pytest.param("classic", marks=pytest.mark.long)]
)


async def filled(k: kraft.Client, name: str, count: int = 0, partitions: int = 1) -> kraft.Topic:
    topic = k.topic(name, value=int)
    await topic.create(partitions=partitions)
    await topic.send_many(range(count), key=lambda number: number % 8)
    return topic


@healthy
async def test_a_hanging_handler_is_cancelled_retried_and_set_aside(sim: Simulation) -> None:
    starts = []

    async def hang(_) -> None:
        starts.append(sim.now)
        await asyncio.Event().wait()

    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders", 1)
        async with orders.read(group="g", retries=2, backoff=0.5, dead_letter="failed") as records:
            await records.handle(hang, timeout=1, until_end=True)
        assert [each - starts[0] for each in starts] == pytest.approx([0, 1.5, 3.5], abs=0.02)
        async with k.topic("failed").read() as dead_letters:
            assert (await anext(dead_letters)).header("kraft.failure.error") == b"HandlerTimeoutError"
        async with orders.read() as records:
            with pytest.raises(kraft.HandlerTimeoutError, match="raise timeout="):
                await records.handle(hang, timeout=1)


@healthy
async def test_a_handler_that_ignores_its_timeout_is_not_run_twice_at_once() -> None:
    calls = []

    async def stubborn(record) -> None:
        calls.append(record.value)
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.Event().wait()

    async with (
        kraft.connect("localhost:9092") as k,
        (await filled(k, "orders", 1)).read(retries=5) as records,
    ):
        with pytest.raises(kraft.HandlerTimeoutError, match="cannot be cancelled"):
            await records.handle(stubborn, concurrency=2, timeout=1)
    assert calls == [0]


@healthy
async def test_slow_handlers_stop_the_fetching_and_keep_the_membership(sim: Simulation) -> None:
    gate = asyncio.Event()
    seen = []

    async def handler(record) -> None:
        seen.append(record.value)
        await gate.wait()

    async with kraft.connect("localhost:9092", buffer_memory=10_000, max_poll_records=10) as k:
        orders = await filled(k, "orders", 100)
        async with orders.read(group="g", max_poll_interval_ms=1000) as records:
            handling = asyncio.create_task(records.handle(handler, concurrency=3, until_end=True))
            await sim.elapse(4)
            assert seen == [0, 1, 2]
            assert records.positions["orders", 0] <= 20
            gate.set()
            await handling
    assert sorted(seen) == list(range(100))


@both_protocols
@pytest.mark.parametrize("way", ["handle", "process"])
@healthy
async def test_an_orderly_rebalance_repeats_nothing(sim: Simulation, protocol: str, way: str) -> None:
    async def member(orders: kraft.Topic, start: float) -> list[int]:
        async def work(record) -> None:
            seen.append(record.value)
            await sim.elapse((0.04 if way == "process" else 0.2) * (record.value % 3))

        seen = []
        await sim.elapse(start)
        if way == "process":
            async for tx in orders.process(group="g", until_end=True):
                await work(tx.record)
        else:
            async with orders.read(group="g") as records:
                await records.handle(work, concurrency=4, until_end=True)
        return seen

    async with kraft.connect("localhost:9092", group_protocol=protocol, heartbeat_interval_ms=200) as k:
        orders = await filled(k, "orders", 100, partitions=2)
        early, late = await asyncio.gather(member(orders, 0), member(orders, 0.7))
    assert late
    assert sorted(early + late) == list(range(100))


@both_protocols
@healthy
async def test_the_output_of_an_expelled_member_is_dropped(sim: Simulation, protocol: str) -> None:
    async with kraft.connect("localhost:9092", group_protocol=protocol, max_poll_interval_ms=1000) as k:
        orders = await filled(k, "orders", 1)
        invoices = await filled(k, "invoices")
        async with orders.process(group="g") as slow:
            stale = await anext(slow)
            await stale.send(invoices, -1)
            async for tx in orders.process(group="g", until_end=True):
                await tx.send(invoices, tx.record.value)
            with pytest.raises(kraft.CommitFailedError):
                await stale.commit()
            await orders.send(1)
            async for tx in slow:
                await tx.send(invoices, tx.record.value)
                break
        await sim.elapse(0.5)
        assert await sim.values(invoices) == [0, 1]


@healthy
async def test_a_slow_body_outlasts_the_transaction_timeout_only_in_process(sim: Simulation) -> None:
    async def slowly(tx: kraft.Transaction, number: int) -> None:
        await tx.send(invoices, number)
        await sim.elapse(12)

    async with kraft.connect("localhost:9092", transaction_timeout_ms=1000) as k:
        orders = await filled(k, "orders", 1)
        invoices = await filled(k, "invoices")
        async for tx in orders.process(group="g", until_end=True):
            await slowly(tx, 0)
        with pytest.raises(kraft.TransactionAbortedError):
            async with k.transaction() as tx:
                await slowly(tx, 1)
        async with k.transaction() as tx:
            await tx.send(invoices, 2)
        await sim.elapse(0.5)
        assert await sim.values(invoices) == [0, 2]


@healthy
async def test_a_transaction_is_atomic_whenever_it_is_cancelled(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", transactional_id="only") as k:
        topics = [await filled(k, "orders"), await filled(k, "invoices")]
        number = 0
        for number, patience in enumerate([None, *(0.0001 * 1.2**step for step in range(40)), None]):
            with suppress(TimeoutError):
                async with asyncio.timeout(patience), k.transaction() as tx:
                    for topic in topics:
                        await tx.send(topic, number)
        await sim.elapse(0.5)
        orders, invoices = [await sim.values(topic) for topic in topics]
    assert orders == invoices == sorted({0, *orders, number})
    assert len(orders) < number


@pytest.mark.parametrize("relay", ["reader", pytest.param("explicit", marks=pytest.mark.long)])
@healthy
async def test_a_delayed_record_outlives_its_sender_and_is_punctual(sim: Simulation, relay: str) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders")
        due = {}
        async with orders.read(deliver_delayed=relay == "reader") as records:
            async with kraft.connect("localhost:9092") as sender:
                for delay in (12, 11):
                    due[delay] = sim.now + delay
                    await sender.topic("orders", value=int).send(delay, after=delay)
            delivering = asyncio.create_task(orders.deliver_delayed()) if relay == "explicit" else None
            for delay in (11, 12):
                assert (await anext(records)).value == delay
                assert 0 <= sim.now - due[delay] < 0.1
    if delivering is not None:
        with pytest.raises(kraft.ClientClosedError):
            await delivering


@pytest.mark.parametrize("file_bytes", [2**30, 2**15])
@healthy
async def test_a_large_backlog_is_read_twice_unless_the_file_is_full(
    sim: Simulation, file_bytes: int
) -> None:
    def counted(*arguments):
        reads.append(1)
        return unwrapped(*arguments)

    reads = []
    unwrapped = relay.unwrapped
    delays = [number * 7 % 40 for number in range(40)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(relay, "unwrapped", counted)
        patch.setattr(timetable_file, "MAX_BYTES", file_bytes)
        async with kraft.connect("localhost:9092", buffer_memory=10_000) as k:
            await k.topic("orders").create(partitions=1)
            for delay in delays:
                await k.topic("orders").send(bytes([delay]) * 2000, headers={"h": b"1"}, after=10 + 2 * delay)
            async with k.topic("orders").read() as records:
                for delay in sorted(delays):
                    record = await anext(records)
                    assert (record.value[0], dict(record.headers)) == (delay, {"h": b"1"})
    assert (len(reads) == 2 * len(delays)) == (file_bytes == 2**30)


async def like_a_thread(seconds: float) -> None:
    """Work without heeding cancellations, as a handler of `kraft.sync` does."""
    asyncio.get_running_loop().call_later(seconds, (ended := asyncio.Event()).set)
    while not ended.is_set():
        with suppress(asyncio.CancelledError):
            await ended.wait()


@healthy
async def test_a_rebalance_waits_for_a_slow_thread(sim: Simulation) -> None:
    async def member(start: float, seconds: float) -> None:
        await sim.elapse(start)
        async with orders.read(group="g") as records:
            await records.handle(lambda _: like_a_thread(seconds), concurrency=8, until_end=True)

    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders", 8, partitions=2)
        await asyncio.gather(member(0, 19), member(1, 0))


@healthy
async def test_a_hung_thread_ends_the_handling_five_seconds_after_its_timeout(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k, (await filled(k, "orders", 1)).read() as records:
        start = sim.now
        with pytest.raises(kraft.HandlerTimeoutError, match="cannot be cancelled"):
            await records.handle(lambda _: like_a_thread(8), timeout=1)
        assert sim.now - start == pytest.approx(6, abs=0.5)
        await sim.elapse(3)


@healthy
async def test_closing_the_client_makes_no_dead_letters(sim: Simulation) -> None:
    async def bill(record) -> None:
        async with k.transaction() as tx:
            await tx.send(invoices, record.value)
        if record.value == 10:
            under_way.set()

    async def serve() -> None:
        async with orders.read(group="g", dead_letter="failed") as records:
            await records.handle(bill, concurrency=4)

    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders", 100)
        invoices = await filled(k, "invoices")
        failed = await filled(k, "failed")
        under_way = asyncio.Event()
        serving = asyncio.create_task(serve())
        await under_way.wait()
    with pytest.raises(kraft.ClientClosedError):
        await serving
    await sim.elapse(0.5)
    async with kraft.connect("localhost:9092") as k:
        assert await sim.values(k.topic(failed.name)) == []


@healthy
async def test_a_record_that_fits_only_compressed_is_delivered_set_aside_and_replayed() -> None:
    async with kraft.connect("localhost:9092", compression_type="gzip") as k:
        await k.topic("orders").create(partitions=1, config={"max.message.bytes": 5000})
        await k.topic("orders").send(bytes(100_000), after=0.1)
    async with kraft.connect("localhost:9092") as k, asyncio.timeout(20):
        async with k.topic("orders").read() as records:
            assert (await anext(records)).value == bytes(100_000)
        async with k.topic("orders").read(group="g", dead_letter="failed") as records:
            await records.handle(lambda _: 1 / 0, until_end=True)
        assert await k.topic("failed").replay() == 1


@healthy
async def test_a_backlog_does_not_delay_another_topic(sim: Simulation) -> None:
    async def handler(record) -> None:
        seen.append(record.topic)
        if len(seen) == 10:
            await quiet.send(0)
        if record.topic == "quiet":
            await records.close()
        await sim.elapse(0.1)

    async with kraft.connect("localhost:9092") as k:
        busy = await filled(k, "busy", 300, partitions=2)
        quiet = await filled(k, "quiet")
        seen = []
        async with k.read([busy, quiet]) as records:
            await records.handle(handler)
    assert seen.index("quiet") < 20


@pytest.mark.parametrize("way", ["handle", "process", "read"])
@healthy
async def test_a_job_gets_the_records_that_are_due_at_its_start(sim: Simulation, way: str) -> None:
    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders")
        seen = []
        await orders.send_many([1, 2], after=11)
        await orders.send_soon(3, after=3600)
    await sim.elapse(11.1)
    async with kraft.connect("localhost:9092") as k:
        orders = k.topic("orders", value=int)
        if way == "process":
            seen = [tx.record.value async for tx in orders.process(group="g", until_end=True)]
        elif way == "read":
            seen = [record.value async for record in orders.read(until_end=True)]
        else:
            async with orders.read(group="g") as records:
                await records.handle(lambda record: seen.append(record.value), until_end=True)
    assert seen == [1, 2]


@healthy
async def test_a_cancellation_tells_the_truth_at_any_moment(sim: Simulation) -> None:
    async def send_and_cancel(number: int) -> bool:
        waiting = await orders.send(number, after=datetime.fromtimestamp(time.time() + 2, UTC))
        await sim.elapse(1.9 + number * 0.004)
        return await orders.cancel_delayed(waiting)

    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders")
        await orders.send(-1, after=0.01)
        cancelled = await asyncio.gather(*map(send_and_cancel, range(30)))
        await sim.elapse(1)
        delivered = await sim.values(orders)
    assert set(cancelled) == {True, False}
    assert 29 in delivered
    assert [number for number in delivered[1:] if cancelled[number]] == []


@healthy
async def test_a_late_cancellation_leaves_the_record_to_its_relay(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        waiting = await (await filled(k, "orders")).send(1, after=11)
    await sim.elapse(11.1)
    async with kraft.connect("localhost:9092") as k:
        orders = k.topic("orders", value=int)
        assert not await orders.cancel_delayed(waiting)
        assert [record.value async for record in orders.read(until_end=True)] == [1]


@healthy
async def test_a_job_does_not_wait_for_ever_for_a_refused_record(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", request_timeout_ms=2000) as k:
        await k.topic("orders").create(partitions=1, config={"cleanup.policy": "compact"})
        await k.topic("orders").send(b"without a key", after=0.01)
        await sim.elapse(0.1)
        start = sim.now
        with pytest.raises(kraft.UnreachableError, match="delayed records of orders are due"):
            await anext(aiter(k.topic("orders").process(group="g", until_end=True)))
        assert 2 < sim.now - start < 5


@healthy
@pytest.mark.parametrize(
    ("way", "timeout", "is_named", "level"),
    [
        ("read", 300, True, "WARNING"),
        ("read", 1000, False, None),
        ("queue", 300, True, "WARNING"),
        ("queue", None, True, "INFO"),
    ],
)
async def test_a_slow_handler_is_named(sim: Simulation, way, timeout, is_named, level, caplog) -> None:
    async def bill(record) -> None:
        if record.offset == 0:
            await sim.elapse(60)

    caplog.set_level("INFO", "kraft.sdk.slow_calls")
    logging.getLogger("kraft.sdk.slow_calls").addHandler(caplog.handler)
    async with kraft.connect("localhost:9092") as k:
        orders = await filled(k, "orders", 50)
        source = orders.read(group="g") if way == "read" else orders.queue("g")
        async with source.handle_in_background(bill, concurrency=8, timeout=timeout):
            await sim.elapse(45)
            during = await k.health()
            await sim.elapse(30)
            after = await k.health()
    assert ["orders-0 at offset 0" in each for each in during.warnings] == [True] * is_named
    assert {each.levelname for each in caplog.records if "has not finished" in each.message} == {level} - {
        None
    }
    assert (during.ready, after.warnings) == (True, ())
    assert way == "queue" or (during.readers[0].lag, after.readers[0].lag) == (50, 0)

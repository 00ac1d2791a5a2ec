"""Readers under timeouts and faults, in simulated clusters."""

import asyncio
import logging
import re
from typing import Any

import pytest

import kraft
from kraft.testing import Simulation, simulated
from tests.sdk.reading.steps import Numbers, stored, take

pytestmark = pytest.mark.cluster

calm = simulated(histories=1, brokers=1, faults=(), timeout=600)
PROTOCOLS = ("consumer", "classic")
MODES: list[Any] = [{}, *({"group": each, "group_protocol": each} for each in PROTOCOLS)]


async def filled(k: kraft.Client, name: str, partitions: int = 1) -> Numbers:
    topic = k.topic(name, value=int, key=str)
    await topic.create(partitions=partitions)
    await topic.send_many(range(10), partition=0)
    return topic


@calm
async def test_hanging_handler_loses_its_partitions(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", max_poll_interval_ms=8000) as k:
        for mode in MODES[1:]:
            topic = await filled(k, mode["group"])
            lost = []
            async with topic.read(on_lost=lost.extend, **mode) as slow:
                assert await take(slow, 3) == [0, 1, 2]
                await sim.elapse(12)
                async with topic.read(**mode) as other:
                    assert await take(other, 4) == [2, 3, 4, 5]
                with pytest.raises(kraft.CommitFailedError, match="max_poll_interval_ms"):
                    await slow.commit()
                assert await take(slow, 1) == [6]
                assert lost == [(topic.name, 0)]


@calm
async def test_poll_interval_applies_to_each_record(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", max_poll_interval_ms=3000) as k:
        topic = await filled(k, "slow")
        async with topic.read(group="slow", on_lost=lambda _: pytest.fail("expelled")) as records:
            for value in range(10):
                assert await take(records, 1) == [value]
                await sim.elapse(1)
        assert await stored(topic) == 10


@calm
async def test_deleted_topic_is_reported(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k, kraft.connect("localhost:9092") as admin:
        for number, mode in enumerate(MODES):
            topic = await filled(k, f"gone-{number}")
            async with topic.read(**mode) as records:
                await take(records, 10)
                await admin.topic(topic.name).delete()
                deleted_at = sim.now
                with pytest.raises(kraft.UnknownTopicError, match="was deleted"):
                    await take(records, 1)
            assert sim.now - deleted_at < 10
            with pytest.raises(kraft.UnknownTopicError):
                await topic.read(**mode).__aenter__()


@pytest.mark.long
@calm
async def test_missing_topic_is_awaited_with_backoff(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k, kraft.connect("localhost:9092") as admin:
        for number, mode in enumerate(MODES):
            async with k.read(f"late-{number}", value=int, wait_for_topics=True, **mode) as records:
                for _ in range(2):
                    await records.poll(5)
                    refreshes = set()
                    for _ in range(100):
                        await records.poll(0.03)
                        refreshes.add(k.runtime.cluster.refreshed_at)
                    assert len(refreshes) <= 8
                    topic = await filled(admin, f"late-{number}")
                    assert await take(records, 10) == list(range(10))
                    await topic.delete()


@pytest.mark.long
@calm
async def test_pattern_drops_a_deleted_topic(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        for number, mode in enumerate(MODES):
            kept = await filled(k, f"{number}-kept")
            gone = await filled(k, f"{number}-gone")
            async with k.read(re.compile(f"{number}-.*"), value=int, **mode) as records:
                await take(records, 20)
                await gone.delete()
                assert await records.poll(10) == []
                assert records.assignment == ((kept.name, 0),)


@calm
async def test_idle_partition_does_not_delay_a_backlog(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092") as k:
        topic = await filled(k, "skewed", partitions=2)
        for _ in range(9):
            await topic.send_many(range(10), partition=0)
        async with topic.read(
            max_partition_fetch_bytes=1, max_poll_records=1, fetch_max_wait_ms=5000
        ) as records:
            started = sim.now
            for _ in range(100):
                await take(records, 1)
                await sim.elapse(0.01)
            assert sim.now - started < 4


@pytest.mark.long
@pytest.mark.parametrize("protocol", PROTOCOLS)
@simulated(histories=3)
async def test_no_record_is_skipped_under_faults(protocol: Any, sim: Simulation) -> None:
    handled = set()

    async def service() -> None:
        async with (
            kraft.connect("localhost:9092", auto_commit_interval_ms=100, heartbeat_interval_ms=500) as k,
            k.read("numbers", value=int, group="g", group_protocol=protocol) as records,
        ):
            async for record in records:
                await sim.elapse(0.2)
                handled.add(record.value)

    async with kraft.connect("localhost:9092") as k:
        topic = k.topic("numbers", value=int)
        await topic.create(partitions=4)
        await topic.send_many(range(100), key=lambda value: value)
    sim.service(service, instances=3)
    await sim.until(lambda: len(handled) == 100)


@calm
async def test_close_does_not_wait_long_and_the_slow_record_is_committed(sim: Simulation) -> None:
    async def loop() -> None:
        async for _ in records:
            taken.set()
            await sim.elapse(12)

    async with kraft.connect("localhost:9092") as k:
        topic = await filled(k, "slow")
        taken = asyncio.Event()
        async with topic.read(group="slow") as records:
            looping = asyncio.create_task(loop())
            await taken.wait()
            await records.close()
            assert not looping.done()
            await looping
        assert await stored(topic) == 1


@calm
async def test_a_forgotten_record_is_reported(sim: Simulation, caplog: pytest.LogCaptureFixture) -> None:
    async def loop() -> None:
        async for _ in records:
            await sim.elapse(0.5)

    async with kraft.connect("localhost:9092", max_poll_interval_ms=2000, auto_commit_interval_ms=500) as k:
        topic = await filled(k, "forgotten")
        logging.getLogger("kraft").addHandler(caplog.handler)
        async with topic.read(group="forgotten") as records:
            await anext(records)
            looping = asyncio.create_task(loop())
            await sim.until(lambda: "at offset 0> holds back the commits" in caplog.text)
            assert await stored(topic) == 0
        await looping

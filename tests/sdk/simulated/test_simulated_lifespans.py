"""Services that open a reader in one task and loop in another, as a web server's lifespan does."""

import asyncio
import contextlib
import signal
from collections.abc import Awaitable, Callable

import pytest

import kraft
from kraft.testing import Simulation, simulated
from tests.sdk.simulated.programs import HISTORIES, connect

COUNT = 25
BODY = 0.2
"""Seconds for each record, so that the records last as long as the faults."""

stopped = simulated(histories=HISTORIES, faults={"service-stop"}, brokers=1)
pytestmark = pytest.mark.cluster


async def until_sigterm(loop: Awaitable[None], stop: Callable[[], Awaitable[None]] | None = None) -> None:
    """Run a loop in its own task. After SIGTERM, stop or cancel the loop, and return without an exception."""
    terminated = asyncio.get_running_loop().create_future()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.cancel)
    task = asyncio.ensure_future(loop)
    await asyncio.wait([task, terminated], return_when=asyncio.FIRST_COMPLETED)
    if stop is None:
        task.cancel()
    else:
        await stop()
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def serve(sim: Simulation, service: Callable[[], Awaitable[None]]) -> list[int]:
    """Let a service work through the numbers, and return its ledger."""
    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        ledger = k.topic("ledger", value=int)
        await numbers.create(partitions=2)
        await ledger.create(partitions=1)
        await numbers.send_many(range(1, COUNT + 1), key=lambda number: number)
        sim.service(service)
        await sim.settle(quiet=1)
        return await sim.values(ledger)


async def finished_numbers(sim: Simulation, *, closes: bool) -> list[int]:
    finished = []

    async def loop(records: kraft.Reader) -> None:
        async for record in records:
            await sim.elapse(BODY)
            finished.append(record.value)

    async def service() -> None:
        async with (
            connect(auto_commit_interval_ms=500) as k,
            k.topic("numbers", value=int).read(group="g") as records,
        ):
            await until_sigterm(loop(records), records.close if closes else None)

    await serve(sim, service)
    return sorted(finished)


@stopped
async def test_a_cancelled_loop_loses_no_record(sim: Simulation) -> None:
    assert await finished_numbers(sim, closes=False) == list(range(1, COUNT + 1))


@stopped
async def test_a_closed_reader_repeats_no_record(sim: Simulation) -> None:
    assert await finished_numbers(sim, closes=True) == list(range(1, COUNT + 1))


async def check_transfers(sim: Simulation) -> None:
    async def loop(processor: kraft.Processor, ledger: kraft.Topic) -> None:
        async for tx in processor:
            await tx.send(ledger, -tx.record.value)
            await sim.elapse(BODY)
            await tx.send(ledger, tx.record.value)

    async def service() -> None:
        async with connect() as k, k.topic("numbers", value=int).process(group="g") as processor:
            await until_sigterm(loop(processor, k.topic("ledger", value=int)))

    assert sorted(await serve(sim, service)) == [each for each in range(-COUNT, COUNT + 1) if each]


@stopped
async def test_a_cancelled_loop_commits_no_half_transfer(sim: Simulation) -> None:
    await check_transfers(sim)


@pytest.mark.long
@simulated(histories=HISTORIES)
async def test_transfers_are_whole_under_all_faults(sim: Simulation) -> None:
    await check_transfers(sim)

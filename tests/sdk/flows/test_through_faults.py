"""Nothing is lost, duplicated or early while brokers and applications crash, pause and disconnect."""

import random
from collections import Counter
from collections.abc import Awaitable, Callable

import pytest

import kraft
from kraft.testing import ALL_FAULTS, Simulation, simulated

pytestmark = pytest.mark.cluster

NUMBERS = range(24)


async def send_numbers(sim: Simulation, topic: kraft.Topic) -> None:
    for number in NUMBERS:
        await topic.send(number, key=number % 4)
        await sim.elapse(random.choice([0, 0.1, 0.6]))


def serve(sim: Simulation, work: Callable[[kraft.Client], Awaitable[object]]) -> None:
    """Run two instances. The seed selects the group protocol, and the sizes of queues and fetches."""

    async def main() -> None:
        async with kraft.connect(
            "localhost:9092",
            group_protocol=("consumer", "classic")[sim.seed % 2],
            buffer_memory=(3000, 1_000_000)[sim.seed // 2 % 2],
            max_partition_fetch_bytes=(1, 1_000_000)[sim.seed // 4 % 2],
            session_timeout_ms=2000,
            transaction_timeout_ms=2000,
        ) as k:
            await work(k)

    sim.service(main, instances=2)


def by_key(numbers) -> list[int]:
    return sorted(numbers, key=lambda number: number % 4)


async def processing(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    async def bill(k: kraft.Client) -> None:
        while True:
            async for tx in k.topic("orders", value=int).process(group="billing"):
                await tx.send(k.topic("output", value=int), tx.record.value, key=tx.record.key)
                await sim.elapse(random.choice([0, 0.1]))
                if random.random() < 0.05:
                    break

    serve(sim, bill)
    await send_numbers(sim, orders)
    await sim.settle()
    assert by_key(await sim.values(output)) == by_key(NUMBERS)


async def transactions(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    numbers = iter(NUMBERS)
    committed = set()
    aborted = set()

    async def write(k: kraft.Client) -> None:
        for number in numbers:
            try:
                async with k.transaction() as tx:
                    await tx.send(k.topic("orders", value=int), number)
                    await sim.elapse(0.3)
                    await tx.send(k.topic("output", value=int), number)
                    _ = 1 / (number % 5)
                committed.add(number)
            except kraft.TransactionAbortedError, ZeroDivisionError:
                aborted.add(number)

    serve(sim, write)
    await sim.settle()
    stored = sorted(await sim.values(orders))
    assert stored == sorted(await sim.values(output)) == sorted((set(stored) | committed) - aborted)


async def dead_letters(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    attempts = Counter()
    handled = {}

    async def handler(record: kraft.Record) -> None:
        attempts[record.value] += 1
        fails = record.value % 3 == 0 or (record.value % 3 == 1 and attempts[record.value] == 1)
        await sim.elapse(random.choice([0, 0.1]))
        assert not fails
        handled[record.value] = True

    async def handle(k: kraft.Client) -> None:
        topic = k.topic("orders", value=int)
        async with topic.read(group="billing", retries=1, backoff=0.2, dead_letter="output") as records:
            await records.handle(handler, concurrency=3)

    serve(sim, handle)
    await send_numbers(sim, orders)
    await sim.settle()
    assert by_key(handled) == by_key(number for number in NUMBERS if number % 3)
    assert by_key(await sim.values(output)) == by_key(NUMBERS[::3])


async def process_handlers(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    """Each number arrives once: as the output of its successful attempt, or as its dead letter."""

    async def process(k: kraft.Client) -> None:
        async def bill(tx: kraft.RecordTransaction) -> None:
            await tx.send(k.topic("output", value=int), tx.record.value, key=tx.record.key)
            await sim.elapse(random.choice([0, 0.1]))
            assert random.random() < 0.5

        topic = k.topic("orders", value=int)
        await topic.process(group="billing", retries=1, backoff=0.2, dead_letter="output").handle(
            bill, concurrency=3
        )

    serve(sim, process)
    await send_numbers(sim, orders)
    await sim.settle()
    assert by_key(await sim.values(output)) == by_key(NUMBERS)


async def replays(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    is_sending = True

    async def replay(k: kraft.Client) -> None:
        while is_sending:
            await k.topic("orders").replay(to="output")
            await sim.elapse(0.5)

    serve(sim, replay)
    await send_numbers(sim, orders)
    is_sending = False
    await sim.settle()
    await orders.replay(to="output")
    await sim.settle(quiet=0)
    assert by_key(await sim.values(output)) == by_key(NUMBERS)


async def delays(sim: Simulation, orders: kraft.Topic, output: kraft.Topic) -> None:
    due = {}
    seen = set()

    async def read(k: kraft.Client) -> None:
        async with k.topic("orders", value=int).read() as records:
            async for record in records:
                assert sim.now >= due[record.value], "early"
                seen.add(record.value)

    async with kraft.connect("localhost:9092") as k:
        for number in NUMBERS:
            due[number] = sim.now + (delay := 0.5 + number / 8 + number % 4 / 2)
            await k.topic("orders", value=int).send(number, key=number % 4, after=delay)
    serve(sim, read)
    await sim.until(lambda: len(seen) == len(NUMBERS))
    await sim.settle()
    assert by_key(await sim.values(orders)) == by_key(NUMBERS)


@pytest.mark.parametrize("count", [4, pytest.param(12, marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "scenario", [processing, transactions, dead_letters, process_handlers, replays, delays]
)
def test_nothing_is_lost_doubled_or_early(scenario, count: int) -> None:
    # A relay whose own clock jumps ahead cannot know that a record is early.
    faults = ALL_FAULTS - {"service-clock"} if scenario is delays else ALL_FAULTS

    @simulated(histories=count, faults=faults)
    async def history(sim: Simulation) -> None:
        async with kraft.connect("localhost:9092") as k:
            topics = k.topic("orders", value=int), k.topic("output", value=int)
            for topic in topics:
                await topic.create(partitions=2)
            await scenario(sim, *topics)

    history()

"""Sending under faults: an acknowledged record is stored once and in order."""

import asyncio
import contextlib
import itertools
import random

import pytest

import kraft
from kraft.client.connections import Connection
from kraft.testing import ALL_FAULTS, Simulation, simulated
from tests.sdk.simulated.programs import HISTORIES, connect, create, grow, impatiently, send_slowly

pytestmark = pytest.mark.cluster


@simulated(histories=HISTORIES, faults=ALL_FAULTS - {"service-crash"})
async def test_cancelled_tasks_lose_and_double_nothing(sim: Simulation) -> None:
    counter = itertools.count()
    promised = set()

    async def sender() -> None:
        accepted = set()
        try:
            async with connect(batch_size=200) as k:
                numbers = k.topic("numbers", value=int)
                while sim.now < 6:
                    async with impatiently():
                        for number in itertools.islice(counter, random.randrange(3)):
                            await numbers.send_soon(number)
                            accepted.add(number)
                        many = list(itertools.islice(counter, random.choice((1, 1, 30))))
                        await (numbers.send_many(many) if many[1:] else numbers.send(many[0]))
                        promised.update(many)
                    await sim.elapse(random.expovariate(5))
        finally:
            promised.update(accepted)

    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=1)
        sim.service(sender)
        await sim.settle(quiet=1)
        stored = await sim.values(numbers)
    assert stored == sorted(set(stored))
    assert promised - set(stored) == set()


@simulated(histories=HISTORIES)
async def test_a_sender_follows_a_topic_that_grows_goes_and_comes_again(sim: Simulation) -> None:
    partitions = []

    async def sender() -> None:
        async with connect() as k:
            numbers = k.topic("numbers", value=int)
            while True:
                with contextlib.suppress(kraft.UnknownTopicError, kraft.OutcomeUnknownError):
                    sent = await numbers.send(0, key=random.randbytes(4))
                    partitions.append(sent.partition)
                await sim.elapse(0.2)

    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=1)
        sim.service(sender)
        await send_slowly(sim, numbers, range(1, 5))
        await grow(sim, numbers, 3)
        await sim.until(lambda: 2 in partitions)
        with contextlib.suppress(kraft.UnknownTopicError):  # the response to a first attempt may be lost
            await numbers.delete()
        await sim.elapse(random.choice((0, 2)))
        await create(sim, numbers, 2)
        await sim.elapse(7)  # until then, a broker with late metadata may store records in the old topic
        partitions.clear()
        await send_slowly(sim, numbers, range(5, 10))
        await sim.until(lambda: len(partitions) > 3)
        assert sorted(filter(None, await sim.values(numbers))) == list(range(5, 10))


@simulated(histories=HISTORIES)
async def test_split_batches_tell_each_sender_the_truth(sim: Simulation) -> None:
    results = {}
    async with connect() as k:
        topic = k.topic("numbers")
        await topic.create(partitions=1, config={"max.message.bytes": 300})
    while sim.now < 6:
        numbers = range(len(results), len(results) + 30)
        values = [(b"%06d" % each).ljust(400 if random.random() < 0.05 else 60) for each in numbers]
        with contextlib.suppress(kraft.UnreachableError):
            async with connect(batch_size=1000) as k:
                sends = map(k.topic("numbers").send, values)
                results.update(zip(values, await asyncio.gather(*sends, return_exceptions=True), strict=True))
        await sim.elapse(0.4)
    await sim.settle(quiet=1)
    async with connect() as k:
        stored = await sim.values(k.topic("numbers"))
    assert stored == sorted(set(stored))
    for value, result in results.items():
        if isinstance(result, kraft.RecordMetadata):
            assert stored[result.offset] == value
        elif not isinstance(result, kraft.OutcomeUnknownError):
            assert value not in stored
            assert len(value) == 400 or not isinstance(result, kraft.RecordTooLargeError)


@simulated(histories=1, brokers=1, faults=())
async def test_an_idle_connection_is_replaced(sim: Simulation) -> None:
    for limit in (2000, 0, -1):
        async with connect(connections_max_idle_ms=limit) as k:
            topic = k.topic("numbers")
            cluster = k.runtime.cluster
            await topic.create(exist_ok=True)
            first = await cluster.connection(*cluster.brokers)
            for pause in (1.5, 1.5, 2.5):
                assert first.is_open
                await sim.elapse(pause)
                await topic.send(b"")
            assert first.is_open == (limit <= 0)


async def narrow_uplink(k: kraft.Client, pause: float) -> Connection:
    """Let the connection to the only broker carry one request every `pause` seconds."""
    connection = await k.runtime.cluster.connection(*k.runtime.cluster.brokers)
    loop = asyncio.get_running_loop()
    write = connection._transport.write
    free_at = 0.0

    def write_later(data: bytes) -> None:
        nonlocal free_at
        free_at = max(free_at, loop.time()) + pause
        loop.call_at(free_at, write, data)

    connection._transport.write = write_later
    return connection


@simulated(histories=1, brokers=1, faults=())
async def test_many_busy_partitions_leave_room_for_other_requests(sim: Simulation) -> None:
    async with connect() as k:  # any other bootstrap address would be a second connection
        (broker,) = k.runtime.cluster.brokers.values()
    async with kraft.connect(f"{broker.host}:{broker.port}", batch_size=1) as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=300)
        await narrow_uplink(k, 0.0002)
        sends = asyncio.gather(*(numbers.send(each, partition=each % 300) for each in range(300 * 7)))
        async with asyncio.TaskGroup() as others:
            while not sends.done():
                others.create_task(k.topics())
                await sim.elapse(0.005)
        assert [each.offset for each in await sends] == [each // 300 for each in range(300 * 7)]


@simulated(histories=1, brokers=1, faults=())
async def test_a_slow_connection_stays_open_while_responses_arrive(sim: Simulation) -> None:
    async with kraft.connect("localhost:9092", request_timeout_ms=2000) as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=20)
        connection = await narrow_uplink(k, 0.4)
        await asyncio.gather(*(numbers.send(each, partition=each) for each in range(20)))
        assert connection.is_open

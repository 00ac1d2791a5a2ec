"""Reading under faults, with both group protocols: no record is skipped."""

import contextlib
import random
import re

import pytest

import kraft
from chaos.cluster.machines.loops import current_process
from kraft.client.consuming.fetch_requests import FEW_PARTITIONS
from kraft.testing import Simulation, simulated
from tests.sdk.simulated.programs import HISTORIES, connect, create, grow, impatiently, send_slowly

CLASSIC = {"group_protocol": "classic", "session_timeout_ms": 3000, "heartbeat_interval_ms": 900}
PROTOCOLS = {"classic": CLASSIC | {"group": "g"}, "consumer": {"group_protocol": "consumer", "group": "g"}}
in_groups = pytest.mark.parametrize("protocol", PROTOCOLS.values(), ids=PROTOCOLS)
also_alone = pytest.mark.parametrize("protocol", [*PROTOCOLS.values(), {}], ids=[*PROTOCOLS, "alone"])
pytestmark = pytest.mark.cluster


def start_members(sim: Simulation, protocol: dict, **options) -> list[int]:
    """Start two members whose waits are often cancelled. Returns the growing list of the values read."""
    seen = []

    async def member() -> None:
        async with (
            connect(auto_commit_interval_ms=700) as k,
            k.topic("numbers", value=int).read(**protocol, **options) as records,
        ):
            while True:
                async with impatiently():
                    seen.append((await anext(records)).value)

    sim.service(member, instances=2)
    return seen


@also_alone
@simulated(histories=HISTORIES)
async def test_a_topic_that_comes_late_and_grows_is_read_whole(sim: Simulation, protocol: dict) -> None:
    seen = start_members(sim, protocol, wait_for_topics=True)
    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await sim.elapse(random.random())
        await create(sim, numbers, 2)
        await send_slowly(sim, numbers, range(10))
        await grow(sim, numbers, 4)
        await send_slowly(sim, numbers, range(10, 30))
    await sim.until(lambda: set(seen) == set(range(30)))


@pytest.mark.long
@also_alone
@simulated(histories=HISTORIES)
async def test_fetch_sessions_skip_no_record(sim: Simulation, protocol: dict) -> None:
    """Each leader has enough partitions for a session."""
    seen = set()

    async def note(record: kraft.ConsumerRecord) -> None:
        seen.add(record.value)

    async def member() -> None:
        async with connect() as k, k.topic("numbers", value=int).read(**protocol) as records:
            await records.handle(note)

    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await create(sim, numbers, 3 * (FEW_PARTITIONS + 1))
        sim.service(member)
        await send_slowly(sim, numbers, range(80))
    await sim.until(lambda: seen == set(range(80)))


@pytest.mark.long
@in_groups
@simulated(histories=HISTORIES, faults={"service-stop"})
async def test_cancelled_members_hand_over_without_repeats(sim: Simulation, protocol: dict) -> None:
    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=3)
        seen = start_members(sim, protocol)
        await send_slowly(sim, numbers, range(30))
    await sim.settle(quiet=1)
    assert sorted(seen) == list(range(30))


@also_alone
@simulated(histories=HISTORIES)
async def test_a_topic_that_goes_and_comes_again_is_read_from_its_start(
    sim: Simulation, protocol: dict
) -> None:
    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create(partitions=2)
        seen = start_members(sim, protocol, wait_for_topics=True)
        await send_slowly(sim, numbers, range(8))
        with contextlib.suppress(kraft.UnknownTopicError):  # the response to a first attempt may be lost
            await numbers.delete()
        await sim.elapse(random.choice((0, 2)))
        await create(sim, numbers, random.choice((1, 2, 3)))
        await send_slowly(sim, numbers, range(100, 120))
        await sim.settle()
        assert set(await sim.values(numbers)) - set(seen) == set()


@pytest.mark.long
@in_groups
@simulated(histories=HISTORIES, faults={"slow-network", "silent-connection"}, duration=20)
async def test_large_batches_pass_slow_lines_and_silent_connections(sim: Simulation, protocol: dict) -> None:
    seen = set()

    async def member() -> None:
        async with connect() as k, k.read(re.compile("blob.*"), **protocol) as records:
            async for record in records:
                seen.add(record.value[0])

    async with connect() as k:
        blobs = k.topic("blobs")
        await blobs.create(partitions=2)
        sim.service(member)
        for number in range(4):
            await sim.elapse(1)
            await blobs.send(bytes([number]) * 150_000)
    await sim.until(lambda: len(seen) == 4)


@simulated(histories=1, faults=(), brokers=1, timeout=20, config={"group.initial.rebalance.delay.ms": 2000})
async def test_a_join_on_a_silent_connection_is_repeated(sim: Simulation) -> None:
    async with connect() as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create()
        await numbers.send(1)
        async with numbers.read(**PROTOCOLS["classic"]) as records:
            assert await records.poll(1) == []
            for end in current_process().connections():
                end.silent = True
            assert (await anext(records)).value == 1

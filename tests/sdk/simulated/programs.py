"""Parts that the simulated programs share. `SIMULATION_HISTORIES=1000` runs the programs longer."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator

import kraft
from chaos.cluster.machines.loops import current_process
from kafkawire.apis import ApiKey
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kraft.testing import Simulation

HISTORIES = 2


@contextlib.asynccontextmanager
async def connect(**settings) -> AsyncIterator[kraft.Client]:
    """A client with short timeouts, which must leave no task or connection behind."""
    short = {"request_timeout_ms": 5000, "metadata_max_age_ms": 2000}
    try:
        async with kraft.connect("localhost:9092", **short | settings) as k:
            yield k
    finally:
        if asyncio.current_task().cancelling() < 2:  # a second cancellation interrupts the closing
            assert asyncio.all_tasks() == {asyncio.current_task()}
            assert current_process().connections() == []


@contextlib.asynccontextmanager
async def impatiently() -> AsyncIterator[None]:
    """Cancel the block at a random moment, often within a round trip."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(random.random() * random.choice((0, 0.002, 0.02, 2.0))):
            yield


async def send_slowly(sim: Simulation, topic: kraft.Topic, numbers: range) -> None:
    for number in numbers:
        await topic.send(number, key=b"%d" % number)
        await sim.elapse(random.expovariate(7))


async def create(sim: Simulation, topic: kraft.Topic, partitions: int) -> None:
    """Create a topic during faults, which may fence all brokers for a moment."""
    while True:
        try:
            return await topic.create(partitions=partitions, exist_ok=True)
        except kraft.KafkaError as error:
            if error.code not in (
                kraft.ErrorCode.INVALID_REPLICATION_FACTOR,
                kraft.ErrorCode.REQUEST_TIMED_OUT,
            ):
                raise
        await sim.elapse(0.5)


async def grow(sim: Simulation, topic: kraft.Topic, count: int) -> None:
    """Add partitions without refreshing the client's metadata."""
    wanted = CreatePartitionsRequest.CreatePartitionsTopic(name=topic.name, count=count, assignments=None)
    request = CreatePartitionsRequest(topics=[wanted], timeout_ms=3000)
    while True:
        with contextlib.suppress(OSError, kraft.KafkaError):
            response = await topic.runtime.cluster.call_any(ApiKey.CREATE_PARTITIONS, request)
            if response.results[0].error_code in (0, kraft.ErrorCode.INVALID_PARTITIONS):
                return
        await sim.elapse(0.5)

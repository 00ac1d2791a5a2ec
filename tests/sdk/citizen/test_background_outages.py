"""A background handler outlasts an outage, at whichever of its requests the outage begins."""

import asyncio
import itertools
from collections.abc import Callable
from dataclasses import dataclass

import pytest

import kraft
from kafkawire.apis import ApiKey
from kraft.testing import Simulation, simulated

pytestmark = pytest.mark.cluster

healthy = simulated(histories=1, faults=(), duration=0, brokers=1, timeout=3000)


@dataclass
class Order:
    number: int


class Outage:
    """Closes all connections of a client at the first request that `begins_at` accepts, for `seconds`."""

    def __init__(self, client: kraft.Client, seconds: float) -> None:
        self.begins_at: Callable[[ApiKey], bool] = lambda _: False
        self.request: ApiKey | None = None
        self._seconds = seconds
        self._ends_at = 0.0
        self._transports: list[asyncio.Transport] = []
        client.runtime.cluster._dial = self._dial

    async def _dial(self, make, host: str, port: int) -> None:
        loop = asyncio.get_running_loop()
        if loop.time() < self._ends_at:
            raise ConnectionRefusedError
        transport, connection = await loop.create_connection(make, host, port)
        self._transports.append(transport)
        connection.connection_made(WatchedLine(transport, self._passes))

    def _passes(self, key: ApiKey) -> bool:
        if self.request is not None or not self.begins_at(key):
            return True
        self.request = key
        self._ends_at = asyncio.get_running_loop().time() + self._seconds
        for each in self._transports:
            each.abort()
        return False


class WatchedLine:
    """A transport that sends only the requests that `passes` accepts."""

    def __init__(self, transport: asyncio.Transport, passes: Callable[[ApiKey], bool]) -> None:
        self._transport = transport
        self._passes = passes

    def __getattr__(self, name: str) -> object:
        return getattr(self._transport, name)

    def write(self, frame: bytes) -> None:
        if self._passes(ApiKey(int.from_bytes(frame[4:6]))):
            self._transport.write(frame)


async def forward_later(tx, topic: kraft.Topic, note) -> None:
    await tx.send(topic, 0, after=3600)
    note(tx.record)


HANDLERS = {
    "reader": lambda topic, note: topic.read().handle_in_background(note),
    "dead letters": lambda topic, note: topic.read(
        group=topic.name, dead_letter=f"{topic.name}.failed"
    ).handle_in_background(lambda record: note(record) or record.reject()),
    "delays": lambda topic, note: topic.process(group=topic.name).handle_in_background(
        lambda tx: forward_later(tx, topic, note)
    ),
    "queue": lambda topic, note: topic.queue(topic.name).handle_in_background(note),
}


@pytest.mark.parametrize("lazy", [pytest.param(True, marks=pytest.mark.long), False])
@pytest.mark.parametrize(
    "kind",
    [pytest.param(each, marks=() if each == "dead letters" else pytest.mark.long) for each in HANDLERS],
)
@healthy
async def test_an_outage_at_any_request(sim: Simulation, kind: str, lazy: bool) -> None:
    async def survived(number: int) -> ApiKey | None:
        seen = []
        count = itertools.count()
        await healthy_client.topic(f"t{number}", value=int).send(number)
        k = kraft.connect("localhost:9092", lazy=lazy)
        outage = Outage(k, 1)
        async with k:
            await k.topics()
            outage.begins_at = lambda _: not seen and next(count) == number
            handler = HANDLERS[kind](k.topic(f"t{number}", value=int), seen.append)
            await sim.until(lambda: seen or handler.error)
            assert handler.error is None, f"after an outage at request {number}, {outage.request!r}"
            await handler.close()
        return outage.request

    async with kraft.connect("localhost:9092") as healthy_client:
        requests = []
        while (request := await survived(len(requests))) is not None:
            requests.append(request)
    assert ApiKey.METADATA in requests
    assert kind == "reader" or ApiKey.CREATE_TOPICS in requests


@pytest.mark.parametrize(
    "key", [ApiKey.DESCRIBE_CONFIGS, ApiKey.CREATE_TOPICS, ApiKey.PRIVATE_CALL], ids=repr
)
@healthy
async def test_an_outage_that_outlasts_the_timeouts_of_requests(sim: Simulation, key: ApiKey) -> None:
    async with kraft.connect("localhost:9092") as k:
        await k.topic("orders", value=kraft.SchemaRegistry().avro(Order)).send(Order(1))
    k = kraft.connect("localhost:9092", request_timeout_ms=1000, default_api_timeout_ms=1000)
    outage = Outage(k, 8)
    seen = []
    outage.begins_at = lambda each: each is key
    async with k:
        orders = k.topic("orders", value=kraft.SchemaRegistry().avro(Order))
        handler = orders.read(group="g", dead_letter="failed").handle_in_background(seen.append)
        await sim.until(lambda: outage.request)
        await sim.elapse(6)
        assert any("waits for" in each for each in (await k.health()).warnings), handler
        await sim.until(lambda: seen or handler.error)
        assert [each.value for each in seen] == [Order(1)]
        assert not any("waits for" in each for each in (await k.health()).warnings)


@healthy
async def test_a_handler_that_waits_for_its_dead_letter_topic_can_be_closed(sim: Simulation) -> None:
    k = kraft.connect("localhost:9092")
    outage = Outage(k, 1000)
    outage.begins_at = lambda each: each is ApiKey.DESCRIBE_CONFIGS
    async with k:
        await k.topic("orders").create()
        handler = k.topic("orders").read(group="g", dead_letter="failed").handle_in_background(print)
        await sim.until(lambda: outage.request)
        await sim.elapse(2)
        with pytest.raises(kraft.OutcomeUnknownError, match="last commit"):
            await handler.close()
    assert sim.now < 30

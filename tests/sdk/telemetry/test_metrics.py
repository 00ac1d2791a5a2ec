"""The metrics count what happened, and tell the truth about a stuck reader and an outage."""

import asyncio
import re
from pathlib import Path

import pytest

import kraft
from kraft.testing import Simulation, simulated
from tests.sdk.telemetry.recorded import Recorded
from tests.waiting import until

TOPIC = "messaging.destination.name"
OPERATION = "messaging.operation.name"


async def test_records_attempts_and_dead_letters_are_counted(orders, name, recorded) -> None:
    await orders.send(0)
    await orders.send_soon(1)
    await orders.send_many([2, 3])
    async with orders.read(group=name, retries=2, backoff=0, dead_letter=f"{name}.failed") as records:
        await records.handle(lambda record: 1 / record.value, until_end=True)
    of_group = {"messaging.consumer.group.name": name}
    failed = {"error.type": "ZeroDivisionError"}
    assert recorded.total("messaging.client.sent.messages", {TOPIC: name}) == 4
    assert recorded.total("messaging.client.sent.messages", {TOPIC: f"{name}.failed"}) >= 1
    assert recorded.total("messaging.client.consumed.messages", of_group) == 4
    assert recorded.total("messaging.client.operation.duration", {OPERATION: "send"}) == 3
    assert recorded.total("messaging.client.operation.duration", {OPERATION: "commit"} | of_group) >= 1
    assert recorded.total("messaging.process.duration", of_group) == 6
    assert recorded.total("messaging.process.duration", failed) == 3
    assert recorded.total("kraft.client.handler.retries", failed) == 2
    assert recorded.total("kraft.client.dead_letters", failed | {TOPIC: name}) == 1
    assert recorded.points("messaging.process.duration")[0].explicit_bounds[0] == 0.005


async def test_clients_of_one_provider_add_up_until_they_close(bootstrap, k, recorded) -> None:
    async with kraft.connect(bootstrap, telemetry=recorded.telemetry, client_id="shop"):
        assert recorded.total("kraft.client.connected") == 2
        assert recorded.total("kraft.client.connections") >= 2
        assert Recorded().points("kraft.client.connected") == []
    assert recorded.total("kraft.client.connected") == 1


async def test_a_lazy_client_counts_as_connected_only_after_its_first_request(bootstrap, recorded) -> None:
    async with kraft.connect(bootstrap, lazy=True, telemetry=recorded.telemetry) as k:
        assert [each.value for each in recorded.points("kraft.client.connected")] == [0]
        await k.topics()
        assert recorded.total("kraft.client.connected") == 1


def test_the_page_lists_every_metric() -> None:
    root = Path(__file__).parents[3]
    pattern = r"((?:messaging\.(?:client|process)|kraft\.client)\.[a-z_.]+)"
    declared = re.findall(f'"{pattern}"', (root / "kraft/sdk/telemetry/instruments.py").read_text("utf-8"))
    listed = re.findall(
        rf"^\| `{pattern}` \|", (root / "docs/sdk/telemetry.md").read_text("utf-8"), re.MULTILINE
    )
    assert sorted(listed) == sorted(declared)


@pytest.mark.cluster
@simulated(histories=1, faults=(), duration=0, brokers=1)
async def test_the_lag_of_a_stuck_reader_grows(sim: Simulation) -> None:
    async def handler(record) -> None:
        if record.value == 2:
            await gate.wait()

    recorded = Recorded()
    gate = asyncio.Event()
    settings = {"telemetry": recorded.telemetry, "buffer_memory": 3000, "max_poll_records": 1}
    async with kraft.connect("localhost:9092", **settings) as k:
        orders = k.topic("orders", value=int)
        await orders.create(partitions=1)
        await orders.send_many(range(10))
        async with orders.read(group="g") as records:
            handling = asyncio.create_task(records.handle(handler))
            await sim.elapse(6)
            assert recorded.total("kraft.client.lag", {TOPIC: "orders"}) == 8
            await orders.send_many(range(10, 15))
            await sim.elapse(6)
            assert recorded.total("kraft.client.lag") == 13
            gate.set()
            await sim.elapse(6)
            assert [each.value for each in recorded.points("kraft.client.lag")] == [0]
            await records.close()
            await handling
        assert recorded.points("kraft.client.lag") == []


@pytest.mark.cluster
@pytest.mark.long
@pytest.mark.kafka(brokers=1)
async def test_an_outage_shows_in_the_metrics(kafka, recorded) -> None:
    async with kraft.connect(kafka.bootstrap_servers, telemetry=recorded.telemetry) as k:
        orders = k.topic(await kafka.topic("orders"))
        await orders.send(b"")
        (broker := kafka.leader("orders")).kill()
        await orders.send_soon(b"")
        await until(k.health, lambda _: not recorded.total("kraft.client.connected"))
        await asyncio.to_thread(broker.restart)
        await k.flush()
        assert recorded.total("kraft.client.connected") == 1
        assert recorded.total("kraft.client.request.retries") > 0

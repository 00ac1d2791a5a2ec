"""An outage, a rebalance and a stalled reader, as the log and `health()` show them."""

import asyncio
import json
import logging
import math
from contextlib import suppress
from datetime import timedelta

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.admin.operations.target import Target
from kraft.client import events
from kraft.testing.real.cluster import TopicName
from tests.sdk.citizen.gateway import Gateway
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster


async def test_an_outage_is_logged_once_and_fails_the_probe(gateway: Gateway, k, numbers, logged) -> None:
    assert await k.health(PATIENCE)
    gateway.go_down()
    sending = asyncio.create_task(numbers.send(3))
    await until(lambda: len(logged("brokers", logging.DEBUG)) > 8)
    health = await k.health(PATIENCE)
    assert not health
    assert f"no broker answers at {gateway.address}" in health.problems[0]
    assert (health.pending_records, health.brokers[0].connections) == (1, 0)
    assert health.brokers[0].error
    gateway.is_down = False
    await sending
    assert (await k.health(PATIENCE)).brokers[0].error is None
    lost, disconnected, back = logged("brokers", logging.WARNING)
    assert lost.startswith(f"cannot connect to broker 1 at {gateway.address}: ")
    assert disconnected.startswith("no broker is reachable")
    assert back.startswith(f"broker 1 at {gateway.address} is reachable again after")
    assert any(f"retrying Produce for {numbers.name}-0" in each for each in logged("retries"))


async def test_operations_log_nothing(gateway: Gateway, name: str, logged) -> None:
    async with Target({"bootstrap.servers": gateway.address, "client.id": name}) as target:
        gateway.go_down()
        with suppress(OSError):
            await target.cluster.refresh()
        assert target.cluster.reachability.is_disconnected
    assert logged("brokers", logging.DEBUG) == []


async def test_a_silent_broker_fails_the_probe_in_time(gateway: Gateway, k) -> None:
    gateway.delays[ApiKey.METADATA] = 3600
    assert (await k.health(0.05)).problems == ("no broker has responded within 0.05 s",)


async def test_a_failing_partition_is_a_warning(gateway: Gateway, k, numbers, logged, monkeypatch) -> None:
    monkeypatch.setattr(events, "LASTING", 0.1)
    monkeypatch.setattr(events, "_CURRENT", PATIENCE)
    gateway.fail(ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS, times=8)
    await numbers.send(3)
    health = await k.health(PATIENCE)
    line = f"Produce for {numbers.name}-0: NOT_ENOUGH_REPLICAS"
    assert health.ready
    assert line in health.warnings
    assert len([each for each in logged("retries") if line in each]) == 2  # at INFO, then as a warning


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
async def test_a_member_tells_of_its_group(k, numbers, name: str, logged, protocol: str) -> None:
    async with asyncio.timeout(PATIENCE), numbers.read(group=name, group_protocol=protocol) as records:
        assert (await k.health(PATIENCE)).readers == (kraft.ReaderHealth((name,), name, "joining", 0, None),)
        await anext(records)
        health = await k.health(PATIENCE)
        assert health.readers == (kraft.ReaderHealth((name,), name, "reading", 1, 3),)  # not finished
        assert json.loads(json.dumps(health.as_dict()))["readers"][0]["group"] == name
    assert (await k.health(PATIENCE)).readers == ()
    lines = logged("groups")
    assert lines[0].startswith(f"joining group {name} with the protocol ")
    assert any(each.endswith(f"this member reads {name}-0") for each in lines)
    assert lines[-2:] == [f"group {name}: this member gives up {name}-0", f"leaving group {name}"]


async def test_a_stalled_reader_fails_the_probe(k, numbers, name: str, logged) -> None:
    async with numbers.read(group=name, heartbeat_interval_ms=50, enable_auto_commit=False) as records:
        await anext(records)
        records._feed.consumer.membership.polled_at -= 301
        await until(lambda: logged("groups", logging.WARNING))
        health = await k.health(PATIENCE)
        assert (health.ready, health.readers[0].state) == (False, "stalled")
        assert "max_poll_interval_ms" in health.problems[0]
        await records.poll(0)
        assert await k.health(PATIENCE)


async def test_a_reader_without_a_group_stalls_too(k, numbers) -> None:
    async with numbers.read() as records:
        assert await k.health(PATIENCE)
        await anext(records)
        records._feed.consumer.polled_at -= 301
        health = await k.health(PATIENCE)
        assert (health.ready, health.readers[0].state) == (False, "stalled")
        await records.poll(0)
        assert await k.health(PATIENCE)


def test_the_synchronous_probe_outlives_its_client(bootstrap: str) -> None:
    with kraft.sync.connect(bootstrap) as k:
        assert k.health(PATIENCE).ready
        assert k.health(timedelta(seconds=PATIENCE)).ready
        with pytest.raises(kraft.UsageError, match="a positive number of seconds"):
            k.health(0)
    assert "closed" in k.health().problems[0]


async def test_a_broker_that_leaves_and_returns_is_logged(gateway: Gateway, k, logged) -> None:
    k.runtime.cluster._order._due = math.inf  # no check asks the made-up broker

    def add_broker(response) -> None:
        response.brokers.append(type(response.brokers[0])(node_id=2, host="localhost", port=gateway.port))

    for edits in ({ApiKey.METADATA: add_broker}, {}, {ApiKey.METADATA: add_broker}):
        gateway.edits = edits
        await k.topics()
    assert logged("brokers", logging.WARNING) == [
        f"the cluster {change} lists broker 2 at localhost:{gateway.port}" for change in ("no longer", "now")
    ]


async def test_health_has_plain_values_for_a_topic_of_the_test_kit(k, numbers) -> None:
    async with k.topic(TopicName(numbers.name)).read():
        (reader,) = json.loads(json.dumps((await k.health(PATIENCE)).as_dict()))["readers"]
    assert reader["topics"] == [numbers.name]

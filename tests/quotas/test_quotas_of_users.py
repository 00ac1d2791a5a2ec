"""Quotas of users who have logged in over TLS."""

import asyncio

import pytest

import kraft
from kraft.testing import Cluster
from tests.admin.support import CommandRunner
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("secure-kit"), pytest.mark.kafka(secure=True)]

cli = CommandRunner()


async def test_a_quota_holds_for_its_user_under_any_client_id(kafka: Cluster) -> None:
    topic = await kafka.topic(partitions=1)
    admin = ("--command-config", kafka.client_file())
    leader = kafka.leader(topic).node_id
    await cli.run("quotas set --user writer producer_byte_rate=10", *admin)

    async def throttle_after(client: kraft.Client, value: bytes) -> float:
        await client.topic(topic).send(value)
        return client.runtime.cluster.connected(leader).throttle_left

    async with (
        asyncio.timeout(PATIENCE),
        kraft.connect(kafka.settings("writer"), client_id="one") as one,
        kraft.connect(kafka.settings("writer"), client_id="other") as other,
        kraft.connect(kafka.settings("admin"), client_id="one") as unlimited,
    ):
        await until(lambda: throttle_after(one, bytes(10_000)))
        assert await throttle_after(other, b"small") > 900
        waiting = asyncio.ensure_future(one.topic(topic).send(b"last"))
        assert await throttle_after(unlimited, bytes(10_000)) == 0
        assert not waiting.done()
        await cli.run("quotas delete --user writer", *admin)
        await waiting

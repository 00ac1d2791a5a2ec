"""Metadata responses during an election. The wait for a successor is short, so the time is virtual."""

import pytest

from chaos.applications.history import ApplicationHistory
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.testing import simulated

pytestmark = pytest.mark.cluster


@simulated(histories=5, faults=set(), controllers=3)
async def test_the_first_metadata_response_after_a_kill_names_the_next_leader(
    sim: ApplicationHistory,
) -> None:
    """A client that gets no leader retries on its own timer, up to a second later."""
    async with ClusterClient("localhost:9092") as client:
        await Admin(client).create_topic("t", partitions=1, replication_factor=3)
        await sim.elapse(2)
        leader = (await Admin(client).topic("t")).partitions[0].leader
        others = client.brokers.keys() - {leader}
        await client.connection(min(others))
        sim._machines[leader].crash(power_lost=False)
        response = await client.call(min(others), ApiKey.METADATA, MetadataRequest(("t",)), 5.0)
    (partition,) = response.topics[0].partitions
    assert partition.error_code == ErrorCode.NONE
    assert partition.leader in others

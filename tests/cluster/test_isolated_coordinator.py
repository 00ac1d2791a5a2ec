"""A coordinator that only clients can reach must not keep its members: its successor would expire them."""

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.protocol.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kraft.client.cluster import ClusterClient
from tests.waiting import PatientObserver

pytestmark = pytest.mark.xdist_group("kit")

HEARTBEATS = {
    ApiKey.HEARTBEAT: HeartbeatRequest("g", 1, "m", None),
    ApiKey.CONSUMER_GROUP_HEARTBEAT: ConsumerGroupHeartbeatRequest(
        group_id="g", member_id="m", member_epoch=1
    ),
}


@pytest.mark.linux
async def test_an_isolated_coordinator_sends_members_away(kafka) -> None:
    coordinator = kafka.coordinator("g")
    async with ClusterClient(kafka.bootstrap_servers) as client:
        await client.refresh()

        async def refuses_both_protocols() -> bool:
            responses = [await client.call(coordinator.node_id, *each) for each in HEARTBEATS.items()]
            return all(each.error_code == ErrorCode.NOT_COORDINATOR for each in responses)

        coordinator.cut(*kafka.controllers, *(each for each in kafka.brokers if each is not coordinator))
        await PatientObserver(client).until(refuses_both_protocols)
        assert await refuses_both_protocols()

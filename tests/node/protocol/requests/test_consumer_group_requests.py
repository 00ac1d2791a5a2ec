"""KIP-848 groups on the wire: descriptions, log lines, and a broker that has the protocol turned off."""

from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.consumer_group_describe import ConsumerGroupDescribeRequest
from kafkawire.protocol.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster


def find_coordinator(wire: Any, group: str) -> None:
    found = wire.call(ApiKey.FIND_COORDINATOR, 4, key_type=0, coordinator_keys=[group])
    assert found.coordinators[0].error_code == ErrorCode.NONE


def beat(wire: Any, group: str, member: str, epoch: int, **fields: Any) -> Any:
    reply = wire.call(
        ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, group_id=group, member_id=member, member_epoch=epoch, **fields
    )
    assert reply.error_code == ErrorCode.NONE
    return reply


def join(wire: Any, group: str, topic: str) -> Any:
    find_coordinator(wire, group)
    fields = {"rebalance_timeout_ms": 30_000, "subscribed_topic_names": [topic], "topic_partitions": []}
    return beat(wire, group, "m", 0, **fields)


def test_a_member_is_described_with_the_partitions_that_it_must_still_revoke(wire: Any, topic: str) -> None:
    def described() -> tuple[list[int], str]:
        (group,) = wire.call(ApiKey.CONSUMER_GROUP_DESCRIBE, 1, group_ids=["revoking"]).groups
        (member,) = group.members
        owned = [number for each in member.assignment.topic_partitions for number in each.partitions]
        return owned, member.subscribed_topic_regex

    epoch = join(wire, "revoking", topic).member_epoch
    assert not beat(wire, "revoking", "m", epoch, subscribed_topic_names=[]).assignment.topic_partitions
    assert described() == ([0], "")
    beat(wire, "revoking", "m", epoch, topic_partitions=[])
    assert described() == ([], "")


def test_groups_of_both_protocols_write_to_the_log(wire: Any, broker: Any, topic: str) -> None:
    join(wire, "logged", topic)
    beat(wire, "logged", "m", -1)
    joined = wire.call(
        ApiKey.JOIN_GROUP,
        9,
        group_id="logged",
        member_id="",
        group_instance_id="one",
        session_timeout_ms=10_000,
        rebalance_timeout_ms=10_000,
        protocol_type="consumer",
        protocols=[{"name": "range", "metadata": b""}],
        reason="starting",
    )
    leaving = {"member_id": joined.member_id, "group_instance_id": "one", "reason": "closing"}
    wire.call(ApiKey.LEAVE_GROUP, 5, group_id="logged", members=[leaving])
    lines = [
        line.split(" groups ")[1]
        for line in broker.log_path.read_text().splitlines()
        if "group=logged" in line
    ]
    assert [line.split()[0] for line in lines] == [
        *("member.joined", "group.rebalancing", "group.assigned", "member.left"),
        *("member.joined", "group.rebalancing", "member.left", "group.rebalancing"),
    ]
    assert lines[1] == 'group.rebalancing group=logged protocol=consumer epoch=2 reason="m joined"'
    assert "host=127.0.0.1 client_reason=starting" in lines[4]
    assert "client_reason=closing" in lines[6]


@pytest.mark.cluster
async def test_a_broker_with_only_the_classic_protocol_refuses_kip_848(tmp_path: Path) -> None:
    nodes = forked_cluster(plan_cluster(1, 1, tmp_path), {"group.coordinator.rebalance.protocols": "classic"})
    (process,) = nodes.processes.values()
    try:
        host, port = (await nodes.start())[1].kafka
        async with ClusterClient(f"{host}:{port}") as client:
            await client.refresh()
            joining = ConsumerGroupHeartbeatRequest(group_id="g", member_id="m", member_epoch=0)
            refused = await client.call(1, ApiKey.CONSUMER_GROUP_HEARTBEAT, joining)
            assert refused.error_code == ErrorCode.UNSUPPORTED_VERSION
            assert "group.coordinator.rebalance.protocols" in refused.error_message
            asked = ConsumerGroupDescribeRequest(group_ids=["g"])
            (group,) = (await client.call(1, ApiKey.CONSUMER_GROUP_DESCRIBE, asked)).groups
            assert (group.group_id, group.error_code) == ("g", ErrorCode.UNSUPPORTED_VERSION)
    finally:
        process.kill_now()

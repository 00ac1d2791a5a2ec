"""The requests about share groups, on running nodes."""

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

STATE = "__share_group_state"
JOIN = {"group_id": "g", "member_id": "a", "subscribed_topic_names": ["jobs"]}
SMALL = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "3"}


class Admin:
    """Sends requests to the coordinator of group `g`, which the broker at `address` names."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.address = address

    def call(self, key: ApiKey, version: int, **values: Any) -> Any:
        with closing(Wire(self.address)) as wire:
            (found,) = wire.call(ApiKey.FIND_COORDINATOR, 4, coordinator_keys=["g"]).coordinators
        with closing(Wire(self.address if found.error_code else (found.host, found.port))) as wire:
            return wire.call(key, version, **values)

    async def until(self, holds: Any, key: ApiKey, version: int, **values: Any) -> Any:
        return await until(lambda: self.call(key, version, **values), holds, despite=(OSError, EOFError))

    async def create(self, partitions: int, replicas: int) -> None:
        topic = {"name": "jobs", "num_partitions": partitions, "replication_factor": replicas}
        exists = (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)
        await self.until(
            lambda got: got.topics[0].error_code in exists,
            ApiKey.CREATE_TOPICS,
            7,
            topics=[topic],
            timeout_ms=9000,
        )

    async def reset(self, offsets: list[int]) -> None:
        def is_done(got: Any) -> bool:
            return bool(got.responses) and not any(each.error_code for each in got.responses[0].partitions)

        partitions = [{"partition_index": index, "start_offset": each} for index, each in enumerate(offsets)]
        topics = [{"topic_name": "jobs", "partitions": partitions}]
        await self.until(is_done, ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id="g", topics=topics)

    async def expect(self, wanted: list[tuple[int, int]]) -> None:
        """Wait for these start offsets and lags."""

        def holds(got: Any) -> bool:
            found = [
                (each.start_offset, each.lag) for topic in got.groups[0].topics for each in topic.partitions
            ]
            return found == wanted and not got.groups[0].error_code

        asked = [{"topic_name": "jobs", "partitions": list(range(len(wanted)))}]
        await self.until(
            holds, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, groups=[{"group_id": "g", "topics": asked}]
        )


async def started(nodes: LocalCluster) -> dict[int, Admin]:
    addresses = await nodes.start(PATIENCE)
    return {node_id: Admin(each.kafka) for node_id, each in addresses.items() if each.kafka}


async def test_the_life_of_a_share_group_on_one_node(tmp_path: Path) -> None:
    pruning = {
        "share.coordinator.state.topic.prune.interval.ms": "50",
        "share.coordinator.cold.partition.snapshot.interval.ms": "1",
        "share.coordinator.state.topic.num.partitions": "1",
    }
    async with forked_cluster(plan_cluster(1, 1, tmp_path), SMALL | pruning) as nodes:
        admin = (await started(nodes))[1]
        await admin.create(2, 1)
        with closing(Wire(admin.address)) as wire:
            await admin.until(
                lambda got: got.topics[0].partitions, ApiKey.METADATA, 9, topics=[{"name": "jobs"}]
            )
            assert wire.produce("jobs", build_batch([(0, None, b"x")] * 5)).error_code == 0
        joined = await admin.until(
            lambda got: got.assignment and got.assignment.topic_partitions,
            ApiKey.SHARE_GROUP_HEARTBEAT,
            1,
            **JOIN,
        )
        assert joined.assignment.topic_partitions[0].partitions == [0, 1]
        (group,) = admin.call(ApiKey.SHARE_GROUP_DESCRIBE, 1, group_ids=["g"]).groups
        assert (group.group_state, group.assignor_name, len(group.members)) == ("Stable", "simple", 1)
        (listed,) = admin.call(ApiKey.LIST_GROUPS, 5, types_filter=["Share"]).groups
        assert (listed.group_id, listed.protocol_type) == ("g", "share")
        refuses_other_uses(admin)
        await admin.expect([(-1, -1), (-1, -1)])

        assert admin.call(ApiKey.SHARE_GROUP_HEARTBEAT, 1, **JOIN, member_epoch=-1).member_epoch == -1
        await admin.reset([2, 0])
        earliest = [{"name": STATE, "partitions": [{"timestamp": -2}]}]
        await admin.until(
            lambda got: got.topics[0].partitions[0].offset >= 2,
            ApiKey.LIST_OFFSETS,
            5,
            topics=earliest,
            replica_id=-1,
        )
        await nodes.stop()
        admin = (await started(nodes))[1]
        await admin.expect([(2, 3), (0, 0)])

        topics = [{"topic_name": "jobs"}, {"topic_name": "missing"}]
        deleted = await admin.until(
            lambda got: got.responses, ApiKey.DELETE_SHARE_GROUP_OFFSETS, 0, group_id="g", topics=topics
        )
        assert [each.error_code for each in deleted.responses] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        await admin.expect([(-1, -1), (-1, -1)])
        await admin.reset([4])
        assert admin.call(ApiKey.DELETE_GROUPS, 2, groups_names=["g"]).results[0].error_code == 0
        await admin.expect([(-1, -1)])
        assert admin.call(ApiKey.LIST_GROUPS, 5).groups == []


def refuses_other_uses(admin: Admin) -> None:
    offsets = [{"name": "jobs", "partitions": [{"committed_offset": 1}]}]
    (committed,) = admin.call(ApiKey.OFFSET_COMMIT, 9, group_id="g", topics=offsets).topics
    assert committed.partitions[0].error_code == ErrorCode.GROUP_ID_NOT_FOUND
    classic = {"session_timeout_ms": 10_000, "protocol_type": "consumer", "protocols": [{"name": "range"}]}
    joined = admin.call(ApiKey.JOIN_GROUP, 5, group_id="g", **classic)
    assert joined.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert (
        admin.call(ApiKey.DELETE_GROUPS, 2, groups_names=["g"]).results[0].error_code
        == ErrorCode.NON_EMPTY_GROUP
    )
    assert (
        admin.call(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id="g").error_code == ErrorCode.NON_EMPTY_GROUP
    )
    assert admin.call(ApiKey.METADATA, 9, topics=[{"name": STATE}]).topics[0].is_internal


async def test_start_offsets_outlive_a_coordinator(tmp_path: Path) -> None:
    async with forked_cluster(plan_cluster(3, 3, tmp_path), SMALL) as nodes:
        admins = await started(nodes)
        first, *_, last = admins
        admin = admins[first]
        offsets = list(range(10, 22))
        await admin.create(len(offsets), 3)
        await admin.reset(offsets)
        await admin.until(
            lambda got: all(len(each.isr_nodes) == 3 for topic in got.topics for each in topic.partitions),
            ApiKey.METADATA,
            9,
            topics=None,
        )
        nodes.processes[last].kill_now()
        await admin.expect([(each, 0) for each in offsets])

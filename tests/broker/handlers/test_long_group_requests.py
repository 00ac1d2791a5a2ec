"""Long lists reach a group's coordinator in parts, and a repeated id does not multiply the response."""

import asyncio
import tracemalloc
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.messages import decode_response, encode_request, request_class
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.own_nodes import OwnNodes
from tests.waiting import until

SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
FETCHED_GROUP = request_class(ApiKey.OFFSET_FETCH).OffsetFetchRequestGroup
GROUP = "g" * 1000
"""About a thousand records of this group fit into a batch."""


@pytest.fixture
async def call(tmp_path: Path) -> AsyncIterator[Any]:
    """Sends a request to a node that has the topic t and both coordinators."""
    plan = plan_cluster(1, 1, tmp_path)

    async def call(key: ApiKey, version: int, /, **fields: Any) -> Any:
        async with asyncio.timeout(30):
            writer.write(encode_request(key, version, 1, request_class(key)(**fields)))
            size = int.from_bytes(await reader.readexactly(4))
            return decode_response(key, version, await reader.readexactly(size))

    async with AsyncExitStack() as stack, ClusterClient(plan.bootstrap) as client:
        await OwnNodes(plan, stack, tmp_path, SETTINGS).start(plan.nodes)
        await Admin(client).create_topic("t", partitions=1)
        reader, writer = await asyncio.open_connection(HOST, plan.nodes[0].kafka_port)
        stack.callback(writer.close)
        for key_type in (0, 1):
            find = partial(call, ApiKey.FIND_COORDINATOR, 3, key_type=key_type, key="x")
            await until(find, lambda found: not found.error_code)
        yield call


async def commit(call: Any, group_id: str, count: int) -> set[int]:
    """Commit the given number of offsets in an open transaction, and return the error codes."""
    producer = await call(ApiKey.INIT_PRODUCER_ID, 4, transactional_id="x", transaction_timeout_ms=60_000)
    topic = request_class(ApiKey.TXN_OFFSET_COMMIT).TxnOffsetCommitRequestTopic
    response = await call(
        ApiKey.TXN_OFFSET_COMMIT,
        5,
        transactional_id="x",
        group_id=group_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        topics=[topic(name="t", partitions=[topic.TxnOffsetCommitRequestPartition()] * count)],
    )
    return {each.error_code for each in response.topics[0].partitions}


async def join(call: Any, member_id: str) -> None:
    fields = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": [], "topic_partitions": []}
    joined = await call(ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, group_id=GROUP, member_id=member_id, **fields)
    assert not joined.error_code


async def test_offsets_are_committed_and_deleted_in_parts(call: Any) -> None:
    await join(call, "m")
    assert await commit(call, GROUP, 1200) == {ErrorCode.NONE}
    topic = request_class(ApiKey.OFFSET_DELETE).OffsetDeleteRequestTopic
    partitions = [topic.OffsetDeleteRequestPartition(index) for index in (0, 1) * 1200]
    deleted = await call(ApiKey.OFFSET_DELETE, 0, group_id=GROUP, topics=[topic("t", partitions)])
    codes = [each.error_code for each in deleted.topics[0].partitions]
    assert codes == [ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 1200


async def test_a_long_group_id_is_not_copied_for_every_offset(call: Any) -> None:
    tracemalloc.start()
    try:
        assert await commit(call, "g" * 30_000, 3000) == {ErrorCode.UNKNOWN_SERVER_ERROR}
        assert tracemalloc.get_traced_memory()[1] < 45_000_000
    finally:
        tracemalloc.stop()


async def test_members_are_removed_in_parts(call: Any) -> None:
    members = [request_class(ApiKey.LEAVE_GROUP).MemberIdentity(f"m{number}") for number in range(350)]
    for each in members:
        await join(call, each.member_id)
    left = await call(ApiKey.LEAVE_GROUP, 4, group_id=GROUP, members=members)
    assert [each.error_code for each in left.members] == [ErrorCode.NONE] * len(members)


async def test_a_repeated_id_is_described_once(call: Any) -> None:
    ids = ["a", "b", "a"]
    assert len((await call(ApiKey.DESCRIBE_GROUPS, 5, groups=ids)).groups) == 2
    assert len((await call(ApiKey.CONSUMER_GROUP_DESCRIBE, 0, group_ids=ids)).groups) == 2
    assert len((await call(ApiKey.DESCRIBE_TRANSACTIONS, 0, transactional_ids=ids)).transaction_states) == 2
    groups = [FETCHED_GROUP(group_id=each, topics=None) for each in ids]
    assert len((await call(ApiKey.OFFSET_FETCH, 8, groups=groups)).groups) == 2


async def test_a_topic_that_is_fetched_in_parts_is_one_topic_of_the_response(call: Any) -> None:
    asked = [("a", [0]), ("t", list(range(4500))), ("b", [])]
    topics = [FETCHED_GROUP.OffsetFetchRequestTopics(name, None, indexes) for name, indexes in asked]
    (group,) = (await call(ApiKey.OFFSET_FETCH, 8, groups=[FETCHED_GROUP("g", topics=topics)])).groups
    assert [(each.name, [it.partition_index for it in each.partitions]) for each in group.topics] == asked


async def test_the_metadata_of_a_repeated_partition_is_fetched_once(call: Any) -> None:
    topic = request_class(ApiKey.OFFSET_COMMIT).OffsetCommitRequestTopic
    offset = topic.OffsetCommitRequestPartition(committed_metadata="m" * 4000)
    for group_id in "ab":
        await call(ApiKey.OFFSET_COMMIT, 8, group_id=group_id, topics=[topic("t", None, [offset])])
    topics = [FETCHED_GROUP.OffsetFetchRequestTopics("t", None, [0] * 10)] * 2
    fetched = await call(
        ApiKey.OFFSET_FETCH, 8, groups=[FETCHED_GROUP(each, topics=topics) for each in "aba"]
    )
    assert [sum(len(each.partitions) for each in group.topics) for group in fetched.groups] == [1, 1, 0]

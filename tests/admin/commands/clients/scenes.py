"""Records, members and transactions for the tests of groups and transactions."""

import time
import uuid

from kafkawire.apis import ApiKey
from kafkawire.batches.builder import build_batch
from kafkawire.consumer_protocol import Subscription, write_assignment, write_subscription
from kafkawire.messages import response_class
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kafkawire.protocol.groups.join_group import JoinGroupRequest
from kafkawire.protocol.groups.sync_group import SyncGroupRequest
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.client.coordinators import CoordinatorType, top_error
from kraft.client.producer import IdempotentProducer
from kraft.client.transactions import TransactionalProducer, TransactionOptions
from tests.waiting import PATIENCE, until

FIRST_TIME = 1_700_000_000_000
"""2023-11-14T22:13:20Z."""
VERIFICATION = "transaction.partition.verification.enable"
_LONG_MS = 600_000


async def fill_topic(target: Target, name: str, partitions: int = 2) -> None:
    """Create a topic with ten records in each partition, a second apart from FIRST_TIME on."""
    await create_topic(
        target, name, partitions=partitions, replication_factor=1, configs={"retention.ms": "-1"}
    )
    async with IdempotentProducer(target.cluster) as producer:
        for partition in range(partitions):
            for offset in range(10):
                await producer.send(name, b"v", partition=partition, timestamp_ms=FIRST_TIME + 1000 * offset)


async def _ask(target: Target, key: ApiKey, request):
    coordinators = Coordinators(target, CoordinatorType.GROUP)
    return await coordinators.ask_one(request.group_id, key, request, response_class(key), top_error)


async def join_classic(
    target: Target, group: str, topic: str, protocol_type: str = "consumer", assignment: bytes = b""
) -> None:
    """Join as the static member `worker-1`, take two partitions, and fall silent."""
    protocol = JoinGroupRequest.JoinGroupRequestProtocol(
        "range", write_subscription(Subscription(0, (topic,)))
    )
    join = JoinGroupRequest(group, _LONG_MS, _LONG_MS, "", "worker-1", protocol_type, [protocol])
    joined = await _ask(target, ApiKey.JOIN_GROUP, join)
    own = SyncGroupRequest.SyncGroupRequestAssignment(
        joined.member_id, assignment or write_assignment(((topic, (0, 1)),), 0)
    )
    sync = SyncGroupRequest(
        group, joined.generation_id, joined.member_id, "worker-1", protocol_type, "range", [own]
    )
    await _ask(target, ApiKey.SYNC_GROUP, sync)


async def join_consumer(target: Target, group: str, topic: str) -> None:
    """Join a KIP-848 group as the static member `worker-1`, take all partitions, and fall silent."""
    beat = ConsumerGroupHeartbeatRequest(
        group, uuid.uuid4().hex, 0, "worker-1", None, _LONG_MS, [topic], topic_partitions=[]
    )

    async def is_assigned() -> bool:
        response = await _ask(target, ApiKey.CONSUMER_GROUP_HEARTBEAT, beat)
        beat.member_epoch = response.member_epoch
        return bool(response.assignment and response.assignment.topic_partitions)

    await until(is_assigned)


async def open_transaction(target: Target, transactional_id: str, topic: str) -> TransactionalProducer:
    """Write a record to partition 0 in a transaction that stays open. The caller closes the producer."""
    producer = TransactionalProducer(
        target.cluster, transactional_id, None, TransactionOptions(_LONG_MS / 1000)
    )
    await producer.init()
    producer.begin()
    await (await producer.send(topic, b"undecided", partition=0))
    return producer


async def write_without_coordinator(target: Target, topic: str) -> None:
    """Write as a faulty producer could before KIP-890. From version 12 on, Produce is always verified."""
    record = (int(time.time() * 1000), None, b"undecided")
    batch = build_batch([record], producer_id=2**40, producer_epoch=0, base_sequence=0, transactional=True)
    request = ProduceRequest(topic, -1, 60_000, [ProducePartition(topic, 0, memoryview(batch))])
    leader = await target.cluster.connection((await target.cluster.leader(topic, 0)).node_id)

    async def is_accepted() -> bool:
        return not (await leader.call(ApiKey.PRODUCE, request, PATIENCE, newest=11)).results[0].error_code

    await alter_configs(target, ConfigScope.CLUSTER, {"": {VERIFICATION: "false"}})
    try:
        await until(is_accepted)
    finally:
        await alter_configs(target, ConfigScope.CLUSTER, {"": {VERIFICATION: None}})

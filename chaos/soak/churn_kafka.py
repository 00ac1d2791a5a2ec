"""The short-lived things of Kafka's protocol. They need no real socket, and no wall clock."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final

import msgspec

from chaos.soak.churn import PATIENCE, ChurnError, Kind
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.registry import RegistryRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.consumer import EARLIEST
from kraft.client.consuming.membership import GroupOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.group_consumer import GroupConsumer
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions
from kraft.client.producing.outbox import ClockMs, wall_clock_ms
from kraft.client.sharing.deliveries import Delivery, Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.client.transactions import TransactionalProducer
from kraft.launch.secure.accounts import accounts_of, add_accounts, allow, remove_accounts
from kraft.sdk.schemas.cluster_transport import ask_registry
from kraft.testing.observer import Observer
from metadata.records import ConfigResourceType

EVENTS: Final = "events"
"""The topic of all producers. Its one partition has the replica that is replaced."""
TASKS: Final = "tasks"
"""The topic of all groups and queues. Its one record stays for ever."""
SESSION_TIMEOUT: Final = 30.0
"""Seconds after which a member that has vanished is removed."""
OFFSETS_RETENTION: Final = 60.0
"""Seconds for which an empty group keeps its offsets. `offsets.retention.minutes` allows no less."""

_VALUE: Final = b"x" * 100
_AT_ONCE: Final = ProducerOptions(linger=0.0)
_SET = 0
_DELETE = 1
"""Operations of IncrementalAlterConfigs."""


def short_expiries(expiry: float, retention: float) -> dict[str, str]:
    """Node settings: ids and tombstones expire after `expiry` seconds, and records after `retention`."""
    expiry_ms = f"{expiry * 1000:.0f}"
    session_ms = f"{SESSION_TIMEOUT * 1000:.0f}"
    check_ms = f"{max(1.0, expiry / 12) * 1000:.0f}"
    return {
        "producer.id.expiration.ms": expiry_ms,
        "producer.id.expiration.check.interval.ms": "500",
        "transactional.id.expiration.ms": expiry_ms,
        "transaction.remove.expired.transaction.cleanup.interval.ms": check_ms,
        "offsets.retention.minutes": f"{OFFSETS_RETENTION / 60:.0f}",
        "offsets.retention.check.interval.ms": check_ms,
        "group.initial.rebalance.delay.ms": "0",
        "group.consumer.min.session.timeout.ms": session_ms,
        "group.consumer.session.timeout.ms": session_ms,
        "group.share.min.heartbeat.interval.ms": "500",
        "group.share.heartbeat.interval.ms": "500",
        "group.share.assignment.interval.ms": "0",
        "share.coordinator.state.topic.prune.interval.ms": expiry_ms,
        "share.coordinator.cold.partition.snapshot.interval.ms": expiry_ms,
        "log.retention.ms": f"{retention * 1000:.0f}",
        "log.retention.check.interval.ms": check_ms,
        "log.roll.ms": expiry_ms,
        "log.segment.delete.delay.ms": check_ms,
        "log.cleaner.backoff.ms": check_ms,
        "log.cleaner.delete.retention.ms": expiry_ms,
        "log.cleaner.max.compaction.lag.ms": expiry_ms,
        "metadata.log.max.record.bytes.between.snapshots": "20000",
        "offsets.topic.num.partitions": "2",
        "transaction.state.log.num.partitions": "2",
        "share.coordinator.state.topic.num.partitions": "2",
    }


class KafkaChurn:
    """Makes things through `cluster`, which stays open. `connect` returns a new client of the same cluster.

    With `abandons_groups`, two of three groups are left to expire. Otherwise each group is deleted.
    `use_login` gets the name and the password of each new user.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        connect: Callable[[], ClusterClient],
        replicas: int,
        *,
        clock_ms: ClockMs = wall_clock_ms,
        abandons_groups: bool = True,
        use_login: Callable[[str, str], Awaitable[None]] | None = None,
    ) -> None:
        self._cluster = cluster
        self._connect = connect
        self._replicas = replicas
        self._clock_ms = clock_ms
        self._abandons_groups = abandons_groups
        self._use_login = use_login
        self._admin = Admin(cluster, PATIENCE)
        self._event_replicas: Sequence[int] = ()

    def kinds(self) -> list[Kind]:
        """All kinds, at their usual rates. The kind `users` makes ACLs, and so needs an authorizer."""
        return [
            Kind("connections", 15, self._connection),
            Kind("producers", 34, self._producer),
            Kind("transactions", 2, self._transaction),
            Kind("classic groups", 0.7, lambda number: self._group("range", number)),
            Kind("KIP-848 groups", 0.7, lambda number: self._group("consumer", number)),
            Kind("queues", 0.4, self._queue),
            Kind("topics", 0.4, self._topic),
            Kind("users", 0.3, self._user),
            Kind("schemas", 0.3, self._schema),
        ]

    async def prepare(self) -> None:
        """Create the lasting topics. Raises KafkaError or one of CONNECTION_FAILURES."""
        await self._admin.create_topic(EVENTS, partitions=1, replication_factor=self._replicas)
        await self._admin.create_topic(
            TASKS, partitions=1, replication_factor=self._replicas, configs={"retention.ms": "-1"}
        )
        await self._send_one(self._cluster, TASKS)

    async def write_as_new_producers(self, count: int) -> None:
        """Let `count` producers write one record each to EVENTS, one after the other."""
        for number in range(count):
            await self._producer(number)

    async def replace_replica(self) -> None:
        """Remove a follower of EVENTS, and add the follower again, so that it copies the whole log.

        Needs two replicas. Raises KafkaError or one of CONNECTION_FAILURES.
        """
        (partition,) = (await self._admin.topic(EVENTS)).partitions
        # An earlier call may have failed between its two steps.
        self._event_replicas = self._event_replicas or partition.replicas
        follower = max(set(self._event_replicas) - {partition.leader})
        others = [replica for replica in self._event_replicas if replica != follower]
        await self._reassign(others)
        await self._reassign([*others, follower])

    async def _reassign(self, replicas: Sequence[int]) -> None:
        topic = AlterPartitionReassignmentsRequest.ReassignableTopic
        request = AlterPartitionReassignmentsRequest(
            topics=[topic(EVENTS, [topic.ReassignablePartition(0, list(replicas))])]
        )
        response = await self._cluster.call_any(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, PATIENCE)
        _check([response, *(result for moved in response.responses for result in moved.partitions)])
        observer = Observer(self._cluster, PATIENCE)

        async def is_known_everywhere() -> bool:
            responses = await observer.metadata_of(list(self._cluster.brokers), (EVENTS,))
            views = [view for response in responses for view in response.topics[0].partitions]
            return all(set(view.replicas) == set(view.isr) == set(replicas) for view in views)

        await observer.until(is_known_everywhere)

    async def _connection(self, _: int) -> None:
        async with self._connect() as client:
            await client.metadata([])

    async def _producer(self, _: int) -> None:
        await self._send_one(self._cluster, EVENTS)

    async def _send_one(self, client: ClusterClient, topic: str) -> None:
        async with IdempotentProducer(client, _AT_ONCE, clock_ms=self._clock_ms) as producer:
            await producer.send(topic, _VALUE, partition=0)

    async def _transaction(self, number: int) -> None:
        name = f"transaction-{number}"
        async with TransactionalProducer(self._cluster, name, _AT_ONCE, clock_ms=self._clock_ms) as producer:
            await producer.init()
            producer.begin()
            await (await producer.send(EVENTS, _VALUE, partition=0))
            await (producer.commit() if number % 4 else producer.abort())

    async def _group(self, protocol: str, number: int) -> None:
        """Read a record. Then the member vanishes, its offset is left to expire, or the group is deleted."""
        name = f"{protocol}-group-{number}"
        ending = ("deleted", "left", "vanished")[number % 3] if self._abandons_groups else "deleted"
        options = GroupOptions(name, session_timeout=SESSION_TIMEOUT, reset=EARLIEST, protocols=(protocol,))
        consumer = GroupConsumer(self._cluster, [TASKS], options)
        try:
            while not await consumer.poll():
                pass
            if ending != "vanished":
                await consumer.commit()
        finally:
            await consumer.close(leave=ending != "vanished")
        if ending == "deleted":
            await self._delete_group(name)

    async def _queue(self, number: int) -> None:
        """Finish a task. Share groups and their settings never expire, so both are deleted."""
        name = f"queue-{number}"
        await self._alter_queue_start(name, _SET)
        try:
            await self._finish_task(name)
        finally:
            await self._alter_queue_start(name, _DELETE)
            await self._delete_group(name)

    async def _alter_queue_start(self, queue: str, operation: int) -> None:
        resource = IncrementalAlterConfigsRequest.AlterConfigsResource
        start = resource.AlterableConfig("share.auto.offset.reset", operation, "earliest")
        request = IncrementalAlterConfigsRequest([resource(ConfigResourceType.GROUP, queue, [start])])
        # The leader applies the setting, and responds only when it knows the change.
        leader = await self._cluster.leader(TASKS, 0)
        _check(
            (await self._cluster.call(leader.node_id, ApiKey.INCREMENTAL_ALTER_CONFIGS, request)).responses
        )

    async def _finish_task(self, queue: str) -> None:
        news: asyncio.Queue[list[Delivery] | KafkaError] = asyncio.Queue()
        member = ShareMember(
            self._cluster, ShareOptions(queue), news.put_nowait, lambda *_: None, news.put_nowait
        )
        try:
            member.subscribe([TASKS])
            await member.start()
            member.limit = 1
            deliveries = await news.get()
            if isinstance(deliveries, KafkaError):
                raise deliveries
            member.limit = 0
            member.settle(deliveries[0], Outcome.ACCEPT)
            await member.flush()
            if not deliveries[0].is_confirmed:
                raise ChurnError(f"the acknowledgement in {queue} was lost")
        finally:
            await member.close(SESSION_TIMEOUT)

    async def _delete_group(self, name: str) -> None:
        coordinator = Coordinator(self._cluster, CoordinatorType.GROUP, name)
        try:
            await coordinator.ask(
                ApiKey.DELETE_GROUPS,
                DeleteGroupsRequest([name]),
                lambda response: ErrorCode.of(response.results[0].error_code),
                PATIENCE,
            )
        finally:
            coordinator.close()

    async def _topic(self, number: int) -> None:
        name = f"topic-{number}"
        await self._admin.create_topic(name, partitions=1, replication_factor=self._replicas)
        try:
            async with self._connect() as client:  # a client asks for each topic that it has ever used
                await self._send_one(client, name)
        finally:
            await self._admin.delete_topic(name)

    async def _user(self, number: int) -> None:
        name = f"user-{number}"
        password = f"password-{number}"
        accounts = accounts_of([name], [allow(name, AclOperation.READ, ResourceType.TOPIC, name)])
        broker = min(self._cluster.brokers)
        await add_accounts(self._cluster, broker, accounts, {name: password})
        try:
            if self._use_login is not None:
                await self._use_login(name, password)
        finally:
            await remove_accounts(self._cluster, broker, accounts)

    async def _schema(self, number: int) -> None:
        subject = f"/subjects/subject-{number}"
        schema = {"type": "record", "name": f"Record{number}", "fields": [{"name": "id", "type": "long"}]}
        body = msgspec.json.encode({"schema": msgspec.json.encode(schema).decode()})
        for request in (
            RegistryRequest("POST", f"{subject}/versions", body),
            RegistryRequest("DELETE", subject),
            RegistryRequest("DELETE", f"{subject}?permanent=true"),
        ):
            response = await ask_registry(self._cluster, request)
            if response.status != 200:
                raise ChurnError(f"{request.method} {request.target}: {response.body.decode()}")


def _check(results: Iterable[Any]) -> None:
    for result in results:
        if result.error_code:
            raise KafkaError(ErrorCode.of(result.error_code), result.error_message or "")

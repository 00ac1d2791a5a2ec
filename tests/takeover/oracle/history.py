"""A seeded sequence of what users do to a Kafka cluster. Kafka's own timing is not seeded."""

import asyncio
import hashlib
import random
import signal
import time
from collections.abc import Awaitable, Callable, Mapping

import msgspec
from confluent_kafka import Consumer, KafkaException, ShareConsumer, TopicPartition

from kafkawire.access.acls import CLUSTER_NAME, Acl, AclOperation, PatternType, Permission, ResourceType
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest
from kafkawire.protocol.records.delete_records import DeleteRecordsRequest
from kafkawire.protocol.security.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kafkawire.protocol.security.create_acls import CreateAclsRequest
from kafkawire.protocol.security.delete_acls import DeleteAclsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kafkawire.protocol.topics.list_partition_reassignments import ListPartitionReassignmentsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.coordinators import CoordinatorType
from metadata.records import ConfigResourceType, ScramMechanism
from tests.takeover.oracle.clients import Record, client_settings, new_producer, send, transactional_producer
from tests.takeover.oracle.requests import ask, ask_coordinator
from tests.takeover.oracle.servers import Kafka
from tests.takeover.oracle.settings import Case
from tests.takeover.oracle.view import GROUPS, QUEUE, TRANSACTIONAL_IDS, password_of
from tests.waiting import FAILED_REQUESTS, PATIENCE, eventually, until

_TOPIC_SETTINGS = {
    "compression.type": ["gzip", "zstd", "uncompressed"],
    "delete.retention.ms": ["0", "60000"],
    "flush.messages": ["1"],
    "index.interval.bytes": ["0", "4096"],
    "max.message.bytes": ["900000"],
    "message.timestamp.type": ["LogAppendTime"],
    "preallocate": ["true"],
    "retention.bytes": ["1000000000"],
    "retention.ms": ["-1", "3000000000000"],
    "segment.ms": ["100", "1000"],
}
_BROKER_SETTINGS = {"log.retention.bytes": ["2000000000"], "message.max.bytes": ["1000000", "2000000"]}
_CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
_USERS = ("ann", "bob@example.org", "CN=cem k,O=a+b")
_RATES = ("producer_byte_rate", "consumer_byte_rate", "request_percentage")
_SET = 0
_DELETE = 1
_TIMEOUT_MS = 30_000
_TEN_YEARS_MS = 3650 * 24 * 3600 * 1000
_LIFE_MS = 15_000

IMPORTED = "imported"
AGING = "aging"
EXPIRING = 5
"""The number of old records in both topics. Those of `AGING` expire while the stopped directories rest."""


class _Topic(msgspec.Struct):
    partitions: int
    replication_factor: int
    is_compacted: bool
    ends: dict[int, int] = {}
    """A lower bound of each partition's end offset."""


class History:
    """Does each kind of step at least once, in a random order and among further random steps."""

    def __init__(self, case: Case, kafka: Kafka, cluster: ClusterClient, bootstrap: str) -> None:
        self._case = case
        self._kafka = kafka
        self._cluster = cluster
        self._bootstrap = bootstrap
        self._chance = random.Random(case.seed)
        self._topics: dict[str, _Topic] = {}
        self._topics_made = 0
        self._acls: list[Acl] = []

    async def run(self) -> None:
        await until(
            lambda: self._cluster.metadata(()),
            lambda seen: len(seen.brokers) == self._case.nodes,
            despite=FAILED_REQUESTS,
        )
        await self.create_topic(is_compacted=True)
        await self.create_topic(is_compacted=False)
        frequent = [self.produce] * 6 + [self.transact, self.alter_topic, self.alter_acls, self.alter_quota]
        frequent += [self.create_topic, self.delete_records, self.alter_user, self.commit_offsets]
        rare = [
            self.delete_topic,
            self.add_partition,
            self.alter_broker,
            self.switch_policy,
            self.delete_group,
        ]
        rare += [self.take_tasks] if self._case.release == 4 else []
        rare += [self.reassign, self.elect] * 2 if self._case.nodes > 1 else []
        await self._in_random_order([*frequent, *rare, *self._chance.choices(frequent + rare, k=12)])
        if self._case.nodes > 1 and self._chance.random() < 0.7:
            await self.lose_broker()
        await self._in_random_order([*self._chance.choices(frequent + rare, k=6), self.create_topic])
        await self._in_random_order([self.produce, self.alter_acls, self.alter_user, self.commit_offsets])
        await self.transact(stays_open=True)
        await self.begin_move()
        await self.import_old_records()

    async def _in_random_order(self, steps: list[Callable[[], Awaitable[None]]]) -> None:
        for step in self._chance.sample(steps, len(steps)):
            await step()

    # -- topics ----------------------------------------------------------------------------------------

    async def create_topic(self, name: str | None = None, *, is_compacted: bool | None = None) -> None:
        chance = self._chance
        brokers = self._kafka.running
        self._topics_made += 1
        name = name or chance.choice(["orders{}", "prices-{}", "a.b-{}-delete", "_t{}"]).format(
            self._topics_made
        )
        is_compacted = chance.random() < 0.4 if is_compacted is None else is_compacted
        topic = _Topic(chance.randint(1, 3), min(chance.randint(2, 3), len(brokers)), is_compacted)
        settings = {
            key: chance.choice(_TOPIC_SETTINGS[key]) for key in chance.sample(list(_TOPIC_SETTINGS), 2)
        }
        if is_compacted:
            settings |= {"cleanup.policy": chance.choice(["compact", "compact,delete"]), "segment.ms": "100"}
        if self._case.release < 4 and chance.random() < 0.3:
            settings["message.downconversion.enable"] = "false"
        asked = CreateTopicsRequest.CreatableTopic
        assignments = [
            asked.CreatableReplicaAssignment(each, chance.sample(brokers, topic.replication_factor))
            for each in range(topic.partitions)
        ]
        configs = [asked.CreatableTopicConfig(*each) for each in settings.items()]
        request = CreateTopicsRequest([asked(name, -1, -1, assignments, configs)])
        await ask(self._cluster, ApiKey.CREATE_TOPICS, request)
        self._topics[name] = topic
        await self._await_partitions(name, topic.partitions)

    async def delete_topic(self) -> None:
        """With ZooKeeper, the deletion stays pending while a broker is away."""
        name = self._some_topic()
        is_reborn = self._chance.random() < 0.6
        del self._topics[name]
        is_pending = self._case.has_zookeeper and len(self._kafka.running) < self._case.nodes
        request = DeleteTopicsRequest(
            topics=[DeleteTopicsRequest.DeleteTopicState(name=name)],
            timeout_ms=0 if is_pending else _TIMEOUT_MS,
        )
        await ask(self._cluster, ApiKey.DELETE_TOPICS, request, accepted=[ErrorCode.REQUEST_TIMED_OUT])
        await self._await_partitions(name, 0)
        await self.create_topic(name if is_reborn and not is_pending else None)

    async def add_partition(self) -> None:
        name = self._some_topic()
        topic = self._topics[name]
        brokers = self._kafka.running
        if topic.replication_factor <= len(brokers):
            topic.partitions += 1
            asked = CreatePartitionsRequest.CreatePartitionsTopic
            assignment = asked.CreatePartitionsAssignment(
                self._chance.sample(brokers, topic.replication_factor)
            )
            request = CreatePartitionsRequest([asked(name, topic.partitions, [assignment])], _TIMEOUT_MS)
            await ask(self._cluster, ApiKey.CREATE_PARTITIONS, request)
            await self._await_partitions(name, topic.partitions)

    async def _await_partitions(self, name: str, count: int) -> None:
        """Wait until each running broker knows so many partitions, each with a running leader."""
        for broker in self._kafka.running:
            await until(
                lambda broker=broker: self._cluster.call(broker, ApiKey.METADATA, MetadataRequest((name,))),
                lambda seen: sum(p.leader in self._kafka.running for p in seen.topics[0].partitions) == count,
                despite=FAILED_REQUESTS,
            )

    def _some_topic(self) -> str:
        return self._chance.choice(sorted(self._topics))

    def _some_partition(self) -> tuple[str, int]:
        name = self._some_topic()
        return name, self._chance.randrange(self._topics[name].partitions)

    # -- records ---------------------------------------------------------------------------------------

    def _records(self) -> list[Record]:
        """Few keys, so that compaction has work. Some records lack a value, and some have an earlier time."""
        chance = self._chance
        name = self._some_topic()
        topic = self._topics[name]
        records = []
        for _ in range(chance.choice([1, 8, 40])):
            has_key = topic.is_compacted or chance.random() < 0.8
            key = f"k{chance.randrange(8)}".encode() if has_key else None
            value = chance.randbytes(chance.choice([0, 4, 4, 300])).hex().encode()
            headers = (("trace", b"1"), ("empty", None))[: chance.choice([0, 0, 1, 2])]
            timestamp = int(time.time() * 1000) - chance.choice([0, 0, 0, 50, 5000])
            partition = chance.randrange(topic.partitions)
            topic.ends[partition] = topic.ends.get(partition, 0) + 1
            is_tombstone = chance.random() < 0.15
            records.append(Record(name, partition, key, None if is_tombstone else value, headers, timestamp))
        return records

    def _producer_settings(self) -> dict[str, object]:
        chance = self._chance
        return {"compression.type": chance.choice(_CODECS), "batch.num.messages": chance.choice([2, 7, 100])}

    async def produce(self) -> None:
        settings = self._producer_settings() | {"enable.idempotence": self._chance.random() < 0.6}
        records = [*self._records(), *self._records()]
        await asyncio.to_thread(lambda: send(new_producer(self._bootstrap, settings), records))

    async def transact(self, *, stays_open: bool = False) -> None:
        """Run some transactions with offsets. The producer may vanish during its last transaction."""
        chance = self._chance
        name = self._chance.choice(TRANSACTIONAL_IDS)
        settings = self._producer_settings()
        endings = [
            *chance.sample(["commit", "abort"], 2),
            "open" if stays_open or chance.random() < 0.3 else "",
        ]
        work = [
            (ending, [*self._records(), *self._records()], self._some_offset())
            for ending in filter(None, endings)
        ]
        group = chance.choice(GROUPS)

        def run() -> None:
            producer = transactional_producer(self._bootstrap, name, settings)
            with Consumer(client_settings(self._bootstrap, {"group.id": group})) as outsider:
                for ending, records, offset in work:
                    producer.begin_transaction()
                    send(producer, records)
                    producer.send_offsets_to_transaction(
                        [offset], outsider.consumer_group_metadata(), PATIENCE
                    )
                    if ending != "open":
                        getattr(producer, f"{ending}_transaction")(PATIENCE)

        await asyncio.to_thread(run)

    async def delete_records(self) -> None:
        name, partition = self._some_partition()
        offset = self._chance.randint(0, self._topics[name].ends.get(partition, 0))
        offset = -1 if self._chance.random() < 0.2 else offset  # all records
        asked = DeleteRecordsRequest.DeleteRecordsTopic
        request = DeleteRecordsRequest(
            [asked(name, [asked.DeleteRecordsPartition(partition, offset)])], _TIMEOUT_MS
        )
        (topic,) = (await self._cluster.metadata([name])).topics
        (leader,) = (each.leader for each in topic.partitions if each.partition == partition)
        harmless = [
            ErrorCode.POLICY_VIOLATION,
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.OFFSET_OUT_OF_RANGE,
        ]
        await ask(self._cluster, ApiKey.DELETE_RECORDS, request, node=leader, accepted=harmless)

    async def import_old_records(self) -> None:
        """Write records that only Kafka's `log.retention.ms` keeps, and records that will soon expire."""
        now = int(time.time() * 1000)
        aging = {"retention.ms": str(_TEN_YEARS_MS), "segment.ms": str(_TEN_YEARS_MS // 2)}
        for name, settings in ((IMPORTED, {}), (AGING, aging)):
            asked = CreateTopicsRequest.CreatableTopic
            configs = [asked.CreatableTopicConfig(*each) for each in settings.items()]
            request = CreateTopicsRequest([asked(name, 1, len(self._kafka.running), [], configs)])
            await ask(self._cluster, ApiKey.CREATE_TOPICS, request)
            await self._await_partitions(name, 1)
        old = [Record(IMPORTED, 0, None, b"old", timestamp=now - _TEN_YEARS_MS)] * EXPIRING
        old += [Record(AGING, 0, None, b"old", timestamp=now - _TEN_YEARS_MS + _LIFE_MS)] * EXPIRING

        def run() -> None:
            producer = new_producer(self._bootstrap, {"enable.idempotence": True})
            send(producer, old)
            send(producer, [Record(AGING, 0, None, b"begins a new segment")])

        await asyncio.to_thread(run)

    # -- groups ----------------------------------------------------------------------------------------

    def _some_offset(self) -> TopicPartition:
        offset = self._chance.randrange(50)
        note = self._chance.choice(["", "a note"])
        return TopicPartition(*self._some_partition(), offset, note, self._chance.choice([-1, 0]))

    async def commit_offsets(self) -> None:
        """Commit as a member of either protocol, or from outside the group."""
        chance = self._chance
        offsets = [self._some_offset()]
        protocol = chance.choice([None, "classic", "consumer" if self._case.release == 4 else None])
        settings = {
            "group.id": chance.choice(GROUPS),
            "group.protocol": protocol or "classic",
            "enable.auto.commit": False,
            "isolation.level": "read_uncommitted",
        }

        def run() -> None:
            with Consumer(client_settings(self._bootstrap, settings)) as consumer:
                if protocol is not None:
                    consumer.subscribe([offsets[0].topic])
                    eventually(lambda: (consumer.poll(0.1), consumer.assignment())[1])
                eventually(
                    lambda: consumer.commit(offsets=offsets, asynchronous=False), despite=(KafkaException,)
                )

        await asyncio.to_thread(run)

    async def delete_group(self) -> None:
        group = self._chance.choice(GROUPS)
        key = ApiKey.DELETE_GROUPS
        request = DeleteGroupsRequest([group])
        harmless = [ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.NON_EMPTY_GROUP]
        await ask_coordinator(self._cluster, CoordinatorType.GROUP, group, key, request, harmless)

    async def take_tasks(self) -> None:
        """A share group finishes the records of one poll."""
        await self._alter(ConfigResourceType.GROUP, QUEUE, {"share.auto.offset.reset": "earliest"})
        name = self._some_topic()
        topic = self._topics[name]
        settings = client_settings(self._bootstrap, {"group.id": QUEUE})
        task = Record(name, self._chance.randrange(topic.partitions), b"task", b"do it")

        def run() -> None:
            send(new_producer(self._bootstrap, {}), [task])
            with ShareConsumer(settings) as worker:
                worker.subscribe([name])
                eventually(lambda: list(worker.poll(0.2)))
                worker.commit_sync(PATIENCE)

        await asyncio.to_thread(run)

    # -- settings and access ---------------------------------------------------------------------------

    async def _alter(self, kind: ConfigResourceType, name: str, settings: Mapping[str, str | None]) -> None:
        asked = IncrementalAlterConfigsRequest.AlterConfigsResource
        changes = [
            asked.AlterableConfig(key, _DELETE if value is None else _SET, value)
            for key, value in settings.items()
        ]
        request = IncrementalAlterConfigsRequest([asked(kind, name, changes)])
        node = int(name) if kind is ConfigResourceType.BROKER and name else None
        await ask(self._cluster, ApiKey.INCREMENTAL_ALTER_CONFIGS, request, node=node)

    def _changes(self, choices: Mapping[str, list[str]]) -> dict[str, str | None]:
        keys = self._chance.sample(list(choices), 2)
        return {key: self._chance.choice([*choices[key], *choices[key], None]) for key in keys}

    async def alter_topic(self) -> None:
        await self._alter(ConfigResourceType.TOPIC, self._some_topic(), self._changes(_TOPIC_SETTINGS))

    async def switch_policy(self) -> None:
        """A topic that was compacted keeps its gaps. Its records keep their keys, since brokers may lag."""
        name = self._some_topic()
        self._topics[name].is_compacted = True
        policy = self._chance.choice(["delete", "compact"])
        await self._alter(ConfigResourceType.TOPIC, name, {"cleanup.policy": policy})

    async def alter_broker(self) -> None:
        for name in ("", str(self._chance.choice(self._kafka.running))):
            await self._alter(ConfigResourceType.BROKER, name, self._changes(_BROKER_SETTINGS))

    async def alter_acls(self) -> None:
        """Create some ACLs, and delete one."""
        chance = self._chance
        for _ in range(3):
            kind = chance.choice([each for each in ResourceType if each is not ResourceType.USER])
            name = chance.choice(["*", "orders", "a b:c"])
            pattern = chance.choice(list(PatternType))
            if kind is ResourceType.CLUSTER:
                name = CLUSTER_NAME
                pattern = PatternType.LITERAL
            principal = f"User:{chance.choice([*_USERS, '*'])}"
            host = chance.choice(["*", "192.0.2.7"])
            operation = chance.choice(
                [each for each in AclOperation if each <= AclOperation.IDEMPOTENT_WRITE]
            )
            self._acls.append(
                Acl(kind, name, pattern, principal, host, operation, chance.choice(list(Permission)))
            )
        creations = [CreateAclsRequest.AclCreation(*each) for each in self._acls[-3:]]
        await ask(self._cluster, ApiKey.CREATE_ACLS, CreateAclsRequest(creations))
        deletion = DeleteAclsRequest([DeleteAclsRequest.DeleteAclsFilter(*chance.choice(self._acls))])
        await ask(self._cluster, ApiKey.DELETE_ACLS, deletion)

    async def alter_quota(self) -> None:
        """The quotas are too high to delay anybody."""
        chance = self._chance
        asked = AlterClientQuotasRequest.EntryData
        names = {"user": [*_USERS, None], "client-id": ["app 1/*", None], "ip": ["192.0.2.7", None]}
        for _ in range(3):
            kinds = chance.choice([["user"], ["client-id"], ["user", "client-id"], ["ip"]])
            entity = [asked.EntityData(kind, chance.choice(names[kind])) for kind in kinds]
            key = "connection_creation_rate" if kinds == ["ip"] else chance.choice(_RATES)
            change = asked.OpData(key, chance.randint(10**7, 10**9), remove=chance.random() < 0.2)
            await ask(
                self._cluster, ApiKey.ALTER_CLIENT_QUOTAS, AlterClientQuotasRequest([asked(entity, [change])])
            )

    async def alter_user(self) -> None:
        """Set a user's credentials for both mechanisms, and delete one of them."""
        chance = self._chance
        asked = AlterUserScramCredentialsRequest
        user = chance.choice(_USERS)
        deleted = chance.choice(list(ScramMechanism))
        requests = []
        for mechanism in ScramMechanism:
            salt = chance.randbytes(20)
            iterations = chance.choice([4096, 5000])
            digest = mechanism.name.replace("_", "").lower()
            salted = hashlib.pbkdf2_hmac(digest, password_of(user).encode(), salt, iterations)
            upsertion = asked.ScramCredentialUpsertion(user, mechanism, iterations, salt, salted)
            requests.append(asked(upsertions=[upsertion]))
        for request in [*requests, asked(deletions=[asked.ScramCredentialDeletion(user, deleted)])]:
            await ask(self._cluster, ApiKey.ALTER_USER_SCRAM_CREDENTIALS, request)

    # -- replicas --------------------------------------------------------------------------------------

    async def _move(self, name: str, partition: int, replicas: list[int]) -> None:
        asked = AlterPartitionReassignmentsRequest.ReassignableTopic
        moved = asked(name, [asked.ReassignablePartition(partition, replicas)])
        key = ApiKey.ALTER_PARTITION_REASSIGNMENTS
        await ask(self._cluster, key, AlterPartitionReassignmentsRequest(topics=[moved]))

    async def reassign(self) -> None:
        (name, partition) = self._some_partition()
        brokers = self._kafka.running
        if (count := self._topics[name].replication_factor) <= len(brokers):
            await self._move(name, partition, self._chance.sample(brokers, count))
            key = ApiKey.LIST_PARTITION_REASSIGNMENTS
            request = ListPartitionReassignmentsRequest()
            await until(lambda: ask(self._cluster, key, request), lambda seen: not seen.topics)

    async def elect(self) -> None:
        """Elect the preferred leaders, which reassignments have changed."""
        harmless = [ErrorCode.ELECTION_NOT_NEEDED, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE]
        harmless += [ErrorCode.INVALID_TOPIC_EXCEPTION]  # ZooKeeper's controller is deleting the topic
        await ask(self._cluster, ApiKey.ELECT_LEADERS, ElectLeadersRequest(0, None), accepted=harmless)

    async def lose_broker(self) -> None:
        """A broker stops, and so misses the later records and metadata."""
        await self._kafka.stop(signal.SIGTERM, [self._chance.choice(self._kafka.running)])
        for name, topic in self._topics.items():
            await self._await_partitions(name, topic.partitions)

    async def begin_move(self) -> None:
        """Add a replica on the stopped broker, so that the move is pending. Only KRaft permits that."""
        if len(self._kafka.running) < self._case.nodes and not self._case.has_zookeeper:
            await self._move(*self._some_partition(), list(self._case.node_ids))

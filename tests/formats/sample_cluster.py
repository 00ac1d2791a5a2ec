"""A small cluster with every kind of stored data, and its client-visible state.

`make_sample.py` fills a cluster of one version and saves its directories; `test_formats.py` opens them.
"""

from collections import defaultdict
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    IsolationLevel,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kraft.client.cluster import ClusterClient

NODE_SETTINGS = {
    "log.index.interval.bytes": "200",
    "metadata.log.max.record.bytes.between.snapshots": "4000",
    "log.retention.check.interval.ms": "1000",
    "log.cleaner.backoff.ms": "200",
    "log.segment.delete.delay.ms": "0",
    "min.insync.replicas": "1",
    "offsets.topic.num.partitions": "4",
    "transaction.state.log.num.partitions": "4",
}
"""Settings of the nodes; few partitions and early snapshots keep the sample small and whole."""

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
MAX_ROUNDS_OF_COMPACTION = 1_000
OPEN_TRANSACTION = "left-open"
GROUPS = {"classic-group": "classic", "consumer-group": "consumer"}


def done(futures: Any) -> Any:
    """The single result of a call to the AdminClient."""
    ((_, future),) = futures.items()
    return future.result(30)


def fill(bootstrap: str) -> None:
    """Write every kind of data, and leave one transaction open."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    _create_topics(admin)
    _produce_with_every_codec(bootstrap)
    _compact(bootstrap)
    _change_topics(admin)
    _configure(admin)
    _run_transactions(bootstrap)
    for group, protocol in GROUPS.items():
        _consume(bootstrap, group, protocol)


def _create_topics(admin: AdminClient) -> None:
    for topic in (
        NewTopic("codecs", len(CODECS), 2, config={"retention.ms": "-1"}),
        NewTopic(
            "compacted",
            1,
            2,
            config={
                "cleanup.policy": "compact",
                "segment.bytes": "1048576",
                "segment.ms": "500",
                "min.cleanable.dirty.ratio": "0.01",
                "delete.retention.ms": "0",
            },
        ),
        NewTopic("transactions", 1, 2, config={"flush.messages": "1"}),
        NewTopic("grown", 1, 1),
        NewTopic("deleted", 1, 1),
        NewTopic("lost", 1, replica_assignment=[[1, 2]]),
        NewTopic("moved", 1, replica_assignment=[[1, 2]]),
        NewTopic("strict", 1, replica_assignment=[[1, 2]], config={"min.insync.replicas": "2"}),
    ):
        done(admin.create_topics([topic]))


def _produce_with_every_codec(bootstrap: str) -> None:
    for partition, codec in enumerate(CODECS):
        producer = Producer(
            {"bootstrap.servers": bootstrap, "compression.type": codec, "enable.idempotence": True}
        )
        for number in range(30):
            value = None if number == 7 else f"{codec} {number} ".encode() * 5
            headers = {"codec": codec, "empty": None} if number % 10 == 0 else None
            producer.produce("codecs", value, f"key-{number}", partition, headers=headers)
            if number % 10 == 9:
                producer.flush(30)


def _compact(bootstrap: str) -> None:
    """Write the same keys until the cleaner has removed a tombstone."""
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce("compacted", None, "deleted")
    for number in range(1, MAX_ROUNDS_OF_COMPACTION):
        for key in range(5):
            producer.produce("compacted", f"value {number}", f"key-{key}")
        producer.flush(30)
        if all(key != "deleted" for _, _, key, _, _ in _read(bootstrap, "compacted", 0)):
            return
    raise TimeoutError("nothing was compacted")


def _change_topics(admin: AdminClient) -> None:
    done(admin.create_partitions([NewPartitions("grown", 3)]))
    done(admin.delete_topics(["deleted"]))
    done(admin.delete_records([TopicPartition("codecs", 0, 12)]))


def _configure(admin: AdminClient) -> None:
    def change(kind: ResourceType, name: str, key: str, value: str) -> None:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        done(admin.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=[entry])]))

    change(ResourceType.TOPIC, "grown", "max.message.bytes", "2000000")
    change(ResourceType.BROKER, "1", "message.max.bytes", "3000000")
    change(ResourceType.GROUP, "consumer-group", "consumer.session.timeout.ms", "50000")
    credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    done(
        admin.alter_user_scram_credentials(
            [UserScramCredentialUpsertion("alice", credential, b"password", b"salt")]
        )
    )


def _run_transactions(bootstrap: str) -> None:
    def begin(transactional_id: str) -> Producer:
        producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id})
        producer.init_transactions(30)
        producer.begin_transaction()
        for number in range(5):
            producer.produce("transactions", f"{transactional_id} {number}")
        producer.flush(30)
        return producer

    begin("committed").commit_transaction(30)
    begin("aborted").abort_transaction(30)
    begin("committed").commit_transaction(30)
    left_open.append(begin(OPEN_TRANSACTION))


left_open: list[Producer] = []
"""Producers that must live until the nodes have stopped: librdkafka ends their transactions otherwise."""


def _consume(bootstrap: str, group: str, protocol: str) -> None:
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["codecs"])
    seen = 0
    while seen < 100:
        message = consumer.poll(30)
        if message is None or message.error():
            raise RuntimeError(f"{group}: {message and message.error()}")
        seen += 1
    consumer.commit(
        offsets=[TopicPartition("codecs", index, 13 + index, metadata=f"{index}") for index in range(5)],
        asynchronous=False,
    )
    # A KIP-848 member then has partitions that were assigned in different epochs.
    consumer.subscribe(["codecs", "transactions"])
    while consumer.poll(30).topic() != "transactions":
        pass
    consumer.close()


async def fill_by_requests(bootstrap: str) -> None:
    """Set client quotas and a cluster-wide broker default, for which librdkafka has no call."""
    async with ClusterClient(bootstrap) as cluster:
        request = request_class(ApiKey.ALTER_CLIENT_QUOTAS)
        entity = request.EntryData.EntityData(entity_type="user", entity_name="alice")
        rate = request.EntryData.OpData(key="producer_byte_rate", value=12345.0, remove=False)
        entry = request.EntryData(entity=[entity], ops=[rate])
        quotas = await cluster.call_any(
            ApiKey.ALTER_CLIENT_QUOTAS, request(entries=[entry], validate_only=False)
        )
        assert [each.error_code for each in quotas.entries] == [0]
        request = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS)
        resource = request.AlterConfigsResource
        config = resource.AlterableConfig(name="log.retention.ms", config_operation=0, value="-1")
        for_all = resource(resource_type=4, resource_name="", configs=[config])
        configs = await cluster.call_any(
            ApiKey.INCREMENTAL_ALTER_CONFIGS, request(resources=[for_all], validate_only=False)
        )
        assert [each.error_code for each in configs.responses] == [0]


async def describe_quotas(bootstrap: str) -> dict[str, float]:
    """Client quotas by the name of the user."""
    request = request_class(ApiKey.DESCRIBE_CLIENT_QUOTAS)
    async with ClusterClient(bootstrap) as cluster:
        response = await cluster.call_any(ApiKey.DESCRIBE_CLIENT_QUOTAS, request(components=[], strict=False))
    return {
        f"{each.entity[0].entity_type} {each.entity[0].entity_name} {value.key}": value.value
        for each in response.entries
        for value in each.values
    }


def describe(bootstrap: str) -> dict[str, Any]:
    """All client-visible state that must survive a restart, as JSON values."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    metadata = admin.list_topics(timeout=30)
    names = sorted(name for name in metadata.topics if not name.startswith("__"))
    partitions = [(name, index) for name in names for index in sorted(metadata.topics[name].partitions)]
    return {
        "cluster id": metadata.cluster_id,
        "topics": {name: _describe_topic(admin, name) for name in names},
        "configs": {
            f"{kind.name} {name}": _own_configs(admin, kind, name)
            for kind, name in (
                *((ResourceType.TOPIC, name) for name in names),
                (ResourceType.BROKER, "1"),
                (ResourceType.GROUP, "consumer-group"),
            )
        },
        "offsets": {
            f"{name}-{index}": [
                _offset(admin, name, index, spec) for spec in (OffsetSpec.earliest(), OffsetSpec.latest())
            ]
            for name, index in partitions
        },
        "committed": {group: _committed(admin, group) for group in GROUPS},
        "users": {
            user: [
                [each.mechanism.name, each.iterations] for each in future.result(30).scram_credential_infos
            ]
            for user, future in admin.describe_user_scram_credentials(["alice"]).items()
        },
        "records": {
            f"{name}-{index}": _read(bootstrap, name, index)
            for name, index in partitions
            if name != "compacted"
        },
        "newest of compacted": {str(key): value for _, _, key, value, _ in _read(bootstrap, "compacted", 0)},
    }


def group_protocols(bootstrap: str) -> dict[str, str]:
    """The protocol of each group, as its coordinator has loaded the group."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    return {group: done(admin.describe_consumer_groups([group])).type.name.lower() for group in GROUPS}


def _describe_topic(admin: AdminClient, name: str) -> dict[str, Any]:
    described = done(admin.describe_topics(TopicCollection([name])))
    return {
        "id": str(described.topic_id),
        "replicas": [sorted(node.id for node in each.replicas) for each in described.partitions],
    }


OWN_SOURCES = {ResourceType.TOPIC: {1}, ResourceType.BROKER: {2, 3}, ResourceType.GROUP: {8}}
"""The `ConfigSource` values of dynamic configs, per resource or cluster-wide."""


def _own_configs(admin: AdminClient, kind: ResourceType, name: str) -> dict[str, str]:
    configs = done(admin.describe_configs([ConfigResource(kind, name)]))
    return {
        key: entry.value for key, entry in sorted(configs.items()) if int(entry.source) in OWN_SOURCES[kind]
    }


def _offset(admin: AdminClient, name: str, partition: int, spec: OffsetSpec) -> int:
    asked = admin.list_offsets(
        {TopicPartition(name, partition): spec}, isolation_level=IsolationLevel.READ_UNCOMMITTED
    )
    return int(done(asked).offset)


def _committed(admin: AdminClient, group: str) -> list[list[Any]]:
    found = done(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
    return sorted([each.topic, each.partition, each.offset, each.metadata] for each in found.topic_partitions)


def _read(bootstrap: str, name: str, partition: int) -> list[list[Any]]:
    """Committed records: offset, timestamp, key, value and headers of each."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,  # the end is reported after an empty fetch
            "enable.auto.commit": False,
        }
    )
    consumer.list_topics(name, 30)  # without a known leader, librdkafka backs off for half a second
    consumer.assign([TopicPartition(name, partition, OFFSET_BEGINNING)])
    records = []
    while (message := consumer.poll(30)) is not None and not message.error():
        headers = [[key, value and value.decode()] for key, value in message.headers() or []]
        records.append(
            [
                message.offset(),
                message.timestamp()[1],
                message.key() and message.key().decode(),
                message.value() and message.value().decode(),
                headers,
            ]
        )
    consumer.close()
    assert message is not None, f"no end of {name}-{partition}"
    return records


def end_open_transaction(bootstrap: str) -> None:
    """Abort the open transaction by taking over its transactional id."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": OPEN_TRANSACTION})
    producer.init_transactions(30)


def commit_one_more(bootstrap: str) -> None:
    """Write one record in a transaction and commit."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "committed"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("transactions", "one more")
    producer.commit_transaction(30)


def count_by_topic(description: dict[str, Any]) -> dict[str, int]:
    """Number of committed records per topic in a description."""
    counts: dict[str, int] = defaultdict(int)
    for partition, records in description["records"].items():
        counts[partition.rpartition("-")[0]] += len(records)
    return dict(counts)


async def unregister(client: ClusterClient, broker_id: int) -> None:
    """Remove a broker from the cluster."""
    request = request_class(ApiKey.UNREGISTER_BROKER)(broker_id=broker_id)
    assert (await client.call_any(ApiKey.UNREGISTER_BROKER, request, 30.0)).error_code == 0


async def reassign(client: ClusterClient, name: str, replicas: list[int]) -> None:
    """Start to move the first partition of a topic."""
    request = request_class(ApiKey.ALTER_PARTITION_REASSIGNMENTS)
    partition = request.ReassignableTopic.ReassignablePartition(partition_index=0, replicas=replicas)
    topic = request.ReassignableTopic(name=name, partitions=[partition])
    response = await client.call_any(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request(topics=[topic]))
    assert [each.error_code for each in response.responses[0].partitions] == [0]

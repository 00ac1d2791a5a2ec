"""Admin clients that change topics, partitions, configurations, leaders and replicas under load."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest
from kafkawire.protocol.configs.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
)
from kafkawire.protocol.topics.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
)
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kafkawire.versions.admin import UpgradeType
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from metadata.levels import DEFAULT_LEVELS, ELR_VERSION

REPLICAS = 3
SWITCHED_FEATURES = (ELR_VERSION, ELR_VERSION, "transaction.version")
SHARE_OF_DOWNGRADES = 0.7
CONFIGS: tuple[tuple[str, tuple[str, ...]], ...] = (
    ("segment.ms", ("500", "3000", "604800000")),
    ("max.message.bytes", ("100000", "1048588")),
    ("message.timestamp.type", ("CreateTime", "LogAppendTime")),
    ("retention.ms", ("604800000", "-1")),
)


async def create_topic(
    admin: Admin,
    topic: str,
    partitions: int,
    configs: Mapping[str, str] | None = None,
    replicas: int = REPLICAS,
) -> None:
    """Create the topic unless it exists, as it does when a request is retried after a lost response."""
    try:
        await admin.create_topic(topic, partitions=partitions, replication_factor=replicas, configs=configs)
    except KafkaError as error:
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise


class TopicCreator(SimulatedClient):
    """Creates the topics that all clients use."""

    async def work(self, cluster: ClusterClient) -> None:
        context = self.context
        is_small = len(context.bootstrap) < context.replicas  # the autopilot then lets the topics grow
        replicas = -1 if is_small else context.replicas
        for topic in (context.topic, context.copies):
            await create_topic(Admin(cluster), topic, context.partitions, replicas=replicas)


class Administrator(SimulatedClient):
    """Runs each kind of admin operation at its mean interval. Rejections are expected."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.every: dict[str, float] = {}
        self._topics = 0
        self._actions: dict[str, Callable[[ClusterClient], Awaitable[Any]]] = {
            "add-topic": self._add_topic,
            "add-partitions": self._add_partitions,
            "configure": self._configure,
            "elect": self._elect,
            "reassign": self._reassign,
            "switch-features": self._switch_feature,
        }

    async def work(self, cluster: ClusterClient) -> None:
        due = {kind: self._next(mean) for kind, mean in self.every.items() if kind in self._actions}
        while due and not self.stopping.is_set():
            kind = min(due, key=lambda due_kind: due[due_kind])
            await self.sleep_until(due[kind])
            if self.stopping.is_set():
                return
            try:
                await self._actions[kind](cluster)
            except (KafkaError, *CONNECTION_FAILURES):
                pass
            due[kind] = self._next(self.every[kind])

    def _next(self, mean: float) -> float:
        return self.now + self.rng.expovariate(1.0 / mean)

    async def _add_topic(self, cluster: ClusterClient) -> None:
        self._topics += 1
        await Admin(cluster).create_topic(
            f"more-{self._topics}", partitions=self.rng.randint(1, 2), replication_factor=REPLICAS
        )

    async def _add_partitions(self, cluster: ClusterClient) -> None:
        topic = self._some_topic()
        topics = [
            CreatePartitionsRequest.CreatePartitionsTopic(
                name=topic, count=self.rng.randint(2, 5), assignments=None
            )
        ]
        request = CreatePartitionsRequest(topics=topics, timeout_ms=3000, validate_only=False)
        await cluster.call_any(ApiKey.CREATE_PARTITIONS, request)

    async def _configure(self, cluster: ClusterClient) -> None:
        name, values = self.rng.choice(CONFIGS)
        resource_class = IncrementalAlterConfigsRequest.AlterConfigsResource
        config = resource_class.AlterableConfig(name=name, config_operation=0, value=self.rng.choice(values))
        resource = resource_class(resource_type=2, resource_name=self.context.topic, configs=[config])
        await cluster.call_any(
            ApiKey.INCREMENTAL_ALTER_CONFIGS,
            IncrementalAlterConfigsRequest(resources=[resource], validate_only=False),
        )

    async def _elect(self, cluster: ClusterClient) -> None:
        request = ElectLeadersRequest(election_type=0, topic_partitions=None, timeout_ms=3000)
        await cluster.call_any(ApiKey.ELECT_LEADERS, request)

    async def _reassign(self, cluster: ClusterClient) -> None:
        topic_class = AlterPartitionReassignmentsRequest.ReassignableTopic
        brokers = list(self.context.bootstrap)
        replicas = self.rng.sample(brokers, min(REPLICAS, len(brokers)))
        partition = topic_class.ReassignablePartition(
            partition_index=self.rng.randrange(self.context.partitions), replicas=replicas
        )
        topic = topic_class(name=self.context.topic, partitions=[partition])
        await cluster.call_any(
            ApiKey.ALTER_PARTITION_REASSIGNMENTS,
            AlterPartitionReassignmentsRequest(timeout_ms=3000, topics=[topic]),
        )

    async def _switch_feature(self, cluster: ClusterClient) -> None:
        """Turn a feature off or on. Without ELR a power loss may lose records, so only scenarios do this."""
        name = self.rng.choice(SWITCHED_FEATURES)
        is_off = self.rng.random() < SHARE_OF_DOWNGRADES
        level = 0 if is_off else DEFAULT_LEVELS[name]
        kind = UpgradeType.SAFE_DOWNGRADE if is_off else UpgradeType.UPGRADE
        update = UpdateFeaturesRequest.FeatureUpdateKey(name, level, upgrade_type=kind)
        await cluster.call_any(ApiKey.UPDATE_FEATURES, UpdateFeaturesRequest(3000, [update]))

    def _some_topic(self) -> str:
        return f"more-{self.rng.randint(1, max(1, self._topics))}"

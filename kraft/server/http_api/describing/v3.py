"""Version 3: each resource has a kind, its own URL, and links to related resources.

The generated clients of the REST Proxy demand every link, so some links lead to routes that are not served.
"""

from typing import Annotated, Any, NamedTuple

import msgspec
from aiohttp import web
from msgspec import Meta

from kraft.process.http_requests import public_origin
from kraft.server.http_api.call import RestCall
from kraft.server.http_api.describing import lookups
from kraft.server.http_api.errors import RestError
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns
from metadata.configs.types import ConfigSource
from metadata.image import BrokerImage, PartitionImage, TopicImage
from metadata.records import NO_LEADER


class LinkV3(msgspec.Struct, frozen=True):
    """The URL of a related resource."""

    related: str


class _Resource(msgspec.Struct, frozen=True):
    kind: str
    metadata: dict[str, str | None]
    cluster_id: str


class ClusterV3(_Resource, frozen=True):
    """The cluster."""

    brokers: LinkV3
    topics: LinkV3


class BrokerV3(_Resource, frozen=True):
    """A broker, with the address of its first listener for clients."""

    broker_id: int
    host: str | None
    port: int | None
    rack: str | None
    configs: LinkV3
    partition_replicas: LinkV3


class TopicV3(_Resource, frozen=True):
    """A topic."""

    topic_name: str
    is_internal: bool
    replication_factor: Annotated[int, Meta(description="The replicas of partition 0.")]
    partitions_count: int
    partitions: LinkV3
    configs: LinkV3
    partition_reassignments: LinkV3


class SynonymV3(msgspec.Struct, frozen=True):
    """One source of a config's value."""

    name: str
    value: str | None
    source: str


class TopicConfigV3(_Resource, frozen=True):
    """A config that applies to a topic."""

    topic_name: str
    name: str
    value: str | None
    is_default: bool
    is_read_only: bool
    is_sensitive: bool
    source: str
    synonyms: list[SynonymV3]


class PartitionV3(_Resource, frozen=True):
    """A partition."""

    topic_name: str
    partition_id: int
    leader: LinkV3 | None
    replicas: LinkV3
    reassignment: LinkV3


class ReplicaV3(_Resource, frozen=True):
    """A replica."""

    topic_name: str
    partition_id: int
    broker_id: int
    is_leader: bool
    is_in_sync: bool
    broker: LinkV3


class _List(msgspec.Struct, frozen=True):
    kind: str
    metadata: dict[str, str | None]


class ClustersV3(_List, frozen=True):
    """A list of one cluster."""

    data: list[ClusterV3]


class BrokersV3(_List, frozen=True):
    """The brokers that serve."""

    data: list[BrokerV3]


class TopicsV3(_List, frozen=True):
    """The topics that the caller may see, without internal topics."""

    data: list[TopicV3]


class TopicConfigsV3(_List, frozen=True):
    """All configs that apply to a topic."""

    data: list[TopicConfigV3]


class PartitionsV3(_List, frozen=True):
    """The partitions of a topic."""

    data: list[PartitionV3]


class ReplicasV3(_List, frozen=True):
    """The replicas of a partition."""

    data: list[ReplicaV3]


class _Place(NamedTuple):
    """The URL and the resource name of one resource."""

    cluster_id: str
    url: str
    resource_name: str

    def child(self, noun: str, key: object) -> _Place:
        return _Place(self.cluster_id, f"{self.url}/{noun}s/{key}", f"{self.resource_name}/{noun}={key}")

    def head(self, kind: str) -> tuple[str, dict[str, str | None], str]:
        return kind, {"self": self.url, "resource_name": self.resource_name}, self.cluster_id

    def list_head(self, kind: str, path: str) -> tuple[str, dict[str, str | None]]:
        return f"{kind}List", {"self": f"{self.url}/{path}", "next": None}

    def link(self, path: str) -> LinkV3:
        return LinkV3(f"{self.url}/{path}")


def _cluster(call: RestCall) -> _Place:
    cluster_id = call.context.cluster_id
    url = f"{public_origin(call.request)}/v3/clusters/{cluster_id}"
    return _Place(cluster_id, url, f"crn:///kafka={cluster_id}")


async def describe_clusters(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the cluster that the path names."""
    place = _cluster(call)
    own = ClusterV3(*place.head("KafkaCluster"), place.link("brokers"), place.link("topics"))
    listed = ClustersV3("KafkaClusterList", {"self": place.url.rpartition("/")[0], "next": None}, [own])
    return await call.reply(own if "cluster_id" in call.path else listed)


async def describe_brokers(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the broker that the path names."""
    cluster = _cluster(call)
    brokers = [_broker(cluster, broker) for broker in lookups.live_brokers(call)]
    if "broker" in call.path:
        return await call.reply(_on_named_broker(call, brokers, "No active broker has the id"))
    return await call.reply(BrokersV3(*cluster.list_head("KafkaBroker", "brokers"), brokers))


async def describe_topics(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the topic that the path names."""
    cluster = _cluster(call)
    if "topic" in call.path:
        return await call.reply(_topic(cluster, await lookups.named_topic(call)))
    visible = in_turns(await lookups.visible_topics(call), call.context.clock, WorkClass.RESPONSES)
    topics = [_topic(cluster, topic) async for topic in visible]
    return await call.reply(TopicsV3(*cluster.list_head("KafkaTopic", "topics"), topics))


async def describe_topic_configs(call: RestCall) -> web.StreamResponse:
    """Serve the list."""
    topic = await lookups.named_topic(call)
    place = _cluster(call).child("topic", topic.name)
    configs = [_config(place, topic, config) for config in await lookups.topic_configs(call, topic)]
    return await call.reply(TopicConfigsV3(*place.list_head("KafkaTopicConfig", "configs"), configs))


async def describe_partitions(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the partition that the path names."""
    topic = await lookups.named_topic(call)
    place = _cluster(call).child("topic", topic.name)
    if "partition" in call.path:
        return await call.reply(_partition(place, topic, *lookups.named_partition(call, topic)))
    states = in_turns(enumerate(topic.partitions), call.context.clock, WorkClass.RESPONSES)
    partitions = [_partition(place, topic, *numbered) async for numbered in states]
    return await call.reply(PartitionsV3(*place.list_head("KafkaPartition", "partitions"), partitions))


async def describe_replicas(call: RestCall) -> web.StreamResponse:
    """Serve the list, or the replica that the path names."""
    topic = await lookups.named_topic(call)
    cluster = _cluster(call)
    index, state = lookups.named_partition(call, topic)
    place = cluster.child("topic", topic.name).child("partition", index)
    replicas = [
        ReplicaV3(
            *place.child("replica", broker_id).head("KafkaReplica"),
            topic_name=topic.name,
            partition_id=index,
            broker_id=broker_id,
            is_leader=broker_id == state.leader,
            is_in_sync=broker_id in state.isr,
            broker=cluster.link(f"brokers/{broker_id}"),
        )
        for broker_id in state.replicas
    ]
    if "broker" in call.path:
        return await call.reply(_on_named_broker(call, replicas, "The partition has no replica on broker"))
    return await call.reply(ReplicasV3(*place.list_head("KafkaReplica", "replicas"), replicas))


def _on_named_broker(call: RestCall, resources: list[BrokerV3] | list[ReplicaV3], refusal: str) -> object:
    for resource in resources:
        if resource.broker_id == int(call.path["broker"]):
            return resource
    raise RestError(404, f"{refusal} {call.path['broker']}.")


def _broker(cluster: _Place, broker: BrokerImage) -> BrokerV3:
    place = cluster.child("broker", broker.broker_id)
    host, port = next(((endpoint.host, endpoint.port) for endpoint in broker.endpoints), (None, None))
    links = place.link("configs"), place.link("partition-replicas")
    return BrokerV3(*place.head("KafkaBroker"), broker.broker_id, host, port, broker.rack, *links)


def _topic(cluster: _Place, topic: TopicImage) -> TopicV3:
    place = cluster.child("topic", topic.name)
    return TopicV3(
        *place.head("KafkaTopic"),
        topic_name=topic.name,
        is_internal=topic.internal,
        replication_factor=len(topic.partitions[0].replicas) if topic.partitions else 0,
        partitions_count=len(topic.partitions),
        partitions=place.link("partitions"),
        configs=place.link("configs"),
        partition_reassignments=place.link("partitions/-/reassignment"),
    )


def _config(of_topic: _Place, topic: TopicImage, entry: Any) -> TopicConfigV3:
    return TopicConfigV3(
        *of_topic.child("config", entry.name).head("KafkaTopicConfig"),
        topic_name=topic.name,
        name=entry.name,
        value=entry.value,
        is_default=entry.config_source == ConfigSource.DEFAULT_CONFIG,
        is_read_only=entry.read_only,
        is_sensitive=entry.is_sensitive,
        source=ConfigSource(entry.config_source).name,
        synonyms=[
            SynonymV3(synonym.name, synonym.value, ConfigSource(synonym.source).name)
            for synonym in entry.synonyms
        ],
    )


def _partition(of_topic: _Place, topic: TopicImage, index: int, state: PartitionImage) -> PartitionV3:
    place = of_topic.child("partition", index)
    leader = None if state.leader == NO_LEADER else place.link(f"replicas/{state.leader}")
    links = leader, place.link("replicas"), place.link("reassignment")
    return PartitionV3(*place.head("KafkaPartition"), topic.name, index, *links)

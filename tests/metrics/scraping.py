"""Sends known traffic to a cluster, and scrapes its nodes."""

import contextlib
import time
from collections.abc import Callable

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchRequest
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.configs.alter_client_quotas import AlterClientQuotasRequest
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.records import build_batch
from kraft.client.cluster import ClusterClient
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.launch.local_cluster import HOST, ClusterPlan
from metadata.records import ConfigResourceType
from tests.waiting import PATIENCE, until

SETTINGS = {
    "broker.session.timeout.ms": "60000",
    "offsets.topic.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
}
BATCH = build_batch([(time.time_ns() // 10**6, None, b"value")] * 5)


class Samples:
    """The samples of some nodes. No node may repeat a metric or a series."""

    def __init__(self, *texts: str) -> None:
        self.all = []
        for text in texts:
            families = list(text_string_to_metric_families(text))
            samples = [sample for family in families for sample in family.samples]
            assert len({(each.name, each.type) for each in families}) == len(families)
            assert len({(each.name, *sorted(each.labels.items())) for each in samples}) == len(samples)
            self.all += samples
        self.names = {each.name for each in self.all}

    def __call__(self, name: str, **labels: object) -> list[float]:
        """The values of the matching series. As in PromQL, an absent label is empty."""
        return [
            each.value
            for each in self.all
            if each.name == name and all(each.labels.get(key, "") == str(it) for key, it in labels.items())
        ]


class KnownTraffic:
    """Sends single requests to the brokers of any Kafka."""

    def __init__(self, client: ClusterClient) -> None:
        self.client = client

    async def limit_rates(self, rate: float = 1e9) -> None:
        """Give each pair of a user and a client id its own quotas."""
        entry = AlterClientQuotasRequest.EntryData
        entity = [entry.EntityData(kind, None) for kind in ("user", "client-id")]
        ops = [entry.OpData(key, rate) for key in ("producer_byte_rate", "consumer_byte_rate")]
        request = AlterClientQuotasRequest([entry(entity, [*ops, entry.OpData("request_percentage", 1e9)])])
        response = await self.client.call_any(ApiKey.ALTER_CLIENT_QUOTAS, request, PATIENCE)
        assert not response.entries[0].error_code

    async def produce(self, broker: int, topic: str, partition: int = 0, batch: bytes = BATCH) -> int:
        request = ProduceRequest(None, -1, 60_000, [ProducePartition(topic, partition, memoryview(batch))])
        return (await self.client.call(broker, ApiKey.PRODUCE, request, PATIENCE)).results[0].error_code

    async def fetch(self, broker: int, topic: str, offset: int, wait_ms: int = 0) -> int:
        wanted = [FetchPartition(topic, 0, -1, offset, -1, -1, 10**6)]
        request = FetchRequest(-1, wait_ms, 1, 10**6, 0, 0, -1, wanted, [], "")
        return (await self.client.call(broker, ApiKey.FETCH, request, PATIENCE)).results[0].error_code

    async def commit(self, group: str, topic: str, *offsets: int, member_id: str = "") -> None:
        partitions = [CommittedPartition(index, offset, -1, "") for index, offset in enumerate(offsets)]
        generation = 1 if member_id else -1
        topics = [CommittedTopic(topic, None, partitions)]
        request = OffsetCommitRequest(group, generation, member_id, None, -1, topics)
        with contextlib.closing(Coordinator(self.client, CoordinatorType.GROUP, group)) as coordinator:
            await coordinator.ask(
                ApiKey.OFFSET_COMMIT,
                request,
                lambda it: ErrorCode(it.results[0].error_code),
                PATIENCE,
                newest=9,
            )


class ScrapedCluster(KnownTraffic):
    """A cluster with a client. `urls` has the `/metrics` of each node to scrape."""

    def __init__(self, plan: ClusterPlan, client: ClusterClient) -> None:
        super().__init__(client)
        self.plan = plan
        self.urls = {node.node_id: f"http://{HOST}:{node.node_port}/metrics" for node in plan.nodes}

    async def text(self, node_id: int, query: str = "") -> str:
        async with aiohttp.request("GET", self.urls[node_id] + query, raise_for_status=True) as response:
            return await response.text()

    async def scrape(self, query: str = "") -> Samples:
        return Samples(*[await self.text(node_id, query) for node_id in self.urls])

    async def until(self, condition: Callable[[Samples], object]) -> Samples:
        return await until(self.scrape, condition)

    async def shows(self, name: str, values: list[float], **labels: object) -> Samples:
        """Wait until the matching series have these values, in the order of the nodes."""
        return await self.until(lambda samples: samples(name, **labels) == values)

    async def create(
        self, name: str, *replicas: list[int], is_awaited: bool = True, **configs: object
    ) -> None:
        """Create a topic with the given replicas of each partition, and wait for all their logs."""
        topic = CreateTopicsRequest.CreatableTopic
        places = [topic.CreatableReplicaAssignment(*each) for each in enumerate(replicas)]
        values = [topic.CreatableTopicConfig(key.replace("_", "."), str(it)) for key, it in configs.items()]
        request = CreateTopicsRequest(topics=[topic(name, -1, -1, places, values)], timeout_ms=60_000)
        assert not (await self.client.call_any(ApiKey.CREATE_TOPICS, request, PATIENCE)).topics[0].error_code
        if not is_awaited:
            return
        await self.until(
            lambda samples: (
                len(samples("kafka_log_log_size", topic=name)) == sum(map(len, replicas))
                and len(set(samples("kafka_server_brokermetadatametrics_last_applied_record_offset"))) == 1
            )
        )
        await self.client.refresh([name])

    async def subscribe(self, name: str, **configs: object) -> int:
        """Set the keys of a client metrics subscription."""
        return await self.configure(ConfigResourceType.CLIENT_METRICS, name, **configs)

    async def configure(self, kind: ConfigResourceType, name: str, **configs: object) -> int:
        """Set the keys of a resource, and wait until every node has applied them."""
        resource = IncrementalAlterConfigsRequest.AlterConfigsResource
        values = [resource.AlterableConfig(key.replace("_", "."), 0, str(it)) for key, it in configs.items()]
        request = IncrementalAlterConfigsRequest([resource(kind, name, values)])
        response = await self.client.call_any(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, PATIENCE)
        await self.until(
            lambda samples: (
                min(samples("kafka_server_brokermetadatametrics_last_applied_record_offset"))
                == max(samples("kafka_controller_kafkacontroller_lastappliedrecordoffset"))
            )
        )
        return response.responses[0].error_code

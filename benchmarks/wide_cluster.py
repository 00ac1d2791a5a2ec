"""Three nodes with both roles and thousands of partitions, all with records, to be stopped and started."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from benchmarks.clients import ClientFailedError
from benchmarks.parts.wire import Wire
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.frequent.produce_client import decode_produce_response, encode_produce_request
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.protocol.cluster.metadata import MetadataRequest, MetadataResponse
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST, LocalCluster

NODES = 3
PARTITIONS_PER_TOPIC = 100
TOPICS_PER_CREATION = 20
PARTITIONS_PER_REQUEST = 1000
TIMEOUT = 180.0
PAUSE = 0.1
"""Seconds before a client asks again, as `retry.backoff.ms`."""
CREATE_VERSION = 5
METADATA_VERSION = 9
PRODUCE_VERSION = 9

_Partition = MetadataResponse.MetadataResponseTopic.MetadataResponsePartition


class WideTopics:
    """Topics with `partitions` partitions in all, on the brokers at `ports`. Coroutines return seconds."""

    def __init__(self, ports: Mapping[int, int], partitions: int) -> None:
        self._ports = ports
        self._topics = [f"wide-{number}" for number in range(partitions // PARTITIONS_PER_TOPIC)]

    async def create(self) -> float:
        """Create the topics."""
        return await asyncio.to_thread(self._create, self._topics)

    async def fill(self) -> float:
        """Create and write one topic after the other, so that brokers that share a core keep up."""
        began = time.perf_counter()
        for topic in self._topics:
            await asyncio.to_thread(self._create, [topic])
            await asyncio.to_thread(self._write, [topic])
        return time.perf_counter() - began

    async def write(self) -> float:
        """Write a record to every partition, with `acks=all`."""
        return await asyncio.to_thread(self._write, self._topics)

    async def settle(self) -> float:
        """Wait until every partition has all its replicas in sync."""
        return await asyncio.to_thread(self._settle)

    def _create(self, names: Sequence[str]) -> float:
        began = time.perf_counter()
        for first in range(0, len(names), TOPICS_PER_CREATION):
            topics = [
                CreateTopicsRequest.CreatableTopic(
                    name=name, num_partitions=PARTITIONS_PER_TOPIC, replication_factor=NODES
                )
                for name in names[first : first + TOPICS_PER_CREATION]
            ]
            with Wire(HOST, self._ports[1]) as wire:
                request = CreateTopicsRequest(topics=topics, timeout_ms=50_000)
                wire.call(ApiKey.CREATE_TOPICS, CREATE_VERSION, request)  # `write` notices a missing topic
        return time.perf_counter() - began

    def _write(self, topics: Sequence[str]) -> float:
        began = time.perf_counter()
        left = _partitions_of(topics)
        with ThreadPoolExecutor(NODES) as threads:
            while True:
                by_port: dict[int, list[PartitionName]] = defaultdict(list)
                for name, partition in self._partitions({topic for topic, _ in left}):
                    if name in left and partition.leader_id >= 0:
                        by_port[self._ports[partition.leader_id]].append(name)
                left.difference_update(*threads.map(_acknowledged, by_port, by_port.values()))
                if not left:
                    return time.perf_counter() - began
                _pause(began, f"{len(left)} partitions take no record", PAUSE)

    def _settle(self) -> float:
        began = time.perf_counter()
        left = _partitions_of(self._topics)
        while True:
            known = self._partitions({topic for topic, _ in left})
            left -= {name for name, partition in known if len(partition.isr_nodes) == NODES}
            if not left:
                return time.perf_counter() - began
            _pause(began, f"{len(left)} partitions are not in sync", 5 * PAUSE)

    def _partitions(self, topics: Collection[str]) -> Iterator[tuple[PartitionName, _Partition]]:
        asked = [MetadataRequest.MetadataRequestTopic(name=name) for name in sorted(topics)]
        with Wire(HOST, self._ports[1]) as wire:
            request = MetadataRequest(topics=asked, allow_auto_topic_creation=False)
            response = wire.call(ApiKey.METADATA, METADATA_VERSION, request)
        return (
            ((topic.name, each.partition_index), each)
            for topic in response.topics
            for each in topic.partitions
        )


class WideCluster(WideTopics):
    """NODES nodes, each with a replica of `partitions` partitions."""

    def __init__(self, cluster: LocalCluster, partitions: int) -> None:
        super().__init__({node.node_id: node.kafka_port or 0 for node in cluster.plan.nodes}, partitions)
        self.cluster = cluster

    async def stop(self, node_ids: Collection[int]) -> float:
        """Send SIGTERM to these nodes at once, and wait for their processes to end."""
        began = time.perf_counter()
        statuses = await asyncio.gather(
            *(self.cluster.processes[each].terminate(TIMEOUT) for each in node_ids)
        )
        if any(statuses):
            raise ClientFailedError(f"the nodes ended with the statuses {statuses}")
        return time.perf_counter() - began

    async def start(self, node_ids: Collection[int]) -> float:
        """Start these nodes at once, and wait until they accept clients."""
        began = time.perf_counter()
        await asyncio.gather(*(self.cluster.processes[each].start(TIMEOUT) for each in node_ids))
        return time.perf_counter() - began


def _partitions_of(topics: Sequence[str]) -> set[PartitionName]:
    return {(topic, index) for topic in topics for index in range(PARTITIONS_PER_TOPIC)}


def _acknowledged(port: int, partitions: Sequence[PartitionName]) -> list[PartitionName]:
    """Write a record to each partition; returns the partitions that took it."""
    batch = memoryview(build_batch([(round(time.time() * 1000), None, bytes(100))]))
    taken: list[PartitionName] = []
    with Wire(HOST, port) as wire:
        for first in range(0, len(partitions), PARTITIONS_PER_REQUEST):
            some = partitions[first : first + PARTITIONS_PER_REQUEST]
            request = ProduceRequest(None, -1, 30_000, [ProducePartition(*name, batch) for name in some])
            wire.socket.sendall(encode_produce_request(PRODUCE_VERSION, 1, request, "benchmark"))
            results = decode_produce_response(PRODUCE_VERSION, memoryview(wire.receive())).results
            taken += [(str(each.topic), each.partition) for each in results if not each.error_code]
    return taken


def _pause(began: float, problem: str, seconds: float) -> None:
    if time.perf_counter() - began > TIMEOUT:
        raise ClientFailedError(problem)
    time.sleep(seconds)

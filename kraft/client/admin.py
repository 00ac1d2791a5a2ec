"""The admin client: manages topics and describes a cluster through Kafka's admin requests."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from uuid import UUID

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest
from kafkawire.protocol.cluster.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from kafkawire.protocol.configs.describe_configs import AWAITS_REPLICAS, DescribeConfigsRequest
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kafkawire.protocol.topics.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kafkawire.protocol.topics.list_partition_reassignments import ListPartitionReassignmentsRequest
from kraft.client.cluster import Backoff, Broker, CachedTopic, ClusterClient, describe_topics
from kraft.client.connections import CONNECTION_FAILURES

_ReplicaState = DescribeQuorumResponse.TopicData.PartitionData.ReplicaState
_TOPIC_RESOURCE = 2

METADATA_TOPIC = "__cluster_metadata"
ANSWER_GRACE = 1.0
"""Seconds to wait beyond the request's timeout for the broker's own timeout error."""


class Voter(msgspec.Struct, frozen=True):
    """A node as the active controller sees it.

    `last_caught_up_ms` is the wall-clock time at which the node last had the whole log, and
    `last_fetch_ms` the time of its last message. In every field, -1 means unknown.
    `listeners` has the name, host and port of a controller's listeners.
    """

    node_id: int
    log_end_offset: int
    last_caught_up_ms: int
    last_fetch_ms: int = -1
    directory_id: UUID | None = None
    listeners: tuple[tuple[str, str, int], ...] = ()


class RegisteredBroker(msgspec.Struct, frozen=True):
    """A broker that the controllers know. A fenced broker is down, starting, or disconnected from them."""

    node_id: int
    host: str
    port: int
    rack: str | None
    fenced: bool
    machine: int | None = None
    """The id of the machine's first broker, if the machine runs several broker processes."""


class Quorum(msgspec.Struct, frozen=True):
    """The controller quorum: its leader, its term, and the committed offset of its log."""

    leader_id: int
    epoch: int
    high_watermark: int
    voters: tuple[Voter, ...]
    observers: tuple[Voter, ...]


class ClusterState(msgspec.Struct, frozen=True):
    """A whole cluster at one moment. `quorum` is None while it has no active controller."""

    cluster_id: str | None
    brokers: tuple[Broker, ...]
    topics: tuple[CachedTopic, ...]
    quorum: Quorum | None


class Admin:
    """Sends admin requests through any broker.

    Retriable errors are retried for `timeout` seconds, then raised as KafkaError. An unreachable cluster
    raises one of CONNECTION_FAILURES.
    """

    def __init__(self, cluster: ClusterClient, timeout: float = 15.0) -> None:
        self.cluster = cluster
        self.timeout = timeout

    async def create_topic(
        self,
        name: str,
        *,
        partitions: int = -1,
        replication_factor: int = -1,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Create a topic; -1 selects the cluster's default.

        Raises KafkaError, such as TOPIC_ALREADY_EXISTS.
        """
        topic_class = CreateTopicsRequest.CreatableTopic
        topic = topic_class(
            name=name,
            num_partitions=partitions,
            replication_factor=replication_factor,
            assignments=[],
            configs=[
                topic_class.CreatableTopicConfig(name=key, value=value)
                for key, value in (configs or {}).items()
            ],
        )
        request = CreateTopicsRequest(topics=[topic], timeout_ms=self._timeout_ms(), validate_only=False)
        now = asyncio.get_running_loop().time
        backoff = Backoff(self.cluster.options.retry)
        deadline = now() + self.timeout
        while True:
            try:
                return await self._change(ApiKey.CREATE_TOPICS, request)
            except KafkaError as error:
                is_taken = error.code is ErrorCode.TOPIC_ALREADY_EXISTS
                if not is_taken or now() > deadline or not await self._is_being_deleted(name):
                    raise
            await backoff.pause(until=deadline)

    async def _is_being_deleted(self, name: str) -> bool:
        """With ZooKeeper, a deleted topic leaves the metadata before its name is free."""
        try:
            response = await self.cluster.metadata([name])
        except CONNECTION_FAILURES:
            return False
        return any(topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for topic in response.topics)

    async def delete_topic(self, name: str) -> None:
        """Delete a topic; raises KafkaError."""
        request = DeleteTopicsRequest(
            topics=[DeleteTopicsRequest.DeleteTopicState(name=name)],
            timeout_ms=self._timeout_ms(),
        )
        await self._change(ApiKey.DELETE_TOPICS, request)

    async def topics(self) -> list[CachedTopic]:
        """All topics, sorted by name."""
        return describe_topics(await self.cluster.metadata(None))

    async def topic(self, name: str) -> CachedTopic:
        """One topic; raises KafkaError(UNKNOWN_TOPIC_OR_PARTITION)."""
        response = await self.cluster.metadata([name])
        for described in describe_topics(response):
            return described
        code = response.topics[0].error_code if response.topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        raise KafkaError(ErrorCode.of(code), name)

    async def topic_configs(self, name: str) -> dict[str, str]:
        """The configuration overrides of a topic; raises KafkaError."""
        dynamic_topic_config = 1
        described = await self._describe_configs(name, None)
        return {
            config.name: config.value or ""
            for config in described
            if config.config_source == dynamic_topic_config
        }

    async def effective_configs(self, name: str, keys: Sequence[str]) -> dict[str, str]:
        """The values of a topic's `keys`, including defaults; raises KafkaError."""
        return {config.name: config.value or "" for config in await self._describe_configs(name, list(keys))}

    async def factor_to_follow(self, name: str) -> int:
        """The replication factor for a new topic that is to be as durable as this one; raises KafkaError.

        The result is -1 if the cluster is going to give this topic more replicas, or lists none (Event Hubs).
        """
        if AWAITS_REPLICAS in await self.effective_configs(name, [AWAITS_REPLICAS]):
            return -1
        return await self.target_factor(await self.topic(name)) or -1

    async def target_factor(self, topic: CachedTopic) -> int:
        """The replicas of partition 0 once a running reassignment has ended; raises KafkaError.

        The metadata list both old and new replicas. All of them count if the cluster refuses to list
        reassignments, which needs DESCRIBE on the cluster.
        """
        partition = topic.partitions[0]
        if len(partition.isr) >= len(partition.replicas):  # no replica is being added
            return len(partition.replicas)
        wanted = ListPartitionReassignmentsRequest.ListPartitionReassignmentsTopics(topic.name, [0])
        request = ListPartitionReassignmentsRequest(topics=[wanted])
        try:
            response = await self.cluster.call_any(ApiKey.LIST_PARTITION_REASSIGNMENTS, request)
        except KafkaError as error:
            if error.code is not ErrorCode.UNSUPPORTED_VERSION:
                raise
            return len(partition.replicas)
        moves = [move for moving in response.topics for move in moving.partitions if move.replicas]
        if moves:
            return len(moves[0].replicas) - len(moves[0].removing_replicas)
        latest = await self.topic(topic.name)  # a reassignment may just have ended
        return len(latest.partitions[0].replicas)

    async def _describe_configs(self, name: str, keys: list[str] | None) -> Any:
        resource = DescribeConfigsRequest.DescribeConfigsResource(
            resource_type=_TOPIC_RESOURCE, resource_name=name, configuration_keys=keys
        )
        request = DescribeConfigsRequest(
            resources=[resource], include_synonyms=False, include_documentation=False
        )
        response = await self.cluster.call_any(ApiKey.DESCRIBE_CONFIGS, request)
        (result,) = response.results
        _check(result.error_code, result.error_message)
        return result.configs

    async def min_insync_replicas(self, names: Sequence[str]) -> dict[str, int]:
        """The effective `min.insync.replicas` of each topic; unknown topics are left out."""
        resources = [
            DescribeConfigsRequest.DescribeConfigsResource(
                resource_type=_TOPIC_RESOURCE, resource_name=name, configuration_keys=["min.insync.replicas"]
            )
            for name in names
        ]
        request = DescribeConfigsRequest(resources=resources)
        response = await self.cluster.call_any(ApiKey.DESCRIBE_CONFIGS, request)
        return {
            result.resource_name: int(config.value)
            for result in response.results
            for config in result.configs
        }

    async def brokers(self) -> tuple[RegisteredBroker, ...]:
        """All registered brokers, including fenced ones (KIP-1073), sorted by id; raises KafkaError."""
        brokers, _ = await self.brokers_and_versions()
        return brokers

    async def brokers_and_versions(self) -> tuple[tuple[RegisteredBroker, ...], dict[int, str]]:
        """As `brokers`, with the versions of the responding broker and its controllers, by node id.

        Only kraft-node states versions, since 0.2.0.
        """
        request = DescribeClusterRequest(include_fenced_brokers=True, include_node_versions=True)
        response = await self.cluster.call_any(ApiKey.DESCRIBE_CLUSTER, request)
        _check(response.error_code, response.error_message)
        self.cluster.cluster_id = response.cluster_id
        machines = {broker.broker_id: broker.machine for broker in response.shared_machines}
        brokers = tuple(
            RegisteredBroker(
                broker.broker_id,
                broker.host,
                broker.port,
                broker.rack,
                broker.is_fenced,
                machines.get(broker.broker_id),
            )
            for broker in sorted(response.brokers, key=lambda broker: broker.broker_id)
        )
        return brokers, {node.node_id: node.version for node in response.node_versions}

    async def quorum(self) -> Quorum:
        """Describe the quorum; raises KafkaError if no active controller is found in time."""
        topic_class = DescribeQuorumRequest.TopicData
        request = DescribeQuorumRequest(
            topics=[
                topic_class(
                    topic_name=METADATA_TOPIC, partitions=[topic_class.PartitionData(partition_index=0)]
                )
            ]
        )
        response = await self._retried(ApiKey.DESCRIBE_QUORUM, request, _check_quorum)
        described = response.topics[0].partitions[0]
        return Quorum(
            described.leader_id,
            described.leader_epoch,
            described.high_watermark,
            _voters(described.current_voters, response.nodes),
            _voters(described.observers, response.nodes),
        )

    async def state(self) -> ClusterState:
        """Describe brokers, topics and the quorum."""
        topics = await self.topics()
        try:
            quorum = await self.quorum()
        except KafkaError as error:
            if not error.code.retriable:
                raise
            quorum = None
        brokers = tuple(sorted(self.cluster.brokers.values()))
        return ClusterState(self.cluster.cluster_id, brokers, tuple(topics), quorum)

    async def _change(self, key: ApiKey, request: Message) -> None:
        def check(response: CreateTopicsResponse | DeleteTopicsResponse) -> None:
            results = response.responses if isinstance(response, DeleteTopicsResponse) else response.topics
            for result in results:
                _check(result.error_code, result.error_message)

        await self._retried(key, request, check)

    async def _retried(self, key: ApiKey, request: Message, check: Callable[[Any], None]) -> Any:
        """Retry until `check` accepts the response or raises a fatal error, or the timeout expires.

        If the last attempt merely ran out of time, the broker's previous error is raised: it is more useful.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self.timeout
        backoff = Backoff(self.cluster.options.retry)
        last_error: KafkaError | None = None
        while True:
            response = None
            attempt_timeout = max(0.1, deadline - loop.time()) + (ANSWER_GRACE if last_error is None else 0.0)
            try:
                # With ZooKeeper, one broker is the controller, and the others do not forward requests.
                misdirected = last_error is not None and last_error.code is ErrorCode.NOT_CONTROLLER
                first = (await self.cluster.metadata(())).controller_id if misdirected else -1
                response = await self.cluster.call_any(key, request, attempt_timeout, first=first)
                check(response)
            except CONNECTION_FAILURES as failure:
                if loop.time() > deadline:
                    if last_error is not None:
                        raise last_error from failure
                    raise
                last_error = None
            except KafkaError as error:
                if not error.code.retriable or _is_final(key, error.code) or loop.time() > deadline:
                    raise
                last_error = error
            else:
                return response
            cause = ErrorCode.NETWORK_EXCEPTION if last_error is None else last_error.code
            self.cluster.events.retry(key, "the cluster", cause, backoff)
            await backoff.pause(getattr(response, "throttle_time_ms", 0) / 1000, until=deadline)

    def _timeout_ms(self) -> int:
        return int(self.timeout * 1000)


def _is_final(key: ApiKey, code: ErrorCode) -> bool:
    """Whether a normally retriable error is final here: the topic to delete does not exist."""
    return key is ApiKey.DELETE_TOPICS and code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _check(error_code: int, message: str | None) -> None:
    if error_code != ErrorCode.NONE:
        raise KafkaError(ErrorCode.of(error_code), message or "")


def _check_quorum(response: DescribeQuorumResponse) -> None:
    _check(response.error_code, response.error_message)
    _check(response.topics[0].partitions[0].error_code, response.topics[0].partitions[0].error_message)


def _voters(
    states: Sequence[_ReplicaState], nodes: Sequence[DescribeQuorumResponse.Node]
) -> tuple[Voter, ...]:
    listeners = {node.node_id: tuple((at.name, at.host, at.port) for at in node.listeners) for node in nodes}
    return tuple(
        Voter(
            state.replica_id,
            state.log_end_offset,
            state.last_caught_up_timestamp,
            state.last_fetch_timestamp,
            state.replica_directory_id,
            listeners.get(state.replica_id, ()),
        )
        for state in states
    )

"""The operator's client, which sends the admin requests that belong to a fault."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Any

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from kafkawire.aliases import PartitionName
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kafkawire.protocol.topics.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from kafkawire.protocol.topics.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kafkawire.protocol.topics.elect_leaders import ElectLeadersRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES

ConfigTarget = tuple[int, str]
"""Kafka's resource type, and a name."""
ALL_BROKERS: ConfigTarget = (4, "")
TOPIC_RESOURCE = 2
TIMEOUT_MS = 2000
RETRY_AFTER = 0.3
_SET = 0
_DELETE = 1


class OperatorClient(SimulatedClient):
    """Runs jobs side by side. After `stop` the jobs skip their waits, and run to their end."""

    _cluster: ClusterClient

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self._jobs: list[asyncio.Task[None]] = []

    async def work(self, cluster: ClusterClient) -> None:
        self._cluster = cluster
        await self.stopping.wait()
        for job in self._jobs:
            await job

    def take_on(self, job: Callable[[], Awaitable[None]]) -> None:
        """Start a job in this client's process."""

        async def run() -> None:
            await job()

        self.loop.call_soon(lambda: self._jobs.append(self.loop.create_task(run())))

    async def wait(self, seconds: float, until: Callable[[], bool] = lambda: False) -> None:
        """Wait for `seconds`, unless `until` holds earlier or the client is stopped."""
        deadline = self.now + seconds
        while self.now < deadline and not until() and not self.stopping.is_set():
            await self.sleep_until(min(deadline, self.now + RETRY_AFTER))

    async def reassign(self, targets: Mapping[PartitionName, Sequence[int]]) -> None:
        """Start moving partitions. The controller may refuse single partitions."""
        topic_class = AlterPartitionReassignmentsRequest.ReassignableTopic
        topics: dict[str, list[Any]] = {}
        for (name, index), replicas in targets.items():
            moved = topic_class.ReassignablePartition(partition_index=index, replicas=list(replicas))
            topics.setdefault(name, []).append(moved)
        request = AlterPartitionReassignmentsRequest(
            timeout_ms=TIMEOUT_MS,
            topics=[topic_class(name=name, partitions=moved) for name, moved in topics.items()],
        )
        await self._insist(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, lambda response: [response])

    async def elect_preferred_leaders(self) -> None:
        """Let the first replica of each partition lead, where that replica is in sync."""
        request = ElectLeadersRequest(election_type=0, topic_partitions=None, timeout_ms=TIMEOUT_MS)
        await self._insist(ApiKey.ELECT_LEADERS, request, lambda response: [response])

    async def elect_unclean_leaders(self, partitions: Iterable[PartitionName]) -> None:
        """Let any live replica lead each of these partitions, where it has no leader."""
        named = [ElectLeadersRequest.TopicPartitions(topic, [index]) for topic, index in partitions]
        request = ElectLeadersRequest(election_type=1, topic_partitions=named, timeout_ms=TIMEOUT_MS)
        await self._insist(ApiKey.ELECT_LEADERS, request, lambda response: [response])

    async def configure(self, changes: Mapping[ConfigTarget, Mapping[str, str | None]]) -> None:
        """Set configurations; None deletes a key."""
        resource_class = IncrementalAlterConfigsRequest.AlterConfigsResource
        resources = [
            resource_class(
                resource_type=kind,
                resource_name=name,
                configs=[
                    resource_class.AlterableConfig(
                        name=key, config_operation=_DELETE if value is None else _SET, value=value
                    )
                    for key, value in values.items()
                ],
            )
            for (kind, name), values in changes.items()
        ]
        request = IncrementalAlterConfigsRequest(resources=resources, validate_only=False)
        await self._insist(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, lambda response: response.responses)

    async def move_logs(self, broker_id: int, targets: Mapping[PartitionName, str]) -> None:
        """Ask a broker once to move replicas to log directories. The broker may be down, or refuse some."""
        make = AlterReplicaLogDirsRequest.AlterReplicaLogDir
        moves = [
            make(path, [make.AlterReplicaLogDirTopic(name, [index])])
            for (name, index), path in targets.items()
        ]
        request = AlterReplicaLogDirsRequest(moves)
        with contextlib.suppress(*CONNECTION_FAILURES):
            await self._cluster.call_any(
                ApiKey.ALTER_REPLICA_LOG_DIRS, request, TIMEOUT_MS / 1000, first=broker_id
            )

    async def _insist(self, key: ApiKey, request: Any, results: Callable[[Any], Iterable[Any]]) -> None:
        """Repeat a request until none of its results has an error. Raises ViolationError for a refusal."""
        while True:
            try:
                response = await self._cluster.call_any(key, request, TIMEOUT_MS / 1000 + 0.5)
            except CONNECTION_FAILURES:
                pass
            else:
                errors = [ErrorCode(result.error_code) for result in results(response) if result.error_code]
                if not errors:
                    return
                if not all(error.retriable for error in errors):
                    raise ViolationError(f"{key.name} was refused: {response}")
            await asyncio.sleep(RETRY_AFTER)

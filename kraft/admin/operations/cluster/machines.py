"""Finds the brokers that share a machine. Such brokers cannot hold replicas of the same partition."""

from kafkawire.apis import ApiKey
from kafkawire.protocol.cluster.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kraft.admin.operations.requests import api_version, ask_any
from kraft.admin.operations.target import Target


async def shared_machines(target: Target) -> dict[int, int]:
    """The machine of each broker that shares one. Apache Kafka is not asked. Raises OperationError."""
    if await api_version(target, ApiKey.PRIVATE_CALL) < 0:
        return {}
    request = DescribeClusterRequest(include_node_versions=True)
    response = await ask_any(target, ApiKey.DESCRIBE_CLUSTER, request, DescribeClusterResponse)
    return {broker.broker_id: broker.machine for broker in response.shared_machines}


async def most_replicas(target: Target) -> int:
    """The highest replication factor that the live brokers allow. Raises OperationError."""
    machines = await shared_machines(target)
    return len({machines.get(broker, broker) for broker in target.cluster.brokers})

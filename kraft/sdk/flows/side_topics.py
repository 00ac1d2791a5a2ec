"""Creates the topics that serve another topic: for its dead letters, and for its delayed records."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.admin import Admin
from kraft.sdk.errors import explained
from kraft.sdk.runtime import ClientRuntime


async def ensure_side_topic(
    runtime: ClientRuntime, name: str, served: str, config: Mapping[str, str], *, extra_bytes: int = 0
) -> None:
    """Create a missing topic with one partition, and as durable as the `served` topic.

    The new topic accepts records that are `extra_bytes` larger.
    """
    cluster, admin = runtime.cluster, Admin(runtime.cluster)
    with explained():
        if name not in cluster.topics:
            await cluster.refresh([name])
        if name in cluster.topics:
            return
        limits = await admin.effective_configs(served, ["min.insync.replicas", "max.message.bytes"])
        limits["max.message.bytes"] = str(min(int(limits["max.message.bytes"]) + extra_bytes, 2**31 - 1))
        await runtime.partition_count(served)
        replicas = len(cluster.topics[served].partitions[0].replicas)
        try:
            await admin.create_topic(
                name, partitions=1, replication_factor=replicas, configs={**limits, **config}
            )
        except KafkaError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
    await runtime.partition_count(name)

"""The checks of the topics that a replay writes to, and the choice of the groups that get its records."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from kafkawire.access.acls import AclOperation
from kafkawire.apis import ApiKey
from kafkawire.errors import KafkaError
from kafkawire.protocol.topics.describe_topic_partitions import DescribeTopicPartitionsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.sdk.config_requests import TOPIC, describe_configs

_EFFECT: Final = "each replayed record replaces the newest value of its key"


class ReplayDestinations:
    """Looks up each topic once. `notes` has the doubts about the topics so far."""

    def __init__(self, cluster: ClusterClient, *, all_groups: bool) -> None:
        self.notes: list[str] = []
        self._cluster = cluster
        self._all_groups = all_groups
        self._is_compacted: dict[str, bool] = {}

    async def check(self, topic: str) -> None:
        """Look up a topic that gets records."""
        if topic in self._is_compacted:
            return
        policy = await self._cleanup_policy(topic)
        self._is_compacted[topic] = "compact" in (policy or "")
        if policy is None:
            self.notes.append(f"the configs of {topic} cannot be read; in a compacted topic, {_EFFECT}")
        elif self._is_compacted[topic]:
            self.notes.append(f"{topic} is compacted: {_EFFECT}, for all groups")

    def addressees(self, topic: str, groups: Collection[str | None]) -> set[str]:
        """The groups for a record that returns to a checked topic after failures in `groups`. Empty is all.

        In a compacted topic the record replaces the original. A group that has not read the original yet,
        and skips the replayed record, would get no value for the key.
        """
        is_for_all = self._all_groups or self._is_compacted[topic] or None in groups
        return set() if is_for_all else set(filter(None, groups))

    async def _cleanup_policy(self, topic: str) -> str | None:
        with suppress(KafkaError, *CONNECTION_FAILURES):
            async with asyncio.timeout(self._cluster.options.request_timeout):
                if not await self._hides_configs(topic):
                    for entry in await describe_configs(self._cluster, TOPIC, topic, ["cleanup.policy"]):
                        return str(entry.value)
        return None

    async def _hides_configs(self, topic: str) -> bool:
        """Whether the broker says that it would refuse, and then log a denial."""
        request = DescribeTopicPartitionsRequest([DescribeTopicPartitionsRequest.TopicRequest(topic)], 1)
        try:
            response = await self._cluster.call_any(ApiKey.DESCRIBE_TOPIC_PARTITIONS, request)
        except (KafkaError, *CONNECTION_FAILURES):
            return False
        granted = (described.topic_authorized_operations for described in response.topics)
        return any(
            operations > 0 and not operations & 1 << AclOperation.DESCRIBE_CONFIGS for operations in granted
        )


def audience_text(addressees: Collection[set[str]]) -> str | None:
    """Say who reads returned records, from the `addressees` of each topic. None if no record returns."""
    if not any(addressees):
        return "All groups and clients will read the records again." if addressees else None
    text = (
        f"The records are for {', '.join(sorted(set().union(*addressees)))}: the SDK's other groups skip them"
    )
    if not all(addressees):
        text += ", except in a compacted topic or where a dead letter names no group"
    return f"{text}. Other clients, and readers without a group, will read them again."

"""A client that polls a cluster until it reaches a given state."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kafkawire.protocol.groups.find_coordinator import FindCoordinatorRequest
from kraft.client.admin import Admin
from kraft.client.cluster import CachedTopic, ClusterClient, describe_topics
from kraft.client.connections import CONNECTION_FAILURES
from kraft.launch.children import concurrently
from kraft.process.fair_timeout import ProcessIds, fair_timeout

FIRST_PAUSE = 0.001
LAST_PAUSE = 0.05
REQUEST_TIMEOUT = 2.0


def _is_in_sync(topic: CachedTopic) -> bool:
    return all(
        len(partition.isr) == len(partition.replicas) and partition.leader >= 0
        for partition in topic.partitions
    )


class Observer:
    """Queries through `client`. Every wait raises TimeoutError after a `fair_timeout` for the `nodes`."""

    def __init__(self, client: ClusterClient, timeout: float, nodes: ProcessIds = tuple) -> None:
        self.client = client
        self._nodes = nodes
        self.timeout = timeout
        self.admin = Admin(client, timeout=timeout)

    async def until[T](self, condition: Callable[[], Awaitable[T | None]]) -> T:
        """Poll `condition` until it is true, retrying failed requests."""
        pause = FIRST_PAUSE
        async with fair_timeout(self.timeout, self._nodes):
            while True:
                with contextlib.suppress(KafkaError, *CONNECTION_FAILURES):
                    result = await condition()
                    if result:
                        return result
                await asyncio.sleep(pause)
                pause = min(LAST_PAUSE, pause * 2)

    async def metadata_of(
        self, brokers: Collection[int], names: tuple[str, ...] | None = None
    ) -> list[MetadataResponse]:
        """Each broker's own metadata of these topics, or of all. Raises one of CONNECTION_FAILURES."""
        if not self.client.brokers.keys() >= set(brokers):
            await self.client.metadata([])
        request = MetadataRequest(names)
        return await concurrently(
            [self.client.call(broker, ApiKey.METADATA, request, REQUEST_TIMEOUT) for broker in brokers]
        )

    async def all_report_in_sync(self, brokers: Collection[int], min_topics: int = 0) -> bool:
        """Whether each broker lists exactly `brokers`, at least `min_topics` topics, and only full ISRs.

        Every broker is asked, since a returning broker may have stale metadata.
        """
        return all(
            {broker.node_id for broker in response.brokers} == set(brokers)
            and len(topics := describe_topics(response)) >= min_topics
            and all(map(_is_in_sync, topics))
            for response in await self.metadata_of(brokers)
        )

    async def until_in_sync(self, *names: str) -> None:
        """Wait until every replica of these topics (or of all) is in sync."""

        async def in_sync() -> bool:
            topics = await self.admin.topics()
            wanted = [topic for topic in topics if topic.name in names or not names]
            return len(wanted) >= len(names) and all(map(_is_in_sync, wanted))

        await self.until(in_sync)

    async def topic(self, name: str) -> CachedTopic:
        """A topic as the metadata describes it now."""

        async def known() -> CachedTopic:
            return await self.admin.topic(name)

        return await self.until(known)

    async def leader(self, name: str, partition: int = 0) -> int:
        """Wait until the partition has a leader, and return its id."""

        async def led() -> int | None:
            leader = (await self.admin.topic(name)).partitions[partition].leader
            return leader if leader >= 0 else None

        return await self.until(led)

    async def until_led_by_another(self, name: str, node_id: int, partition: int = 0) -> int:
        """Wait for a leader other than `node_id`."""

        async def moved() -> int | None:
            leader = (await self.admin.topic(name)).partitions[partition].leader
            return leader if leader not in (-1, node_id) else None

        return await self.until(moved)

    async def coordinator(self, group: str) -> int:
        """Wait until the group has a coordinator, and return its id."""
        request = FindCoordinatorRequest(key=group, key_type=0, coordinator_keys=[group])

        async def found() -> int | None:
            response = await self.client.call_any(ApiKey.FIND_COORDINATOR, request)
            result = response.coordinators[0] if response.coordinators else response
            if result.error_code:
                raise KafkaError(ErrorCode.of(result.error_code))
            return int(result.node_id)

        return await self.until(found)

    async def active_controller(self) -> int:
        """Wait until the quorum has a leader, and return its id."""

        async def active() -> int | None:
            leader = (await self.admin.quorum()).leader_id
            return leader if leader >= 0 else None

        return await self.until(active)

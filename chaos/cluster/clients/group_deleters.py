"""Clients that delete groups.

A deleted group's offsets must stay deleted, and other groups' offsets must remain.

Group names are never reused, so a late request cannot affect another group. Commits are never retried: a
retry could take effect after the deletion.
"""

import asyncio
from collections.abc import Mapping, Sequence

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kafkawire.protocol.groups.delete_groups import DeleteGroupsRequest
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consumer import TopicPartition
from kraft.client.consuming.membership import GroupOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.group_consumer import GroupConsumer

EVERY = 8.0
"""Mean seconds between two groups."""
REQUEST_TIMEOUT = 8.0
"""Request timeout in seconds; after a timeout the group is abandoned."""


class GroupDeleter(SimulatedClient):
    """Commits offsets for a group, fetches them, deletes the group, and fetches them again."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.deleted: list[str] = []
        self._groups = 0

    async def work(self, cluster: ClusterClient) -> None:
        while not self.stopping.is_set():
            await self.sleep_until(self.now + self.rng.expovariate(1.0 / EVERY))
            self._groups += 1
            try:
                await self._commit_and_delete(cluster, f"passing-{self._groups}")
            except (KafkaError, *CONNECTION_FAILURES):
                continue

    async def _commit_and_delete(self, cluster: ClusterClient, group: str) -> None:
        """Raises KafkaError or CONNECTION_FAILURES if the group's state is unknown."""
        context = self.context
        offsets = {
            TopicPartition(context.topic, i): self.rng.randrange(1000) for i in range(context.partitions)
        }
        coordinator = Coordinator(cluster, CoordinatorType.GROUP, group)
        try:
            await commit_once(coordinator, group, offsets)
            if (found := await committed(cluster, group, list(offsets))) != offsets:
                raise ViolationError(f"{group} committed {offsets}, but OffsetFetch returned {found}")
            await self._delete(coordinator, group)
        finally:
            coordinator.close()
        self.deleted.append(group)
        if found := await committed(cluster, group, list(offsets)):
            raise ViolationError(f"{group} was deleted, but OffsetFetch returned {found}")

    async def _delete(self, coordinator: Coordinator, group: str) -> None:
        """Delete the group. If it is already gone, an earlier attempt lost its response."""
        request = DeleteGroupsRequest(groups_names=[group])
        try:
            await coordinator.ask(
                ApiKey.DELETE_GROUPS,
                request,
                lambda response: ErrorCode(response.results[0].error_code),
                REQUEST_TIMEOUT,
            )
        except KafkaError as error:
            if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise


class LastOffsetChecker(SimulatedClient):
    """Checks at the end of a history that these groups have no offsets left for the topic."""

    def __init__(self, context: ClientContext, number: int, groups: Sequence[str]) -> None:
        super().__init__(context, number)
        self._groups = groups

    async def work(self, cluster: ClusterClient) -> None:
        context = self.context
        partitions = [TopicPartition(context.topic, index) for index in range(context.partitions)]
        for group in self._groups:
            if found := await committed(cluster, group, partitions):
                raise ViolationError(f"{group} still has deleted offsets: {found}")


async def commit_once(coordinator: Coordinator, group: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Commit for a group without members, with no retry. Raises KafkaError, CONNECTION_FAILURES."""
    (topic,) = {partition.topic for partition in offsets}
    positions = [
        CommittedPartition(partition.partition, offset, -1, None) for partition, offset in offsets.items()
    ]
    request = OffsetCommitRequest(group, -1, "", None, -1, [CommittedTopic(topic, None, positions)])
    async with asyncio.timeout(REQUEST_TIMEOUT):
        connection = await coordinator.connection()
    response = await coordinator.answer(connection, ApiKey.OFFSET_COMMIT, request, REQUEST_TIMEOUT)
    for result in response.results:
        if result.error_code:
            raise KafkaError(ErrorCode(result.error_code), group)


async def committed(
    cluster: ClusterClient, group: str, partitions: list[TopicPartition]
) -> dict[TopicPartition, int]:
    """Fetch the group's committed offsets, omitting partitions that have none. Raises KafkaError."""
    consumer = GroupConsumer(cluster, [], GroupOptions(group, commit_timeout=REQUEST_TIMEOUT))
    try:
        found = await consumer.committed(partitions)
    finally:
        await consumer.close(leave=False)
    return {partition: position.offset for partition, position in found.items()}

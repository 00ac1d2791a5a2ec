"""KIP-848 group members: they send heartbeats and accept the coordinator's assignments.

Two guarantees are checked:
- A member that keeps sending heartbeats is not expired, even while the coordinator cannot write.
- A partition belongs to one member at a time.
"""

import asyncio
from collections.abc import Set
from typing import Any, NamedTuple
from uuid import UUID

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, SimulatedClient
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
)
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.coordinators import MOVED, Coordinator, CoordinatorType

GROUP = "modern"
SESSION = 3.0
INTERVAL = 1.2
SETTINGS = {
    "group.consumer.min.session.timeout.ms": "500",
    "group.consumer.session.timeout.ms": str(round(SESSION * 1000)),
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": str(round(INTERVAL * 1000)),
}
REQUEST_TIMEOUT = 1.5
"""Heartbeat timeout in seconds."""
LEAVE_CHANCE = 0.02
"""Probability that a member leaves after a heartbeat, explicitly or silently."""

JOINING = 0
LEAVING = -1
AssignedPartition = tuple[UUID, int]


class _Claim(NamedTuple):
    member_id: str
    until: float
    """Earliest time at which the member's session can expire."""


class ConsumerProtocolMember(SimulatedClient):
    """A KIP-848 group member that checks session expiry and exclusive partition ownership."""

    owners: dict[AssignedPartition, _Claim]
    """The last owner's claim on each partition; shared by all members of a history."""

    def __init__(self, context: ClientContext, number: int) -> None:
        super().__init__(context, number)
        self.owners = {}
        self._lives = 0
        self._member_id = ""
        self._epoch = JOINING
        self._owned: Set[AssignedPartition] = frozenset()
        self._last_heartbeat: float | None = None
        """Time of the last heartbeat that the coordinator received in time and answered."""
        self._may_lack_assignment = False
        """Whether a heartbeat has failed. As in Kafka's clients, the next one then has all fields."""

    async def work(self, cluster: ClusterClient) -> None:
        coordinator = Coordinator(cluster, CoordinatorType.GROUP, GROUP)
        self._join_anew()
        while not self.stopping.is_set():
            await self._heartbeat(coordinator)
            if self.rng.random() < LEAVE_CHANCE:
                if self.rng.random() < 0.5:
                    self._release(self._owned)  # a consumer revokes its partitions before it leaves
                    self._epoch = LEAVING
                    await self._heartbeat(coordinator)
                self._join_anew()
                await self.pause(1.0)
            await self.sleep_until(self.now + (INTERVAL if self._epoch > 0 else 0.3))
        coordinator.close()

    def _join_anew(self) -> None:
        self._release(self._owned)
        self._lives += 1
        self._member_id = f"{self.name}-{self._lives}"
        self._epoch = JOINING
        self._owned = frozenset()
        self._last_heartbeat = None

    async def _heartbeat(self, coordinator: Coordinator) -> None:
        sent_at = self.now
        request = self._request()
        self._may_lack_assignment = True
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                connection = await coordinator.connection()
                response = await connection.send(ApiKey.CONSUMER_GROUP_HEARTBEAT, request)
        except (KafkaError, *CONNECTION_FAILURES):
            coordinator.forget()
            self._last_heartbeat = None
            return
        code = ErrorCode(response.error_code)
        if code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH):
            self._check_expiry(code, sent_at)
            self._join_anew()
        elif code is ErrorCode.NONE:
            self._may_lack_assignment = False
            if self._epoch != LEAVING:
                self._take(response, sent_at)
        elif code in MOVED and code is not ErrorCode.COORDINATOR_NOT_AVAILABLE:
            # The next coordinator got none of these heartbeats; it starts the session when it takes over.
            coordinator.forget()
            self._last_heartbeat = None
            return
        self._last_heartbeat = sent_at

    def _check_expiry(self, code: ErrorCode, sent_at: float) -> None:
        """Check for an early expiry.

        An expiry is early if all earlier heartbeats were answered, the last within the session timeout.
        """
        if code is ErrorCode.UNKNOWN_MEMBER_ID and self._last_heartbeat is not None and self._epoch > 0:
            silence = self.now - self._last_heartbeat
            if silence < SESSION:
                raise ViolationError(
                    f"{self._member_id} expired {sent_at - self._last_heartbeat:.1f} s after a heartbeat"
                )

    def _request(self) -> Any:
        whole = self._epoch == JOINING or self._may_lack_assignment
        return ConsumerGroupHeartbeatRequest(
            group_id=GROUP,
            member_id=self._member_id,
            member_epoch=self._epoch,
            instance_id=None,
            rack_id=None,
            rebalance_timeout_ms=5000 if whole else -1,
            subscribed_topic_names=[self.context.topic] if whole else None,
            subscribed_topic_regex=None,
            server_assignor=None,
            topic_partitions=self._owned_topics(ConsumerGroupHeartbeatRequest),
        )

    def _owned_topics(self, request_class: Any) -> list[Any]:
        by_topic: dict[UUID, list[int]] = {}
        for topic_id, index in sorted(self._owned):
            by_topic.setdefault(topic_id, []).append(index)
        return [
            request_class.TopicPartitions(topic_id=topic_id, partitions=indices)
            for topic_id, indices in by_topic.items()
        ]

    def _take(self, response: Any, sent_at: float) -> None:
        self._epoch = response.member_epoch
        if response.assignment is not None:
            assigned = {
                (topic.topic_id, index)
                for topic in response.assignment.topic_partitions
                for index in topic.partitions
            }
            self._release(self._owned - assigned)
            self._owned = frozenset(assigned)
        for partition in self._owned:
            self._claim(partition, _Claim(self._member_id, sent_at + SESSION))

    def _claim(self, partition: AssignedPartition, claim: _Claim) -> None:
        other = self.owners.get(partition)
        if other is not None and other.member_id != claim.member_id and other.until > self.now:
            raise ViolationError(
                f"{claim.member_id} got partition {partition[1]}, which {other.member_id} owns"
            )
        self.owners[partition] = claim

    def _release(self, partitions: Set[AssignedPartition]) -> None:
        for partition in partitions:
            if self.owners.get(partition, _Claim("", 0.0)).member_id == self._member_id:
                del self.owners[partition]

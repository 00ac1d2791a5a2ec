"""Group membership by the consumer protocol (KIP-848): the coordinator assigns through heartbeats.

Each heartbeat has the member's whole state, and each response has the whole target assignment. A lost
response therefore needs no special care.
"""

import base64
import uuid
from collections.abc import Sequence
from contextlib import suppress

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.groups.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kraft.client.bell import Bell
from kraft.client.cluster import Backoff, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.membership import (
    BaseMembership,
    Fenced,
    GroupOptions,
    Joining,
    Member,
    Summoned,
)
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.coordinators import Coordinator, top_error

CONSUMER_PROTOCOL = "consumer"
"""The name of this protocol in `GroupOptions.protocols`."""

_JOIN = 0
_LEAVE = -1
_LEAVE_STATIC = -2
"""Member epochs with a special meaning."""

_FIRST_INTERVAL = 0.05
"""Seconds to the first heartbeat. The interval doubles from there, so a new member gets partitions early."""


class ConsumerMembership(BaseMembership):
    """A member whose generation is its member epoch. `Summoned` means that the target has changed."""

    _heartbeat_api = ApiKey.CONSUMER_GROUP_HEARTBEAT

    def __init__(
        self, cluster: ClusterClient, options: GroupOptions, topics: Sequence[str], bell: Bell
    ) -> None:
        super().__init__(cluster, options, topics, bell)
        self._id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        self._target: frozenset[tuple[uuid.UUID, int]] = frozenset()
        self._topic_ids: dict[str, uuid.UUID] = {}

    def look_at_topics(self) -> None:
        """Do nothing: the coordinator watches the topics."""

    def set_out(self) -> None:
        """Prepare `join`. A member with a new target stays a member."""
        standing = self.standing
        self.standing = standing.member if isinstance(standing, Summoned) else Joining(self._id)

    async def join(self) -> tuple[TopicPartition, ...]:
        """Join if necessary, and return the target assignment. Fatal errors raise KafkaError."""
        backoff = Backoff(self._cluster.options.retry)
        while isinstance(self.standing, Joining):
            try:
                await self._enter()
            except KafkaError as error:
                if not error.code.retriable:
                    self.standing = Fenced(error)
                    raise
                await backoff.pause()
        while (target := self._named_target()) is None:
            await backoff.pause()
            with suppress(*CONNECTION_FAILURES):
                await self._cluster.refresh(self._topics)
        return target

    async def close(self, *, leave: bool) -> None:
        """Stop heartbeats. A static member that does not `leave` frees its instance id for its successor."""
        await self._stop_heartbeats()
        if not leave and self._options.instance_id is not None and not isinstance(self.standing, Fenced):
            await self._send_once(self._heartbeat_api, self._request(_LEAVE_STATIC))
        await super().close(leave=leave)

    async def _enter(self) -> None:
        await self._stop_heartbeats()
        connection = await self.coordinator.connection()
        if not connection.features.get("group.version"):  # Kafka 3.7 to 3.9 list the API as a preview
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "the cluster lacks the consumer group protocol")
        self._target = frozenset()
        response = await self.coordinator.ask(
            self._heartbeat_api, self._request(_JOIN), top_error, self._options.session_timeout
        )
        self._last_generation = response.member_epoch
        self._interval = _FIRST_INTERVAL / 2
        self._accept(response)
        self.standing = Member(self._id, response.member_epoch)
        self._start_heartbeats()

    def _named_target(self) -> tuple[TopicPartition, ...] | None:
        """The target by topic names; None while the metadata lack a topic id."""
        known = {name: uuid.UUID(bytes=topic.topic_id) for name, topic in self._cluster.topics.items()}
        self._topic_ids = {topic: self._topic_ids[topic] for topic, _ in self._owned} | known
        names = {topic_id: name for name, topic_id in self._topic_ids.items()}
        if any(topic_id not in names for topic_id, _ in self._target):
            return None
        return tuple(sorted(TopicPartition(names[topic_id], index) for topic_id, index in self._target))

    def _request(self, epoch: int) -> ConsumerGroupHeartbeatRequest:
        # The target counts as owned, since the consumer may start on the target before the next heartbeat.
        ids = self._topic_ids
        claimed: dict[uuid.UUID, list[int]] = {}
        for topic_id, index in sorted(self._target | {(ids[topic], index) for topic, index in self._owned}):
            claimed.setdefault(topic_id, []).append(index)
        return ConsumerGroupHeartbeatRequest(
            group_id=self._options.group_id,
            member_id=self._id,
            member_epoch=epoch,
            instance_id=self._options.instance_id,
            rebalance_timeout_ms=int(self._options.rebalance_timeout * 1000),
            subscribed_topic_names=list(self._topics),
            topic_partitions=[
                ConsumerGroupHeartbeatRequest.TopicPartitions(*topic_claim) for topic_claim in claimed.items()
            ],
        )

    def _heartbeat_request(self) -> object:
        return self._request(self._last_generation)

    def _handle_heartbeat(self, response: object, coordinator: Coordinator) -> None:
        assert isinstance(response, ConsumerGroupHeartbeatResponse)
        self._last_generation = max(self._last_generation, response.member_epoch)
        if coordinator is self.coordinator:  # the heartbeat thread leaves the target to the event loop
            self._accept(response)

    def _accept(self, response: ConsumerGroupHeartbeatResponse) -> None:
        longest = min(self._options.heartbeat_interval, response.heartbeat_interval_ms / 1000)
        self._longest_interval = max(longest, _FIRST_INTERVAL)
        self._interval = min(2 * self._interval, self._longest_interval)
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            target = frozenset(
                (topic.topic_id, n) for topic in topics if topic.topic_id for n in topic.partitions
            )
            if target != self._target:
                self._target = target
                self.refused(ErrorCode.REBALANCE_IN_PROGRESS)
                self._announce()

    def _announce(self) -> None:
        self._heartbeat_bell.ring()

    async def _leave(self, member_id: str) -> None:  # noqa: ARG002
        await self._send_once(self._heartbeat_api, self._request(_LEAVE))

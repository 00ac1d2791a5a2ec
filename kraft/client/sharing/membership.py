"""Membership of a share group: heartbeats that name the topics, and return the assignment (KIP-932).

Each heartbeat names the topics, so each response has the whole assignment. A lost response needs no care.
Locks belong to share sessions, so a member that was expelled keeps its records, and joins again.
"""

import asyncio
import base64
import logging
import uuid
from collections.abc import Callable
from contextlib import suppress

from kafkawire.apis import CLAIMER_PREFIX, ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.share_groups.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)
from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.coordinators import Coordinator, CoordinatorType, top_error
from kraft.client.events import GROUPS
from kraft.client.retries import Backoff, may_read_again
from kraft.client.sharing.deliveries import PartitionId

OWN_FEATURE = "cluster.version"
"""The feature by which a client recognises kraft-node."""

_JOIN = 0
_LEAVE = -1
_EXPELLED = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)
_FIRST_INTERVAL = 0.01
_GROWTH = 1.5
"""Seconds to the first heartbeat after a change, and the growth of that interval. A coordinator assigns a new
partition only after it has stored the partition's state."""
_LEAVE_TIMEOUT = 1.0
_PRIORITIES_FROM = 8
"""The level of `cluster.version` at which all coordinators know priority topics."""
_RENEWING_VERSION = 2
"""The version of ShareFetch that obeys a number of records, and renews locks."""

_UNSUPPORTED = (
    "the cluster has no share groups. Queues need kraft-node 0.5 or Apache Kafka 4.2, "
    "with the feature share.version at 1 or above. After an upgrade, run `kraft features upgrade`"
)


class ShareMembership:
    """One member. `on_change` is called when the `assignment` has changed."""

    def __init__(self, cluster: ClusterClient, group_id: str, on_change: Callable[[], None]) -> None:
        random_id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        self.member_id = CLAIMER_PREFIX + random_id[len(CLAIMER_PREFIX) :]
        self.topics: tuple[str, ...] = ()
        self.assignment: tuple[PartitionId, ...] = ()
        self._cluster = cluster
        self._group_id = group_id
        self._on_change = on_change
        self._coordinator = Coordinator(cluster, CoordinatorType.GROUP, group_id)
        self._epoch = _JOIN
        self._has_asked = False
        self._interval = _FIRST_INTERVAL
        self._bell = Bell()

    @property
    def is_member(self) -> bool:
        """Whether the coordinator has admitted the member, as far as the member knows."""
        return self._epoch > _JOIN

    def subscribe(self, topics: tuple[str, ...]) -> None:
        """Replace the topics, and notify the coordinator at once."""
        if topics != self.topics:
            self.topics = topics
            self._interval = _FIRST_INTERVAL
            self._bell.ring()

    async def share_version(self) -> int:
        """The level of the feature `share.version`; raises KafkaError if queues are not possible."""
        connection = await self._coordinator.connection()
        level = connection.features.get("share.version", 0)
        if not level or not connection.supports(ApiKey.SHARE_FETCH):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, _UNSUPPORTED)
        if connection.version(ApiKey.SHARE_FETCH) < _RENEWING_VERSION:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, _UNSUPPORTED)
        return level

    async def is_on_kraft_node(self) -> bool:
        """Whether the group's coordinator is a kraft-node broker."""
        return OWN_FEATURE in (await self._coordinator.connection()).features

    async def starts_priorities_at_first(self) -> bool:
        """Whether a priority topic that is added to a group's topic begins at its first record."""
        return (await self._coordinator.connection()).features.get(OWN_FEATURE, 0) >= _PRIORITIES_FROM

    async def join(self) -> None:
        """Join, unless there are no topics. Retries forever; a refusal raises KafkaError."""
        await self.share_version()
        while self.topics and not self.is_member:
            await self._beat()

    async def keep(self) -> None:
        """Send heartbeats until cancelled. A refusal raises KafkaError."""
        clock = asyncio.get_running_loop().time
        while True:
            is_needed = self.is_member or self.topics
            await self._bell.wait(clock() + (self._interval if is_needed else 3600))
            if self.is_member or self.topics:
                await self._beat()

    async def _beat(self) -> None:
        options = self._cluster.options
        backoff = Backoff(self._cluster.options.retry)
        while True:
            self._has_asked = True
            try:
                response: ShareGroupHeartbeatResponse = await self._coordinator.ask(
                    ApiKey.SHARE_GROUP_HEARTBEAT,
                    self._request(self._epoch),
                    _passing_error,
                    options.request_timeout,
                )
            except KafkaError as error:
                if not may_read_again(error.code):
                    raise
                code = error.code
            else:
                if (code := top_error(response)) is not ErrorCode.UNKNOWN_SERVER_ERROR:
                    return self._take(response, code)
            self._cluster.events.retry(ApiKey.SHARE_GROUP_HEARTBEAT, f"group {self._group_id}", code, backoff)
            await backoff.pause()

    def _take(self, response: ShareGroupHeartbeatResponse, code: ErrorCode) -> None:
        log = self._cluster.events.log
        if code in _EXPELLED and self.is_member:
            log(GROUPS, logging.INFO, "joining share group %s again: %s", self._group_id, code.name)
            self._epoch = _JOIN
            self._interval = _FIRST_INTERVAL
            return
        if code is not ErrorCode.NONE:
            reason = response.error_message or "no reason was given"
            raise KafkaError(
                code, f"the cluster refuses a member of share group {self._group_id!r}: {reason}"
            )
        if not self.is_member:
            log(GROUPS, logging.INFO, "joined share group %s as %s", self._group_id, self.member_id)
        self._epoch = response.member_epoch
        longest = max(_FIRST_INTERVAL, response.heartbeat_interval_ms / 1000)
        self._interval = min(self._interval * _GROWTH, longest)
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            places = (
                PartitionId(topic.topic_id, n) for topic in topics if topic.topic_id for n in topic.partitions
            )
            if (assignment := tuple(sorted(places))) != self.assignment:
                self.assignment = assignment
                self._on_change()

    def _request(self, epoch: int) -> ShareGroupHeartbeatRequest:
        topics = None if epoch == _LEAVE else list(self.topics)
        return ShareGroupHeartbeatRequest(self._group_id, self.member_id, epoch, None, topics)

    async def leave(self) -> None:
        """Try once to leave the group. `keep` must have ended."""
        timeout = min(_LEAVE_TIMEOUT, self._cluster.options.request_timeout)
        if self._has_asked:
            self._has_asked = False
            self._epoch = _JOIN
            with suppress(KafkaError, *CONNECTION_FAILURES):
                async with asyncio.timeout(2 * timeout):
                    connection = await self._coordinator.connection()
                    await connection.call(ApiKey.SHARE_GROUP_HEARTBEAT, self._request(_LEAVE), timeout)
                self._cluster.events.log(GROUPS, logging.INFO, "left share group %s", self._group_id)

    def disconnect(self) -> None:
        """Close the connection to the coordinator."""
        self._coordinator.close()


def _passing_error(response: ShareGroupHeartbeatResponse) -> ErrorCode:
    """Leave permanent errors in the response, which has the broker's explanation."""
    code = top_error(response)
    return code if code.retriable else ErrorCode.NONE

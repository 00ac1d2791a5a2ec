"""Group membership: the parts that both protocols share, and the classic protocol.

`Standing` is the member's state. Heartbeats and rejected commits change the state, and `poll` acts on it.
With `range`, a member revokes all its partitions before it rejoins. With `cooperative-sticky`, a member
rejoins with its partitions, revokes the partitions that it was not assigned again, and rejoins once more.
"""

import asyncio
import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import ClassVar, NamedTuple

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import (
    Subscription,
    read_assignment,
    write_assignment,
    write_subscription,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.protocol.groups.join_group import JoinGroupResponse
from kraft.client.bell import Bell
from kraft.client.cluster import Backoff, CachedTopic, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.assignor import (
    PROTOCOL,
    assign_ranges,
)
from kraft.client.consuming.groups.heartbeat_thread import HeartbeatThread
from kraft.client.consuming.groups.requests import (
    SessionOptions,
    by_topic,
    join_group,
    leave_request,
    sync_group,
)
from kraft.client.consuming.groups.sticky_assignor import COOPERATIVE_STICKY, assign_sticky
from kraft.client.consuming.groups.subscriptions import subscriber_of, subscription_of
from kraft.client.consuming.offset_lookup import LATEST, OffsetReset, TopicPartition
from kraft.client.coordinators import MOVED, Coordinator, CoordinatorType, top_error
from kraft.client.errors import SecurityError
from kraft.client.events import GROUPS

NO_GENERATION = -1
_SUBSCRIPTION_VERSION = 3
_HEARTBEAT_RETRY = 0.1
"""Minimum seconds before a failed heartbeat is repeated."""


class GroupOptions(SessionOptions, frozen=True):
    """Settings of a group member, with Kafka's names and defaults. Times are seconds.

    - `rebalance_timeout` (`max.poll.interval.ms`) bounds the time between two polls, and a rebalance's wait
      for the member.
    - `metadata_max_age` is the interval between checks for new partitions.
    - `commit_timeout` bounds the retries of a commit.
    - `reset` (EARLIEST or LATEST) applies to partitions without a committed offset. With None, `poll` raises.
    - `protocols` are tried in order until the group accepts: "consumer", "cooperative-sticky" or "range".
    - `heartbeat_thread` keeps the session alive while the event loop is blocked.
    """

    reset: OffsetReset | None = LATEST
    protocols: tuple[str, ...] = (PROTOCOL,)
    heartbeat_thread: bool = False


class Outside(msgspec.Struct, frozen=True):
    """Not a member; owns no partitions. `member_id` is empty until the coordinator assigns an id."""

    member_id: str = ""


class Joining(msgspec.Struct, frozen=True):
    """Joining the group, with the member id known so far."""

    member_id: str


class Member(msgspec.Struct, frozen=True):
    """A member of a generation. In the group's leader, `led` has the partition counts that it assigned."""

    member_id: str
    generation: int
    led: Mapping[str, int] | None = None


class Summoned(msgspec.Struct, frozen=True):
    """The member still owns its partitions, but must rejoin because the group is rebalancing."""

    member: Member


class Fenced(msgspec.Struct, frozen=True):
    """The member cannot rejoin, for example because another client has its instance id."""

    error: KafkaError


Standing = Outside | Joining | Member | Summoned | Fenced


class GroupMetadata(NamedTuple):
    """Identifies the group member whose offsets a transaction commits."""

    group_id: str
    generation: int = NO_GENERATION
    member_id: str = ""
    instance_id: str | None = None


class BaseMembership(ABC):
    """The member's state and the heartbeat loop, which both group protocols share.

    `bell` rings when `standing` changes in the background.
    """

    _heartbeat_api: ClassVar[ApiKey]

    def __init__(
        self, cluster: ClusterClient, options: GroupOptions, topics: Sequence[str], bell: Bell
    ) -> None:
        self.standing: Standing = Outside()
        self.coordinator = Coordinator(cluster, CoordinatorType.GROUP, options.group_id)
        self.polled_at = 0.0
        """The loop's time of the last poll; infinite while a poll waits for records."""
        self.was_blocked = threading.Event()
        """Set once the heartbeat thread has sent a heartbeat for the blocked event loop."""
        self.is_eager = options.protocols[0] == PROTOCOL
        self._cluster = cluster
        self._options = options
        self._topics = tuple(sorted(set(topics)))
        self._bell = bell
        self._owned: tuple[TopicPartition, ...] = ()
        self._last_generation = NO_GENERATION
        self._interval = options.heartbeat_interval
        self._longest_interval = self._interval
        self._heartbeat_bell = Bell()
        self._failure: KafkaError | None = None
        self._heartbeats: asyncio.Task[None] | None = None

    @property
    def metadata(self) -> GroupMetadata:
        """The member's current id and generation.

        An expired member has no id but keeps its last generation, so the coordinator rejects its offsets.
        The coordinator does not fence a transactional commit that names neither.
        """
        options = self._options
        standing = self.standing
        is_member = isinstance(standing, Member | Summoned) or (isinstance(standing, Joining) and self._owned)
        member_id = self._member_id if is_member else ""
        return GroupMetadata(options.group_id, self._last_generation, member_id, options.instance_id)

    def own(self, partitions: tuple[TopicPartition, ...]) -> None:
        """Set the partitions that the consumer reads. The group is notified of released partitions."""
        released = set(self._owned).difference(partitions)
        self._owned = partitions
        if released:
            self._announce()

    def subscribe(self, topics: tuple[str, ...]) -> None:
        """Change the subscription to `topics`, which are sorted. Has no effect during a join."""
        if topics != self._topics and not isinstance(self.standing, Joining):
            self._topics = topics
            self._announce()

    def refused(self, code: ErrorCode) -> None:
        """Update the member's state after a rejected heartbeat or commit."""
        standing = self.standing
        if not isinstance(standing, Member | Summoned):
            return
        member = standing.member if isinstance(standing, Summoned) else standing
        if code is ErrorCode.REBALANCE_IN_PROGRESS:
            self.standing = Summoned(member)
        elif code in (ErrorCode.ILLEGAL_GENERATION, ErrorCode.FENCED_MEMBER_EPOCH):
            self.standing = Outside(member.member_id)
        elif code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.GROUP_ID_NOT_FOUND):
            self.standing = Outside()
        elif code in (ErrorCode.FENCED_INSTANCE_ID, ErrorCode.GROUP_AUTHORIZATION_FAILED):
            self.standing = Fenced(KafkaError(code, self._options.group_id))
        if isinstance(self.standing, Outside | Fenced):
            self._log(logging.INFO, "group %s no longer accepts this member: %s", code.name)
        self._bell.ring()

    def _log(self, level: int, text: str, *arguments: object) -> None:
        self._cluster.events.log(GROUPS, level, text, self._options.group_id, *arguments)

    @property
    def is_overdue(self) -> bool:
        """Whether the last poll is longer ago than the rebalance timeout."""
        return asyncio.get_running_loop().time() - self.polled_at > self._options.rebalance_timeout

    def check(self) -> None:
        """Raise the unexpected error of a heartbeat, once. The heartbeats continue."""
        failure = self._failure
        self._failure = None
        if failure is not None:
            raise failure

    @property
    def _member_id(self) -> str:
        match self.standing:
            case Outside(member_id) | Joining(member_id) | Member(member_id) | Summoned(Member(member_id)):
                return member_id
            case Fenced():
                return ""

    # -- the parts of a protocol ------------------------------------------------------------------

    @abstractmethod
    def set_out(self) -> None:
        """Prepare `join`."""

    @abstractmethod
    async def join(self) -> tuple[TopicPartition, ...]:
        """Join with retries, start the heartbeats, and return the assigned partitions."""

    @abstractmethod
    def look_at_topics(self) -> None:
        """React to the current metadata of the group's topics."""

    @abstractmethod
    def _announce(self) -> None:
        """Tell the group that the subscription or the owned partitions have changed."""

    @abstractmethod
    def _heartbeat_request(self) -> object:
        """The next request of `_heartbeat_api`."""

    @abstractmethod
    def _handle_heartbeat(self, response: object, coordinator: Coordinator) -> None:
        """Handle the response to a successful heartbeat."""

    @abstractmethod
    async def _leave(self, member_id: str) -> None:
        """Tell the coordinator once that the member leaves."""

    # -- heartbeats -------------------------------------------------------------------------------

    def _start_heartbeats(self) -> None:
        options = msgspec.structs.replace(self._options, heartbeat_interval=self._longest_interval)
        thread = HeartbeatThread(self._cluster, options, self._heartbeat)
        if self._options.heartbeat_thread:
            thread.start()
        self._heartbeats = asyncio.create_task(self._beat(self._member_id, thread))
        self._heartbeats.add_done_callback(lambda _: thread.stop())

    async def _beat(self, member_id: str, thread: HeartbeatThread) -> None:
        options = self._options
        loop = asyncio.get_running_loop()
        pause = self._interval
        backoff = Backoff(self._cluster.options.retry)
        while True:
            await self._heartbeat_bell.wait(loop.time() + pause)
            if self.is_overdue:
                text = "leaving group %s: no records were asked for within max_poll_interval_ms (%g s)"
                self._log(logging.WARNING, text, options.rebalance_timeout)
                self.standing = Outside()
                self._bell.ring()
                if options.instance_id is None:  # a static member stays until its session expires (KIP-345)
                    await self._leave(member_id)
                return
            thread.postpone()
            generation = self._last_generation
            code = await self._heartbeat(self.coordinator)
            if code.retriable:
                self._cluster.events.retry(self._heartbeat_api, f"group {options.group_id}", code, backoff)
                pause = min(self._interval, backoff.fail(loop.time(), _HEARTBEAT_RETRY))
            else:
                pause = self._interval
                backoff.reset()
            if code is not ErrorCode.NONE and generation == self._last_generation:
                self.refused(code)
                is_member = isinstance(self.standing, Member | Summoned)
                error = KafkaError(code, f"a heartbeat of group {options.group_id!r} was refused")
                if is_member and not _is_retriable(error):
                    self._failure = self._failure or error
            if isinstance(self.standing, Outside | Fenced):
                return

    async def _heartbeat(self, coordinator: Coordinator) -> ErrorCode:
        """Send a heartbeat and return its error code. The heartbeat thread passes its own `coordinator`."""
        if coordinator is not self.coordinator:
            self.was_blocked.set()
        timeout = max(self._options.heartbeat_interval, self._options.session_timeout / 3)
        try:
            async with asyncio.timeout(timeout):
                connection = coordinator.connected() or await coordinator.connection()
            response = await coordinator.answer(
                connection, self._heartbeat_api, self._heartbeat_request(), timeout
            )
        except CONNECTION_FAILURES:
            coordinator.forget()
            return ErrorCode.NETWORK_EXCEPTION
        except KafkaError as error:
            if isinstance(error, SecurityError):
                self._failure = error
            return error.code
        if (code := top_error(response)) in MOVED:
            coordinator.forget()
        elif code is ErrorCode.NONE:
            self._handle_heartbeat(response, coordinator)
        return code

    async def _stop_heartbeats(self) -> None:
        if self._heartbeats is not None:
            self._heartbeats.cancel()
            await asyncio.gather(self._heartbeats, return_exceptions=True)
            self._heartbeats = None

    async def close(self, *, leave: bool) -> None:
        """Stop heartbeats. With `leave`, the group rebalances without waiting for the session to expire."""
        await self._stop_heartbeats()
        if isinstance(self.standing, Joining):
            self.coordinator.forget()  # LeaveGroup would queue behind the pending JoinGroup
        member_id = self._member_id
        self.standing = Outside()
        try:
            if leave and member_id:
                self._log(logging.INFO, "leaving group %s")
                await self._leave(member_id)
        finally:
            self.coordinator.close()

    async def _send_once(self, key: ApiKey, request: object) -> None:
        timeout = min(self._cluster.options.metadata_timeout, self._cluster.options.request_timeout)
        with suppress(KafkaError, *CONNECTION_FAILURES):
            async with asyncio.timeout(timeout):
                connection = self.coordinator.connected() or await self.coordinator.connection()
            await connection.call(key, request, timeout)


class Membership(BaseMembership):
    """A member by the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup."""

    _heartbeat_api = ApiKey.HEARTBEAT

    def look_at_topics(self) -> None:
        """As the group's leader, trigger a rebalance if a topic's partition count has changed."""
        standing = self.standing
        if isinstance(standing, Member) and standing.led is not None:
            topics = self._cluster.topics
            if any(_count(topics.get(topic)) != count for topic, count in standing.led.items()):
                self.standing = Summoned(standing)

    def set_out(self) -> None:
        """Enter the joining state. An eager member must have revoked all partitions."""
        self.standing = Joining(self._member_id)

    async def join(self) -> tuple[TopicPartition, ...]:
        """Join with retries, and return the assigned partitions.

        Call `set_out` first. Fatal errors raise KafkaError. Expulsion with partitions leads to `Outside`.
        """
        await self._stop_heartbeats()
        member_id = self._member_id
        backoff = Backoff(self._cluster.options.retry)
        while True:
            try:
                response = await self._join_group(member_id)
                member_id = response.member_id
                self.standing = Joining(member_id)
                if response.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                    continue
                self._last_generation = response.generation_id
                led = await self._partitions_of(response) if response.leader == member_id else None
                assigned = await self._sync_group(response, led)
            except KafkaError as error:
                if error.code is ErrorCode.UNKNOWN_MEMBER_ID:
                    member_id = ""
                elif not _is_retriable(error):
                    self.standing = Fenced(error)
                    raise
                if self._owned and (not member_id or error.code is ErrorCode.ILLEGAL_GENERATION):
                    self.standing = Outside(member_id)
                    return ()
                await backoff.pause()
            else:
                self.standing = Member(member_id, response.generation_id, led)
                self._start_heartbeats()
                return assigned

    async def _join_group(self, member_id: str) -> JoinGroupResponse:
        generation = self._last_generation if self._owned else NO_GENERATION
        subscription = Subscription(
            _SUBSCRIPTION_VERSION, self._topics, by_topic(self._owned), None, generation
        )
        protocol = self._options.protocols[0]
        return await join_group(
            self.coordinator, self._options, member_id, protocol, write_subscription(subscription)
        )

    async def _sync_group(
        self, response: JoinGroupResponse, led: Mapping[str, int] | None
    ) -> tuple[TopicPartition, ...]:
        assignments = {}
        if led is not None and not response.skip_assignment:
            assignments = assign(response.members, led, self._options.protocols[0])
        owned = read_assignment(
            await sync_group(self.coordinator, self._options, response, assignments)
        ).owned
        return tuple(TopicPartition(topic, index) for topic, indexes in owned for index in indexes)

    async def _partitions_of(self, response: JoinGroupResponse) -> dict[str, int]:
        """The partition count of each topic that any member subscribes to."""
        wanted = {topic for member in response.members for topic in subscriber_of(member).topics}
        backoff = Backoff(self._cluster.options.retry)
        while True:
            try:
                await self._cluster.refresh(wanted | set(self._topics))
            except CONNECTION_FAILURES:
                await backoff.pause()
            else:
                return {topic: _count(self._cluster.topics.get(topic)) for topic in sorted(wanted)}

    def _announce(self) -> None:
        self.refused(ErrorCode.REBALANCE_IN_PROGRESS)

    def _heartbeat_request(self) -> object:
        return HeartbeatRequest(*self.metadata)

    def _handle_heartbeat(self, response: object, coordinator: Coordinator) -> None:
        """The response is empty in the classic protocol."""

    async def _leave(self, member_id: str) -> None:
        await self._send_once(ApiKey.LEAVE_GROUP, leave_request(self._options, member_id))


def assign(
    members: Sequence[JoinGroupResponse.JoinGroupResponseMember],
    partitions: Mapping[str, int],
    protocol: str = PROTOCOL,
) -> dict[str, bytes]:
    """Encode the SyncGroup assignment of each member that the JoinGroup response lists."""
    subscriptions = {member.member_id: subscription_of(member) for member in members}
    if protocol == COOPERATIVE_STICKY:
        assigned = assign_sticky(subscriptions, partitions)
    else:
        assigned = assign_ranges([subscriber_of(member) for member in members], partitions)
    return {
        member_id: write_assignment(
            tuple((topic, tuple(indexes)) for topic, indexes in topics.items()),
            subscriptions[member_id].version,
        )
        for member_id, topics in assigned.items()
    }


def _is_retriable(error: KafkaError) -> bool:
    return error.code.retriable or error.code in (
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.ILLEGAL_GENERATION,
    )


def _count(topic: CachedTopic | None) -> int:
    return 0 if topic is None else len(topic.partitions)

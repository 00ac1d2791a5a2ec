"""Group membership by the classic protocol: join, sync, send heartbeats, leave.

`Standing` is the member's state. Heartbeats and rejected commits change the state, and `poll` acts on it. A
member revokes all its partitions before it rejoins (the eager protocol).
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.consumer_protocol import (
    MalformedProtocolError,
    Subscription,
    read_assignment,
    read_subscription,
    write_assignment,
    write_subscription,
)
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_traffic import HeartbeatRequest
from kafkawire.protocol.groups.join_group import JoinGroupRequest, JoinGroupResponse
from kafkawire.protocol.groups.leave_group import LeaveGroupRequest
from kafkawire.protocol.groups.sync_group import SyncGroupRequest
from kraft.client.bell import Bell
from kraft.client.cluster import Backoff, Cluster, Topic
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.assignor import PROTOCOL, Subscriber, assign_ranges
from kraft.client.consuming.offset_lookup import LATEST, TopicPartition
from kraft.client.coordinators import MOVED, Coordinator, CoordinatorType, top_error

_Joined = JoinGroupResponse.JoinGroupResponseMember

NO_GENERATION = -1
_CONSUMER = "consumer"
_SUBSCRIPTION_VERSION = 3
_JOIN_GRACE = 5.0
"""Seconds to wait for a JoinGroup response beyond the rebalance timeout, as in Kafka's client."""


class GroupOptions(msgspec.Struct, frozen=True):
    """Settings of a group member, with Kafka's names and defaults. Times are seconds.

    - `rebalance_timeout` (`max.poll.interval.ms`) bounds the time between two polls, and a rebalance's wait
      for the member.
    - `metadata_max_age` is the interval between checks for new partitions.
    - `commit_timeout` bounds the retries of a commit.
    - `reset` (EARLIEST or LATEST) applies to partitions without a committed offset.
    """

    group_id: str
    instance_id: str | None = None
    session_timeout: float = 45.0
    rebalance_timeout: float = 300.0
    heartbeat_interval: float = 3.0
    metadata_max_age: float = 300.0
    commit_timeout: float = 60.0
    reset: int = LATEST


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


class Membership:
    """Joins a group and sends heartbeats. `bell` rings when `standing` changes in the background."""

    def __init__(self, cluster: Cluster, options: GroupOptions, topics: Sequence[str], bell: Bell) -> None:
        self.standing: Standing = Outside()
        self.coordinator = Coordinator(cluster, CoordinatorType.GROUP, options.group_id)
        self.polled_at = 0.0
        """The loop's time of the last poll; infinite while a poll waits for records."""
        self._cluster = cluster
        self._options = options
        self._topics = tuple(sorted(set(topics)))
        self._bell = bell
        self._last_generation = NO_GENERATION
        self._heartbeats: asyncio.Task[None] | None = None

    @property
    def metadata(self) -> GroupMetadata:
        """The member's current id and generation.

        An expired member has no id but keeps its last generation, so the coordinator rejects its offsets.
        The coordinator does not fence a transactional commit that names neither.
        """
        options = self._options
        match self.standing:
            case Member() as member:
                pass
            case Summoned(member):
                pass
            case Outside() | Joining() | Fenced():
                return GroupMetadata(options.group_id, self._last_generation, instance_id=options.instance_id)
        return GroupMetadata(options.group_id, member.generation, member.member_id, options.instance_id)

    def refused(self, code: ErrorCode) -> None:
        """Update the member's state after a rejected heartbeat or commit."""
        standing = self.standing
        if not isinstance(standing, Member | Summoned):
            return
        member = standing.member if isinstance(standing, Summoned) else standing
        if code is ErrorCode.REBALANCE_IN_PROGRESS:
            self.standing = Summoned(member)
        elif code is ErrorCode.ILLEGAL_GENERATION:
            self.standing = Outside(member.member_id)
        elif code is ErrorCode.UNKNOWN_MEMBER_ID:
            self.standing = Outside()
        elif code is ErrorCode.FENCED_INSTANCE_ID:
            self.standing = Fenced(KafkaError(code, self._options.group_id))
        self._bell.ring()

    def look_at_topics(self) -> None:
        """As the group's leader, trigger a rebalance if a topic's partition count has changed."""
        standing = self.standing
        if isinstance(standing, Member) and standing.led is not None:
            topics = self._cluster.topics
            if any(_count(topics.get(topic)) != count for topic, count in standing.led.items()):
                self.standing = Summoned(standing)

    # -- joining ----------------------------------------------------------------------------------

    def set_out(self) -> None:
        """Enter the joining state. All partitions must have been revoked."""
        self.standing = Joining(self._member_id)

    @property
    def _member_id(self) -> str:
        match self.standing:
            case Outside(member_id) | Joining(member_id) | Member(member_id) | Summoned(Member(member_id)):
                return member_id
            case Fenced():
                return ""

    async def join(self) -> tuple[TopicPartition, ...]:
        """Join with retries, and return the assigned partitions.

        Call `set_out` first. Fatal errors raise KafkaError.
        """
        await self._stop_heartbeats()
        member_id = self._member_id
        backoff = Backoff()
        while True:
            try:
                reply = await self._join_group(member_id)
                member_id = reply.member_id
                self.standing = Joining(member_id)
                if reply.error_code == ErrorCode.MEMBER_ID_REQUIRED:
                    continue
                led = await self._partitions_of(reply) if reply.leader == member_id else None
                assigned = await self._sync_group(reply, led)
            except KafkaError as error:
                if error.code is ErrorCode.UNKNOWN_MEMBER_ID:
                    member_id = ""
                elif not _is_passing(error):
                    self.standing = Fenced(error)
                    raise
                await backoff.pause()
            else:
                self.standing = Member(member_id, reply.generation_id, led)
                self._last_generation = reply.generation_id
                self._heartbeats = asyncio.create_task(self._beat(member_id, reply.generation_id))
                return assigned

    async def _join_group(self, member_id: str) -> JoinGroupResponse:
        options = self._options
        subscription = write_subscription(Subscription(_SUBSCRIPTION_VERSION, self._topics))
        request = JoinGroupRequest(
            group_id=options.group_id,
            session_timeout_ms=int(options.session_timeout * 1000),
            rebalance_timeout_ms=int(options.rebalance_timeout * 1000),
            member_id=member_id,
            group_instance_id=options.instance_id,
            protocol_type=_CONSUMER,
            protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name=PROTOCOL, metadata=subscription)],
            reason=None,
        )
        patience = options.rebalance_timeout + _JOIN_GRACE
        response: JoinGroupResponse = await self.coordinator.ask(
            ApiKey.JOIN_GROUP, request, _join_error, patience, reply_timeout=patience
        )
        return response

    async def _sync_group(
        self, reply: JoinGroupResponse, led: Mapping[str, int] | None
    ) -> tuple[TopicPartition, ...]:
        assignments = []
        if led is not None and not reply.skip_assignment:
            assignments = [
                SyncGroupRequest.SyncGroupRequestAssignment(member_id=member_id, assignment=assignment)
                for member_id, assignment in assign(reply.members, led).items()
            ]
        request = SyncGroupRequest(
            group_id=self._options.group_id,
            generation_id=reply.generation_id,
            member_id=reply.member_id,
            group_instance_id=self._options.instance_id,
            protocol_type=_CONSUMER,
            protocol_name=reply.protocol_name,
            assignments=assignments,
        )
        patience = self._options.rebalance_timeout + _JOIN_GRACE
        response = await self.coordinator.ask(
            ApiKey.SYNC_GROUP, request, top_error, patience, reply_timeout=patience
        )
        owned = read_assignment(bytes(response.assignment)).owned
        return tuple(TopicPartition(topic, index) for topic, indexes in owned for index in indexes)

    async def _partitions_of(self, reply: JoinGroupResponse) -> dict[str, int]:
        """The partition count of each topic that any member subscribes to."""
        wanted = {topic for member in reply.members for topic in _subscriber(member).topics}
        backoff = Backoff()
        while True:
            try:
                await self._cluster.refresh(wanted | set(self._topics))
            except CONNECTION_FAILURES:
                await backoff.pause()
            else:
                return {topic: _count(self._cluster.topics.get(topic)) for topic in sorted(wanted)}

    # -- being a member ---------------------------------------------------------------------------

    async def _beat(self, member_id: str, generation: int) -> None:
        options = self._options
        request = HeartbeatRequest(options.group_id, generation, member_id, options.instance_id)
        loop = asyncio.get_running_loop()
        pause = options.heartbeat_interval
        while True:
            await asyncio.sleep(pause)
            if loop.time() - self.polled_at > options.rebalance_timeout:
                self.standing = Outside()
                self._bell.ring()
                if options.instance_id is None:  # a static member keeps its place for its session (KIP-345)
                    await self._leave(member_id)
                return
            pause = options.heartbeat_interval
            code = await self._heartbeat(request)
            if code in MOVED or code is ErrorCode.NETWORK_EXCEPTION:
                self.coordinator.forget()
                pause = min(pause, 0.1)
            elif code is not ErrorCode.NONE:
                self.refused(code)
                if isinstance(self.standing, Outside | Fenced):
                    return

    async def _heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        """Send a heartbeat and return its error code; NETWORK_EXCEPTION if no response came."""
        patience = max(self._options.heartbeat_interval, self._options.session_timeout / 3)
        try:
            async with asyncio.timeout(patience):
                connection = self.coordinator.connected() or await self.coordinator.connection()
            response = await self.coordinator.answer(connection, ApiKey.HEARTBEAT, request, patience)
        except CONNECTION_FAILURES:
            return ErrorCode.NETWORK_EXCEPTION
        except KafkaError as error:
            return error.code
        return ErrorCode(response.error_code)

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
        member_id, self.standing = self._member_id, Outside()
        if leave and member_id:
            await self._leave(member_id)
        self.coordinator.close()

    async def _leave(self, member_id: str) -> None:
        """Send LeaveGroup once, and ignore failures."""
        member = LeaveGroupRequest.MemberIdentity(
            member_id=member_id, group_instance_id=self._options.instance_id, reason=None
        )
        request = LeaveGroupRequest(group_id=self._options.group_id, members=[member])
        patience = self._cluster.options.metadata_timeout
        try:
            async with asyncio.timeout(patience):
                connection = self.coordinator.connected() or await self.coordinator.connection()
            await connection.call(ApiKey.LEAVE_GROUP, request, patience)
        except (KafkaError, *CONNECTION_FAILURES):
            return


def assign(members: Sequence[_Joined], partitions: Mapping[str, int]) -> dict[str, bytes]:
    """Encode the SyncGroup assignment of each member that the JoinGroup response lists."""
    versions = {each.member_id: _subscription(each).version for each in members}
    assigned = assign_ranges([_subscriber(each) for each in members], partitions)
    return {
        member_id: write_assignment(
            tuple((topic, tuple(indexes)) for topic, indexes in topics.items()), versions[member_id]
        )
        for member_id, topics in assigned.items()
    }


def _subscriber(member: _Joined) -> Subscriber:
    return Subscriber(member.member_id, member.group_instance_id, _subscription(member).topics)


def _subscription(member: _Joined) -> Subscription:
    """Parse a member's subscription. A malformed subscription counts as empty."""
    try:
        return read_subscription(bytes(member.metadata))
    except MalformedProtocolError:
        return Subscription(0, ())


def _join_error(response: JoinGroupResponse) -> ErrorCode:
    code = top_error(response)
    return ErrorCode.NONE if code is ErrorCode.MEMBER_ID_REQUIRED else code


def _is_passing(error: KafkaError) -> bool:
    return error.code.retriable or error.code in (
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.ILLEGAL_GENERATION,
    )


def _count(topic: Topic | None) -> int:
    return 0 if topic is None else len(topic.partitions)

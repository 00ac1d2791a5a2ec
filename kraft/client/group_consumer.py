"""A consumer that shares the partitions of its topics with the other members of a group."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AsyncExitStack, suppress
from types import TracebackType
from typing import Self

from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_client import OffsetCommitResponse
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kraft.client.bell import Bell
from kraft.client.cluster import Backoff, ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, WITH_TOPIC_IDS
from kraft.client.consuming.fetcher import Fetched, Fetcher, FetchOptions
from kraft.client.consuming.groups.consumer_membership import CONSUMER_PROTOCOL, ConsumerMembership
from kraft.client.consuming.groups.requests import committed_topics, fetch_offsets
from kraft.client.consuming.membership import (
    BaseMembership,
    Fenced,
    GroupMetadata,
    GroupOptions,
    Joining,
    Member,
    Membership,
    Outside,
    Summoned,
)
from kraft.client.consuming.offset_lookup import Found, OffsetLookup, TopicPartition
from kraft.client.consuming.watched_topics import TopicSelection, WatchedTopics
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.errors import OutcomeUnknownError
from kraft.client.events import GROUPS, listed

__all__ = ["CommittedPartition", "GroupConsumer", "Listener", "Partitions", "Positions"]

_log = logging.getLogger(__name__)

Partitions = tuple[TopicPartition, ...]
Listener = Callable[[Partitions], Awaitable[None] | None]
"""A rebalance callback. `poll` calls it with the partitions, and awaits an asynchronous callback."""

Positions = dict[TopicPartition, Found]

_Joined = tuple[Partitions, Positions, dict[str, bytes]]
"""The assignment, and the starting positions and topic ids of the added partitions."""

_PROTOCOL_REFUSED = (
    ErrorCode.UNSUPPORTED_VERSION,
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
)
"""Errors of a join after which the next protocol is tried."""

_UNKNOWN_TOPIC = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
_TOPIC_LAG = 1.0
"""Seconds for which a commit is retried while the coordinator does not know a new topic."""


class GroupConsumer:
    """A member of a consumer group; an async context manager that leaves the group on exit.

    Only one task may poll. Everything except heartbeats happens in `poll`, so poll again within
    `rebalance_timeout`. `on_revoked` runs while the member still owns the partitions, and may commit. After
    the session has expired, other members own the partitions and commits are rejected: then `on_lost` runs,
    by default `on_revoked`. Except with the `range` protocol, callbacks get only the partitions that change,
    and the other partitions are read throughout a rebalance. A recreated topic counts as lost.
    """

    def __init__(
        self,
        cluster: ClusterClient,
        topics: TopicSelection,
        options: GroupOptions,
        fetch_options: FetchOptions | None = None,
        *,
        on_assigned: Listener | None = None,
        on_revoked: Listener | None = None,
        on_lost: Listener | None = None,
    ) -> None:
        self.cluster = cluster
        self.options = options
        self._bell = Bell()
        self._closed = False
        fetch_options = replace(fetch_options or FetchOptions(), reset=options.reset)
        self.fetcher = Fetcher(cluster, fetch_options, self._bell)
        self._lookup = OffsetLookup(cluster, fetch_options.stall, committed_only=fetch_options.committed_only)
        self.topics = WatchedTopics(cluster, topics, options.metadata_max_age, self._bell)
        self._protocols = options.protocols
        self._membership = self._new_membership()
        self._coordinator_during_join = Coordinator(cluster, CoordinatorType.GROUP, options.group_id)
        self._on_assigned = on_assigned
        self._on_revoked = on_revoked
        self._on_lost = on_lost or on_revoked
        self._assignment: Partitions = ()
        self._revoking: Partitions = ()
        self._revocations = 0
        self._first_counts: dict[str, int] = {}
        """The number of each topic's partitions at its first join."""
        self.has_joined = False
        """Whether the first assignment has arrived, which may be empty."""
        self._joining: asyncio.Task[_Joined] | None = None
        self._callback: asyncio.Future[None] | None = None

    async def __aenter__(self) -> Self:
        self._closed = False
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    @property
    def assignment(self) -> Partitions:
        """The currently assigned partitions."""
        return self._assignment

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The next offset of each assigned partition, as soon as the offset is known."""
        return self.fetcher.positions

    @property
    def group_metadata(self) -> GroupMetadata:
        """The member's identity, for `TransactionalProducer.send_offsets`."""
        return self._membership.metadata

    @property
    def membership(self) -> BaseMembership:
        """The member's state in the current group protocol."""
        return self._membership

    @property
    def may_change_protocol(self) -> bool:
        """Whether the group has refused the current protocol, and another protocol is left to try."""
        standing = self._membership.standing
        is_refused = isinstance(standing, Fenced) and standing.error.code in _PROTOCOL_REFUSED
        return is_refused and len(self._protocols) > 1

    @property
    def is_holding_back(self) -> bool:
        """Whether records wait for a join. The heartbeat thread cannot finish a join for a blocked loop."""
        return self._membership.was_blocked.is_set() and isinstance(self._membership.standing, Joining)

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """Continue at `offset`; ValueError if the partition is not assigned."""
        self.fetcher.seek(partition, offset)

    async def poll(self, max_wait: float = 0.5, max_records: int | None = None) -> list[Fetched]:
        """Return up to `max_records` records, or an empty list after `max_wait` seconds without any.

        `max_wait` also holds during a rebalance. Fatal errors such as FENCED_INSTANCE_ID raise KafkaError.
        Exceptions of rebalance callbacks propagate. A callback continues if the poll is cancelled.
        """
        loop = asyncio.get_running_loop()
        fetcher = self.fetcher
        self._membership.polled_at = loop.time()
        until = loop.time() + max_wait
        await asyncio.sleep(0)  # lets the event loop run, even if the caller never yields
        while not self._closed:
            self.topics.look(loop.time())
            await self._finish_callback()
            while not self._closed and await self._rebalance():
                pass
            if self._closed:
                break
            if fetched := fetcher.poll(0 if self.is_holding_back else max_records):
                return fetched
            self._membership.polled_at = math.inf
            try:
                if not await self._bell.wait(until):
                    break
            finally:
                self._membership.polled_at = loop.time()
        return []

    # -- the group --------------------------------------------------------------------------------

    def _new_membership(self) -> BaseMembership:
        kind = ConsumerMembership if self._protocols[0] == CONSUMER_PROTOCOL else Membership
        options = replace(self.options, protocols=self._protocols)
        return kind(self.cluster, options, self.topics.names, self._bell)

    async def _rebalance(self) -> bool:
        """Advance a rebalance, which may change the member's state. Returns False if nothing is to do."""
        membership = self._membership
        membership.check()
        membership.subscribe(self.topics.names)
        membership.look_at_topics()
        match membership.standing:
            case Member() if self.fetcher.recreated and self._joining is None:
                membership.refused(ErrorCode.REBALANCE_IN_PROGRESS)  # the join finds the new positions
                self.topics.late |= {partition.topic for partition in self.fetcher.recreated}
                await self._revoke(tuple(sorted(self.fetcher.recreated)), lost=True)
            case Joining() | Member():
                if self._joining is None or not self._joining.done():
                    return False
                await self._apply(self._joining)
            case _ if self._joining is not None:
                await self._stop_joining()
            case standing if self._assignment and (membership.is_eager or not isinstance(standing, Summoned)):
                await self._revoke(self._assignment)
            case Fenced(error):
                if not self.may_change_protocol:
                    raise error
                membership.coordinator.close()
                self._log("group %s refuses the protocol %s; trying %s", *self._protocols[:2])
                self._protocols = self._protocols[1:]
                self._membership = self._new_membership()
            case Outside() if not self.topics.names:
                return False
            case Summoned() | Outside():
                self._start_joining()
        return True

    async def _apply(self, joining: asyncio.Task[_Joined]) -> None:
        """Revoke the partitions that a join has taken away, or else start on the added partitions."""
        try:
            assigned, added, topic_ids = joining.result()
        except KafkaError:
            self._membership.refused(ErrorCode.REBALANCE_IN_PROGRESS)  # the next poll tries once more
            raise
        if revoked := tuple(sorted(set(self._assignment).difference(assigned))):
            self.topics.expire()  # the reason may be a deleted topic
            await self._revoke(revoked)
            return
        self._joining = None
        self.has_joined = True
        self.fetcher.add(added, topic_ids)
        self._assignment = tuple(sorted(assigned))
        self._membership.own(self._assignment)
        self.topics.late -= {partition.topic for partition in added}
        text = "group %s, generation %d: this member reads %s"
        self._log(text, self.group_metadata.generation, listed(self._assignment))
        if added or self._membership.is_eager:
            await self._notify(self._on_assigned, tuple(sorted(added)))

    def _log(self, text: str, *arguments: object) -> None:
        self.cluster.events.log(GROUPS, logging.INFO, text, self.options.group_id, *arguments)

    def _start_joining(self) -> None:
        if isinstance(self._membership.standing, Summoned):
            self._log("group %s is rebalancing")
        else:
            self._log("joining group %s with the protocol %s", self._protocols[0])
        self._membership.set_out()
        self._joining = asyncio.create_task(self._join())
        self._joining.add_done_callback(lambda _: self._bell.ring())

    async def _stop_joining(self) -> None:
        joining = self._joining
        self._joining = None
        if joining is not None:
            joining.cancel()
            await asyncio.gather(joining, return_exceptions=True)

    async def _revoke(self, revoked: Partitions, *, lost: bool = False) -> None:
        """Give up partitions. The callback runs once, even if it raises."""
        self._assignment = tuple(sorted(set(self._assignment).difference(revoked)))
        self._revoking = revoked
        lost = lost or not self.group_metadata.member_id
        self._log("group %s: this member %s %s", "has lost" if lost else "gives up", listed(revoked))
        try:
            await self._notify(self._on_lost if lost else self._on_revoked, revoked)
        finally:
            if self._callback is None:  # a running callback may still commit the positions
                self._release()

    def _release(self) -> None:
        if self._revoking:
            self.fetcher.remove(self._revoking)
            self._revoking = ()
            self._revocations += 1
            self._membership.own(self._assignment)

    async def _notify(self, listener: Listener | None, partitions: Partitions) -> None:
        running = None if listener is None else listener(partitions)
        if running is not None:
            self._callback = asyncio.ensure_future(running)
            await self._finish_callback()

    async def _finish_callback(self) -> None:
        """Wait for the running rebalance callback. Cancelling the wait leaves the callback running."""
        callback = self._callback
        if callback is not None and callback is not asyncio.current_task():
            await asyncio.wait([callback])
            if self._callback is callback:  # `poll` and `close` may both have waited
                self._callback = None
                self._release()
                callback.result()

    async def _join(self) -> _Joined:
        """Join the group, and look up the added partitions."""
        assigned = await self._membership.join()
        added = sorted(set(assigned).difference(self._assignment))
        if unknown := {partition.topic for partition in added} - self.cluster.topics.keys():
            with suppress(*CONNECTION_FAILURES):
                await self.cluster.refresh(unknown)
        topic_ids = self.topics.ids(added)  # before the offsets, which must not be older than the ids
        while True:
            try:
                positions = await self.committed(added)
            except KafkaError as error:
                if not error.code.retriable:
                    raise
            else:
                break
        positions = {partition: Found(0) for partition in added if self._is_late(partition)} | positions
        for name in self.cluster.topics.keys() & self.topics.names - self._first_counts.keys():
            listed_count = len(self.cluster.topics[name].partitions)  # the coordinator may know more
            counts = (partition.partition + 1 for partition in assigned if partition.topic == name)
            self._first_counts[name] = max(listed_count, *counts, 0)
        missing = [partition for partition in added if partition not in positions]
        starts = await self._lookup.starts(missing, self.options.reset)
        for partition, start in starts.items():
            if start.offset > 0:  # the group is new, or its offsets have expired
                _log.info(
                    "group %s has no offset for %s-%d, so reading starts at offset %d",
                    self.options.group_id,
                    *partition,
                    start.offset,
                )
        return assigned, positions | starts, topic_ids

    def _is_late(self, partition: TopicPartition) -> bool:
        """Whether a partition is younger than the subscription, so that all its records are new."""
        is_added = partition.partition >= self._first_counts.get(partition.topic, math.inf)
        return is_added or partition.topic in self.topics.late

    # -- offsets ----------------------------------------------------------------------------------

    @property
    def _coordinator(self) -> Coordinator:
        """The coordinator for offset requests. A pending JoinGroup blocks the membership's connection."""
        is_blocked = isinstance(self._membership.standing, Joining)
        return self._coordinator_during_join if is_blocked else self._membership.coordinator

    async def committed(self, partitions: Iterable[TopicPartition]) -> Positions:
        """The group's committed offsets; partitions without an offset are omitted.

        Waits while an open transaction has pending offsets. Raises KafkaError, after `commit_timeout` at the
        latest.
        """
        return await fetch_offsets(self._coordinator, self.options, partitions)

    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Commit `offsets`, by default the current positions.

        Raises KafkaError if nothing was committed. After REBALANCE_IN_PROGRESS, ILLEGAL_GENERATION or
        UNKNOWN_MEMBER_ID the next poll rejoins. Raises OutcomeUnknownError if some offsets may have been
        committed.
        """
        positions = self.fetcher.exact_positions
        if offsets is not None:
            epochs = {(partition, found.offset): found for partition, found in positions.items()}
            positions = {
                partition: epochs.get((partition, offset), Found(offset))
                for partition, offset in offsets.items()
            }
        loop = asyncio.get_running_loop()
        revocations = self._revocations
        backoff = Backoff(self.cluster.options.retry)
        deadline = loop.time() + self.options.commit_timeout
        topics = committed_topics(positions, self.fetcher.topic_id)
        while topics:
            member = self.group_metadata
            try:
                await self._commit(member, topics)
                return
            except KafkaError as error:
                if not self._is_overtaken(member, error.code):
                    if member == self.group_metadata:
                        self._membership.refused(error.code)
                    raise
                await backoff.pause(until=deadline)
                if revocations != self._revocations or loop.time() > deadline:
                    raise

    def _is_overtaken(self, member: GroupMetadata, code: ErrorCode) -> bool:
        """Whether a commit failed only because the member keeps its partitions into a new generation."""
        if code is ErrorCode.ILLEGAL_GENERATION:
            return member != self.group_metadata or isinstance(self._membership.standing, Joining)
        if code is ErrorCode.REBALANCE_IN_PROGRESS:
            return not self._membership.is_eager
        return code is ErrorCode.STALE_MEMBER_EPOCH

    async def _commit(self, member: GroupMetadata, topics: list[CommittedTopic]) -> None:
        if not member.member_id:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "the consumer is not a member of the group")
        request = OffsetCommitRequest(
            group_id=member.group_id,
            generation=member.generation,
            member_id=member.member_id,
            instance_id=member.instance_id,
            retention_ms=-1,
            topics=topics,
        )
        newest = WITH_TOPIC_IDS if all(topic.topic_id for topic in topics) else None
        response = OffsetCommitResponse([])
        clock = asyncio.get_running_loop().time
        give_up_at = math.inf

        def check(received: OffsetCommitResponse) -> ErrorCode:
            nonlocal response, give_up_at
            response = received
            code = ErrorCode.of(
                next((result.error_code for result in received.results if result.error_code), 0)
            )
            if code in _UNKNOWN_TOPIC:
                give_up_at = min(give_up_at, clock() + _TOPIC_LAG)
                if clock() > give_up_at:
                    raise OutcomeUnknownError(
                        _UNKNOWN_TOPIC[0], "a topic was deleted before its offsets were committed"
                    )
            return code

        try:
            await self._coordinator.ask(
                ApiKey.OFFSET_COMMIT, request, check, self.options.commit_timeout, newest=newest
            )
        except KafkaError as error:
            if any(not result.error_code for result in response.results):
                raise OutcomeUnknownError(error.code, "only some offsets were committed") from error
            raise

    async def close(self, leave: bool | None = None) -> None:
        """Stop consuming and leave the group.

        By default a static member does not leave: it keeps its partitions until its session expires
        (KIP-345).
        """
        self._closed = True
        self._bell.ring()
        leave = self.options.instance_id is None if leave is None else leave
        async with AsyncExitStack() as cleanup:  # runs from the last line up, also after a cancellation
            cleanup.callback(self._coordinator_during_join.close)
            cleanup.push_async_callback(self.fetcher.close)
            cleanup.push_async_callback(self._membership.close, leave=leave)
            cleanup.push_async_callback(self.topics.close)
            cleanup.push_async_callback(self._stop_joining)
            cleanup.push_async_callback(self._stop_callback)
            await self._finish_callback()
            if self._assignment:
                await self._revoke(self._assignment)

    async def _stop_callback(self) -> None:
        if self._callback is not None and self._callback is not asyncio.current_task():
            self._callback.cancel()
            await asyncio.gather(self._callback, return_exceptions=True)

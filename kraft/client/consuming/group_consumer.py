"""A consumer that shares the partitions of its topics with the other members of a group."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from types import TracebackType
from typing import Self

from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_client import OffsetCommitResponse
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic, OffsetCommitRequest
from kafkawire.protocol.groups.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kraft.client.bell import Bell
from kraft.client.cluster import Cluster
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.fetcher import Fetched, Fetcher, FetchOptions
from kraft.client.consuming.membership import (
    Fenced,
    GroupMetadata,
    GroupOptions,
    Joining,
    Member,
    Membership,
    Outside,
    Summoned,
)
from kraft.client.consuming.offset_lookup import UNRESOLVED, Found, OffsetLookup, TopicPartition
from kraft.client.errors import OutcomeUnknownError

Partitions = tuple[TopicPartition, ...]
Listener = Callable[[Partitions], Awaitable[None] | None]
"""A rebalance callback. `poll` calls it with the partitions, and awaits an asynchronous callback."""

Positions = dict[TopicPartition, Found]


class GroupConsumer:
    """A member of a consumer group; an async context manager that leaves the group on exit.

    Only one task may poll. Everything except heartbeats happens in `poll`, so poll again within
    `rebalance_timeout`. `on_revoked` runs while the member still owns the partitions, and may commit. After
    the session has expired, other members own the partitions and commits are rejected.
    """

    def __init__(
        self,
        cluster: Cluster,
        topics: Sequence[str],
        options: GroupOptions,
        fetch_options: FetchOptions | None = None,
        *,
        on_assigned: Listener | None = None,
        on_revoked: Listener | None = None,
    ) -> None:
        self.cluster = cluster
        self.options = options
        self._bell = Bell()
        fetch_options = replace(fetch_options or FetchOptions(), reset=options.reset)
        self._fetch_options = fetch_options
        self._fetcher = Fetcher(cluster, fetch_options, self._bell)
        self._lookup = OffsetLookup(cluster, fetch_options.stall, committed_only=fetch_options.committed_only)
        self._membership = Membership(cluster, options, topics, self._bell)
        self._topics = tuple(topics)
        self._on_assigned = on_assigned
        self._on_revoked = on_revoked
        self._assignment: Partitions = ()
        self._joining: asyncio.Task[Positions] | None = None
        self._refreshing: asyncio.Task[None] | None = None
        self._callback: asyncio.Future[None] | None = None
        self._awaited_topics: set[str] = set()
        """Topics that did not exist yet. Their first assignment starts at offset 0, whatever `reset` is."""

    async def __aenter__(self) -> Self:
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
        return self._fetcher.positions

    @property
    def group_metadata(self) -> GroupMetadata:
        """The member's identity, for `TransactionalProducer.send_offsets`."""
        return self._membership.metadata

    def seek(self, partition: TopicPartition, offset: int) -> None:
        """Continue at `offset`; ValueError if the partition is not assigned."""
        self._fetcher.seek(partition, offset)

    async def poll(self, max_wait: float = 0.5, max_records: int | None = None) -> list[Fetched]:
        """Return up to `max_records` records, or an empty list after `max_wait` seconds without any.

        `max_wait` also holds during a rebalance. Fatal errors such as FENCED_INSTANCE_ID raise KafkaError.
        Exceptions of rebalance callbacks propagate. A callback continues if the poll is cancelled.
        """
        loop = asyncio.get_running_loop()
        membership, fetcher = self._membership, self._fetcher
        membership.polled_at = loop.time()
        until = membership.polled_at + max_wait
        await asyncio.sleep(0)  # lets the event loop run, even if the caller never yields
        while True:
            if self._refreshing is None and self._needs_metadata(loop.time()):
                self._refreshing = asyncio.create_task(self._refresh())
            membership.look_at_topics()
            if await self._is_settled():
                fetcher.start()
                fetched = fetcher.take(max_records)
                if fetched:
                    fetcher.start()
                    return fetched
            membership.polled_at = math.inf
            try:
                if not await self._bell.wait(until):
                    return []
            finally:
                membership.polled_at = loop.time()

    def _needs_metadata(self, now: float) -> bool:
        return now - self.cluster.refreshed_at > self.options.metadata_max_age or bool(self._unknown_topics())

    def _unknown_topics(self) -> list[str]:
        return [topic for topic in self._topics if topic not in self.cluster.topics]

    async def _refresh(self) -> None:
        try:
            await self.cluster.refresh(self._topics)
            if unknown := self._unknown_topics():
                self._awaited_topics.update(unknown)
                await asyncio.sleep(self.cluster.options.metadata_timeout)
        except CONNECTION_FAILURES:
            await asyncio.sleep(self.cluster.options.metadata_timeout)
        finally:
            self._refreshing = None
        self._bell.ring()

    # -- the group --------------------------------------------------------------------------------

    async def _is_settled(self) -> bool:
        """Whether the member has a valid assignment. If not, start or continue joining."""
        await self._finish_callback()
        match self._membership.standing:
            case Fenced(error):
                await self._give_up_partitions()
                raise error
            case Summoned() | Outside():
                await self._stop_joining()
                await self._give_up_partitions()
                self._start_joining()
            case Joining() | Member():
                pass
        joining = self._joining
        if joining is None:
            return True
        if not joining.done():
            return False
        self._joining = None
        try:
            positions = joining.result()
        except KafkaError:
            self._membership.refused(ErrorCode.REBALANCE_IN_PROGRESS)  # the next poll tries once more
            raise
        self._fetcher.assign(positions)
        self._assignment = tuple(sorted(positions))
        self._awaited_topics -= {partition.topic for partition in positions}
        await self._notify(self._on_assigned, self._assignment)
        return True

    def _start_joining(self) -> None:
        self._membership.set_out()
        self._joining = asyncio.create_task(self._join())
        self._joining.add_done_callback(lambda _: self._bell.ring())

    async def _stop_joining(self) -> None:
        joining, self._joining = self._joining, None
        if joining is not None:
            joining.cancel()
            await asyncio.gather(joining, return_exceptions=True)

    async def _give_up_partitions(self) -> None:
        """Revoke all partitions. The callback runs once, even if it raises."""
        await self._finish_callback()
        revoked, self._assignment = self._assignment, ()
        try:
            if revoked:
                await self._notify(self._on_revoked, revoked)
        finally:
            if self._callback is None:  # a running callback may still commit the positions
                self._fetcher.assign({})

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
            self._callback = None
            callback.result()

    async def _join(self) -> Positions:
        """Join the group, and look up the starting position of each assigned partition."""
        assigned = await self._membership.join()
        while True:
            try:
                positions = await self.committed(assigned)
            except KafkaError as error:
                if not error.code.retriable:
                    raise
            else:
                break
        positions = {each: Found(0) for each in assigned if each.topic in self._awaited_topics} | positions
        missing = [partition for partition in assigned if partition not in positions]
        if missing:
            try:
                async with asyncio.timeout(self._fetch_options.stall):
                    found = await self._lookup.by_time(missing, self.options.reset)
            except TimeoutError:  # the fetcher looks them up one by one, so that healthy partitions are read
                return positions | dict.fromkeys(missing, UNRESOLVED)
            positions |= {partition: Found(each.offset) for partition, each in found.items()}
        return positions

    # -- offsets ----------------------------------------------------------------------------------

    async def committed(self, partitions: Iterable[TopicPartition]) -> Positions:
        """The group's committed offsets; partitions without an offset are omitted.

        Waits while an open transaction has pending offsets. Raises KafkaError, after `commit_timeout` at the
        latest.
        """
        group_class = OffsetFetchRequest.OffsetFetchRequestGroup
        topics: dict[str, list[int]] = {}
        for topic, index in partitions:
            topics.setdefault(topic, []).append(index)
        if not topics:
            return {}
        group = group_class(
            group_id=self.options.group_id,
            member_id=None,
            member_epoch=-1,
            topics=[
                group_class.OffsetFetchRequestTopics(name=name, partition_indexes=each)
                for name, each in topics.items()
            ],
        )
        request = OffsetFetchRequest(groups=[group], require_stable=True)
        response = await self._membership.coordinator.ask(
            ApiKey.OFFSET_FETCH, request, _offset_fetch_error, self.options.commit_timeout
        )
        return {
            TopicPartition(topic.name, each.partition_index): Found(
                each.committed_offset, each.committed_leader_epoch
            )
            for topic in response.groups[0].topics
            for each in topic.partitions
            if each.committed_offset >= 0
        }

    async def commit(self, offsets: Mapping[TopicPartition, int] | None = None) -> None:
        """Commit `offsets`, by default the current positions.

        Raises KafkaError if nothing was committed. After REBALANCE_IN_PROGRESS, ILLEGAL_GENERATION or
        UNKNOWN_MEMBER_ID the next poll rejoins. Raises OutcomeUnknownError if some offsets may have been
        committed.
        """
        positions = self._fetcher.exact_positions
        if offsets is not None:
            positions = {each: Found(offset) for each, offset in offsets.items()}
        if not positions:
            return
        member = self.group_metadata
        if not member.member_id:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "not a member at the moment")
        request = OffsetCommitRequest(
            *(member.group_id, member.generation, member.member_id, member.instance_id, -1),
            _by_topic(positions),
        )
        response = OffsetCommitResponse([])

        def check(reply: OffsetCommitResponse) -> ErrorCode:
            nonlocal response
            response = reply
            return ErrorCode(next((each.error_code for each in reply.results if each.error_code), 0))

        try:
            await self._membership.coordinator.ask(
                ApiKey.OFFSET_COMMIT, request, check, self.options.commit_timeout
            )
        except KafkaError as error:
            self._membership.refused(error.code)
            if any(not each.error_code for each in response.results):
                raise OutcomeUnknownError(error.code, "some offsets are noted, some are not") from error
            raise

    async def close(self, leave: bool | None = None) -> None:
        """Stop consuming and leave the group.

        By default a static member does not leave: it keeps its partitions until its session expires
        (KIP-345).
        """
        await self._stop_joining()
        if self._refreshing is not None:
            self._refreshing.cancel()
        try:
            await self._give_up_partitions()
        finally:
            if self._callback is not None and self._callback is not asyncio.current_task():
                self._callback.cancel()
            await self._membership.close(leave=self.options.instance_id is None if leave is None else leave)
            await self._fetcher.close()


def _by_topic(positions: Mapping[TopicPartition, Found]) -> list[CommittedTopic]:
    topics: dict[str, list[CommittedPartition]] = {}
    for (topic, index), found in positions.items():
        topics.setdefault(topic, []).append(CommittedPartition(index, found.offset, found.epoch, ""))
    return [CommittedTopic(topic, None, partitions) for topic, partitions in topics.items()]


def _offset_fetch_error(response: OffsetFetchResponse) -> ErrorCode:
    (group,) = response.groups
    if group.error_code:
        return ErrorCode(group.error_code)
    codes = (each.error_code for topic in group.topics for each in topic.partitions if each.error_code)
    return ErrorCode(next(codes, 0))

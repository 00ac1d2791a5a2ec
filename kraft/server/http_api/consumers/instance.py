"""One consumer instance: a consumer of the client, and the records that its caller has not got yet.

The consumer's position runs ahead of the caller. So each record stays in `_undelivered` until a response
with that record has been sent whole, and no commit of positions passes the first undelivered record.

A sent response may still be lost with its caller. Only the caller's next request shows that the caller
lives. An instance that ends without such a request therefore does not commit its last response.
"""

import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from coordinator.patterns import matching
from kafkawire.frequent.group_traffic import CommittedPartition, CommittedTopic
from kafkawire.priorities import DELAY_PREFIX
from kafkawire.records import DecodedRecord
from kraft.client.cluster import describe_topics
from kraft.client.consumer import Consumer
from kraft.client.consuming.fetcher import FetchOptions
from kraft.client.consuming.groups.requests import committed_topics, fetch_offsets
from kraft.client.consuming.membership import GroupMetadata, GroupOptions
from kraft.client.consuming.offset_lookup import Found, TopicPartition
from kraft.client.coordinators import Coordinator, CoordinatorType
from kraft.client.group_consumer import GroupConsumer
from kraft.client.producing.batches import headers_size
from kraft.process.clock import Clock
from kraft.server.http_api.clients import PATIENCE, CallerClient, check_partition
from kraft.server.http_api.consumers import offsets
from kraft.server.http_api.consumers.bodies import MAX_ITEMS, PartitionOffset
from kraft.server.http_api.errors import FAILURES, RestCode, RestError
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns

AUTO_COMMIT_SECONDS: Final = 5.0
"""Java's `auto.commit.interval.ms`, and the longest time of an automatic commit."""
MATCH_SECONDS: Final = 5.0
"""The shortest time between two searches for the topics of a pattern."""
_POLL_SECONDS: Final = 0.25
"""A waiting read notices the end of its instance after this time."""
_POLL_RECORDS: Final = 500
_MIB: Final = 1024 * 1024


class InstanceSettings(NamedTuple):
    """A read ends after `wait` seconds, or as soon as it has `min_bytes`."""

    group: GroupOptions
    commits_automatically: bool
    committed_only: bool
    wait: float
    min_bytes: float


def illegal_state(reason: str) -> RestError:
    """The refusal of a request that does not suit the instance's subscription or assignment."""
    return RestError(RestCode.ILLEGAL_STATE, f"Illegal state: {reason}.")


class ConsumerInstance:
    """Only one task at a time may call the methods. They raise one of FAILURES."""

    def __init__(self, client: CallerClient, settings: InstanceSettings, clock: Clock) -> None:
        self.settings = settings
        self._client = client
        self._clock = clock
        self._coordinator = Coordinator(client.cluster, CoordinatorType.GROUP, settings.group.group_id)
        self._fetching = FetchOptions(
            max_bytes=_MIB,
            buffer_bytes=4 * _MIB,
            committed_only=settings.committed_only,
            reset=settings.group.reset,
        )
        self._consumer: GroupConsumer | Consumer | None = None
        self._pattern: str | None = None
        self._assigned: tuple[TopicPartition, ...] = ()
        """The partitions that the caller has chosen. Each gets its position at the first read or seek."""
        self._undelivered: dict[TopicPartition, list[DecodedRecord]] = {}
        self._last_response: dict[TopicPartition, int] = {}
        """The first offsets of the latest response, until the caller's next request."""
        self._commit_at = clock.monotonic() + AUTO_COMMIT_SECONDS
        self._match_at = -math.inf

    def note_request(self) -> None:
        """The caller is there, so it has got the latest response."""
        self._last_response = {}

    async def close(self) -> None:
        """Drop the connections and tasks, without a further request."""
        self.settings = self.settings._replace(commits_automatically=False)
        try:
            await self._client.close()
        finally:
            self._coordinator.close()
            if isinstance(self._consumer, GroupConsumer):
                await self._consumer.close(leave=False)
            elif self._consumer is not None:
                await self._consumer.close()

    # -- subscriptions and assignments ------------------------------------------------------------

    @property
    def topics(self) -> tuple[str, ...]:
        return self._consumer.topics.names if isinstance(self._consumer, GroupConsumer) else ()

    @property
    def assignment(self) -> tuple[TopicPartition, ...]:
        return self._consumer.assignment if isinstance(self._consumer, GroupConsumer) else self._assigned

    async def subscribe(self, topics: Collection[str]) -> None:
        """The instance joins its group at the next read."""
        if not topics:
            await self.unsubscribe()
            return
        self._check_exclusive(has_other_kind=bool(self._assigned) or self._pattern is not None)
        await self._follow(topics)

    async def subscribe_to_pattern(self, pattern: str) -> None:
        """Follow the topics that match now or later."""
        self._check_exclusive(has_other_kind=self._consumer is not None and self._pattern is None)
        await self._follow(await self._matches(pattern))
        self._pattern = pattern

    async def assign(self, partitions: Collection[TopicPartition]) -> None:
        """Read these partitions without joining the group. Partitions that stay keep their positions."""
        if not partitions:
            await self.unsubscribe()
            return
        self._check_exclusive(has_other_kind=isinstance(self._consumer, GroupConsumer))
        await self._check_existing(partitions, may_create=True)
        consumer = self._consumer or Consumer(self._client.cluster, self._fetching)
        self._consumer = consumer
        removed = set(self._assigned).difference(partitions)
        committing = self._give_up(removed)
        consumer.fetcher.remove(removed)
        self._assigned = tuple(sorted(set(partitions)))
        await committing

    async def unsubscribe(self) -> None:
        """End the subscription or the assignment."""
        await self._close_consumer()
        self._pattern = None

    def _check_exclusive(self, *, has_other_kind: bool) -> None:
        if has_other_kind:
            raise illegal_state("topics, a pattern and assignments are mutually exclusive. Unsubscribe first")

    async def _check_existing(self, partitions: Iterable[TopicPartition], *, may_create: bool) -> None:
        for name, index in partitions:
            check_partition(await self._client.topic(name, may_create=may_create), index)

    async def _matches(self, pattern: str) -> list[str]:
        listed = describe_topics(await self._client.cluster.metadata(None))
        names = [
            topic.name for topic in listed if not (topic.internal or topic.name.startswith(DELAY_PREFIX))
        ]
        matches: list[str] = []

        def search() -> Iterable[int]:
            matches.extend((yield from matching(pattern, names)))

        async for _ in in_turns(search(), self._clock, WorkClass.RESPONSES):
            pass
        self._match_at = self._clock.monotonic() + MATCH_SECONDS
        return matches

    async def _follow(self, topics: Collection[str], *, new_topics: Collection[str] = ()) -> None:
        """Subscribe. `new_topics` were created during the subscription, and are read from their start."""
        if self._consumer is not None and set(topics) == set(self.topics):
            return
        await self._close_consumer()
        self._consumer = GroupConsumer(
            self._client.cluster,
            list(topics),
            self.settings.group,
            self._fetching,
            on_revoked=self._give_up,
            on_lost=self._forget,
        )
        self._consumer.topics.late.update(new_topics)

    async def _close_consumer(self) -> None:
        if self._consumer is None:
            return
        try:
            await self._give_up(self._assigned)  # a group consumer makes this call itself
            await self._consumer.close()
        finally:
            self._consumer = None
            self._assigned = ()

    def _give_up(self, partitions: Collection[TopicPartition]) -> Awaitable[None]:
        """Forget the partitions at once. The result commits their delivered records, with auto commit."""
        delivered = self._delivered(partitions)
        self._forget(partitions)
        return self._commit_automatically(delivered)

    def _forget(self, partitions: Iterable[TopicPartition]) -> None:
        for partition in partitions:
            self._undelivered.pop(partition, None)
            self._last_response.pop(partition, None)

    # -- positions and offsets --------------------------------------------------------------------

    def check_assigned(self, partitions: Iterable[TopicPartition]) -> None:
        """Raise RestError unless the instance reads these partitions."""
        if foreign := sorted(set(partitions).difference(self.assignment)):
            raise illegal_state(
                f"no current assignment for partition {foreign[0].topic}-{foreign[0].partition}"
            )

    async def offsets_at(
        self, partitions: Sequence[TopicPartition], timestamp: int
    ) -> dict[TopicPartition, int]:
        """See `OffsetLookup.by_time`."""
        self.check_assigned(partitions)
        if self._consumer is None:
            return {}
        found = await self._consumer.fetcher.lookup.by_time(partitions, timestamp)
        return {partition: position.offset for partition, position in found.items()}

    def seek(self, positions: Mapping[TopicPartition, int]) -> None:
        """Continue at these offsets."""
        self.check_assigned(positions)
        self._forget(positions)
        if isinstance(self._consumer, GroupConsumer):
            for partition, offset in positions.items():
                self._consumer.seek(partition, offset)
        else:
            self._start_assigned({partition: Found(offset) for partition, offset in positions.items()})

    def _start_assigned(self, positions: Mapping[TopicPartition, Found]) -> None:
        """The topic ids keep a position from being used in, or committed for, a recreated topic."""
        if self._consumer is not None:
            known = self._client.cluster.topics
            topic_ids = {name: known[name].topic_id if name in known else b"" for name, _ in positions}
            self._consumer.fetcher.remove(positions)
            self._consumer.fetcher.add(positions, topic_ids)

    async def committed(self, partitions: Iterable[TopicPartition]) -> list[PartitionOffset]:
        """The group's offsets."""
        return await offsets.committed(self._coordinator, self.settings.group, partitions)

    async def commit_delivered(self) -> None:
        """Commit all records that the caller has got."""
        await offsets.commit(self._coordinator, self._member, self._delivered(self.assignment), PATIENCE)

    async def commit(self, finished: Sequence[PartitionOffset]) -> None:
        """Commit the offset after each given offset, as Confluent's proxy does."""
        await self._check_existing([record.key for record in finished], may_create=False)
        by_topic: dict[str, list[CommittedPartition]] = {}
        for record in finished:
            commit = CommittedPartition(record.partition, record.offset + 1, -1, record.metadata or "")
            by_topic.setdefault(record.topic, []).append(commit)
        topics = [CommittedTopic(name, None, commits) for name, commits in by_topic.items()]
        await offsets.commit(self._coordinator, self._member, topics, PATIENCE)

    @property
    def _member(self) -> GroupMetadata:
        if isinstance(self._consumer, GroupConsumer):
            return self._consumer.group_metadata
        return GroupMetadata(self.settings.group.group_id)

    def _delivered(self, partitions: Iterable[TopicPartition]) -> list[CommittedTopic]:
        """The commit of exactly those records that the caller has got."""
        if self._consumer is None:
            return []
        fetcher = self._consumer.fetcher
        positions = fetcher.exact_positions
        positions |= {partition: Found(records[0].offset) for partition, records in self._undelivered.items()}
        positions |= {partition: Found(offset) for partition, offset in self._last_response.items()}
        chosen = {partition: positions[partition] for partition in partitions if partition in positions}
        return committed_topics(chosen, fetcher.topic_id)

    async def _commit_automatically(self, topics: list[CommittedTopic]) -> None:
        if self.settings.commits_automatically:
            with suppress(*FAILURES):  # as in Java: without a later commit, the records are delivered again
                await offsets.commit(self._coordinator, self._member, topics, AUTO_COMMIT_SECONDS)

    # -- records ----------------------------------------------------------------------------------

    async def prepare_read(self) -> None:
        """Do the work that Java's consumer does at the start of a poll."""
        if self._consumer is None:
            if self._pattern is None:
                raise illegal_state("the instance has no subscription and no assignment")
            await self.subscribe_to_pattern(self._pattern)  # a read was cancelled while the topics changed
        if self._clock.monotonic() >= self._commit_at:
            self._commit_at = self._clock.monotonic() + AUTO_COMMIT_SECONDS
            await self._commit_automatically(self._delivered(self.assignment))
        if self._pattern is not None and self._clock.monotonic() >= self._match_at:
            matches = await self._matches(self._pattern)
            await self._follow(matches, new_topics=set(matches).difference(self.topics))
        if isinstance(self._consumer, Consumer):
            fetcher = self._consumer.fetcher
            group = self.settings.group
            self.seek(dict.fromkeys(fetcher.recreated, 0))
            new = sorted(set(self._assigned).difference(fetcher.partitions))
            positions = await fetch_offsets(self._coordinator, group, new)
            if uncommitted := [partition for partition in new if partition not in positions]:
                positions |= await fetcher.lookup.starts(uncommitted, group.reset)
            self._start_assigned(positions)

    async def gather(
        self, wait: float, max_bytes: int, must_end: Callable[[], bool]
    ) -> dict[TopicPartition, list[DecodedRecord]]:
        """The next records. They come again, until `mark_delivered` names them."""
        deadline = self._clock.monotonic() + wait
        waiting = [record for records in self._undelivered.values() for record in records]
        count = len(waiting)
        size = sum(map(_size, waiting))
        held = sum(map(_held_size, waiting))
        while self._consumer is not None and not must_end() and held < max_bytes and count < MAX_ITEMS:
            has_enough = count > 0 and size >= self.settings.min_bytes
            left = 0 if has_enough else max(0, deadline - self._clock.monotonic())
            polled = await self._consumer.poll(min(left, _POLL_SECONDS), _POLL_RECORDS)
            for fetched in polled:
                self._undelivered.setdefault(fetched.partition, []).extend(fetched.records)
                count += len(fetched.records)
                size += sum(map(_size, fetched.records))
                held += sum(map(_held_size, fetched.records))
            if not polled and not left:
                break
        return self._first_undelivered(max_bytes)

    def _first_undelivered(self, max_bytes: int) -> dict[TopicPartition, list[DecodedRecord]]:
        chosen: dict[TopicPartition, list[DecodedRecord]] = {}
        count = 0
        size = 0
        for partition, records in self._undelivered.items():
            for record in records:
                count = count + 1
                size = size + _size(record)
                if chosen and (size > max_bytes or count > MAX_ITEMS):
                    return chosen
                chosen.setdefault(partition, []).append(record)
        return chosen

    def mark_delivered(self, counts: Mapping[TopicPartition, int]) -> None:
        """A response with so many of each partition's next records has been sent."""
        for partition, count in counts.items():
            records = self._undelivered.pop(partition, [])
            if records:
                self._last_response[partition] = records[0].offset
            if records[count:]:
                self._undelivered[partition] = records[count:]  # now last, so that the partitions take turns


def _size(record: DecodedRecord) -> int:
    return len(record.key or b"") + len(record.value or b"")


def _held_size(record: DecodedRecord) -> int:
    """Headers take memory, although no response shows them."""
    return _size(record) + headers_size(record.headers)

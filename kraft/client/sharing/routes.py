"""Finds the leader of each assigned partition, and rests the partitions whose fetches fail."""

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from uuid import UUID

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient, Leader
from kraft.client.connections import CONNECTION_FAILURES
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.events import GROUPS, listed
from kraft.client.retries import Backoff, may_read_again
from kraft.client.sharing.deliveries import PartitionId

_CALM = 5.0
"""Seconds without a call of `revalidate` after which the pauses between metadata requests start anew."""


class Routes:
    """The partitions of one member by leader. `on_change` is called when `by_leader` must be called again."""

    def __init__(self, cluster: ClusterClient, group_id: str, on_change: Callable[[], None]) -> None:
        self.assignment: tuple[TopicPartition, ...] = ()
        self.refreshing: asyncio.Task[None] | None = None
        self.next_retry = math.inf
        """The time at which a resting partition is due again."""
        self._cluster = cluster
        self._group_id = group_id
        self._on_change = on_change
        self._topics: Sequence[str] = ()
        self._names: dict[UUID, str] = {}
        self._failing: dict[PartitionId, Backoff] = {}
        self._backoff = Backoff(cluster.options.retry)
        self._revalidated_at = -math.inf

    def by_leader(
        self, topics: Sequence[str], places: Sequence[PartitionId], now: float, former: Collection[str] = ()
    ) -> dict[int, dict[PartitionId, TopicPartition]]:
        """The assigned `places` of subscribed `topics` that can be fetched now.

        Of the `former` topics among them, only the leaders are followed.
        """
        self._take_names(topics)
        places = [place for place in places if self._names.get(place.topic_id) not in former]
        named = {
            place: TopicPartition(topic, place.partition)
            for place in places
            if (topic := self._names.get(place.topic_id)) is not None
        }
        if (assignment := tuple(sorted(named.values()))) != self.assignment:
            self.assignment = assignment
            text = "share group %s assigns %s"
            self._cluster.events.log(GROUPS, logging.INFO, text, self._group_id, listed(assignment))
        self._failing = {place: backoff for place, backoff in self._failing.items() if place in named}
        resting = {place: left for place, backoff in self._failing.items() if (left := backoff.left(now))}
        self.next_retry = now + min(resting.values(), default=math.inf)
        led: dict[int, dict[PartitionId, TopicPartition]] = {}
        is_complete = len(named) == len(places)
        for place, name in named.items():
            if (leader := self._cluster.known_leader(*name)) is None:
                is_complete = False
            elif place not in resting:
                led.setdefault(leader.node_id, {})[place] = name
        if not is_complete:
            self.revalidate()
        return led

    def partitions_of(self, topics: Sequence[str]) -> list[PartitionId]:
        """All partitions of these topics that the metadata list."""
        known = [self._cluster.topics[name] for name in topics if name in self._cluster.topics]
        return [
            PartitionId(UUID(bytes=topic.topic_id), n)
            for topic in known
            for n in range(len(topic.partitions))
        ]

    def _take_names(self, topics: Sequence[str]) -> None:
        known = self._cluster.topics
        for name in self._names.values():
            if name in topics and name not in known:
                text = "share group %s waits for topic %s, which the cluster no longer lists"
                self._cluster.events.log(GROUPS, logging.WARNING, text, self._group_id, name)
        self._topics = topics
        self._names = {UUID(bytes=known[name].topic_id): name for name in topics if name in known}

    def leader_of(self, place: PartitionId) -> Leader | None:
        """The partition's leader, if that is known."""
        name = self._names.get(place.topic_id)
        return None if name is None else self._cluster.known_leader(name, place.partition)

    @property
    def has_failures(self) -> bool:
        """Whether the latest fetch of some partition has failed."""
        return bool(self._failing)

    def fetched(self, place: PartitionId, code: ErrorCode, now: float) -> None:
        """Record the result of a partition's fetch; a permanent error raises KafkaError."""
        if code is ErrorCode.NONE:
            self._failing.pop(place, None)
            return
        subject = f"{self._names.get(place.topic_id, place.topic_id)}-{place.partition}"
        if not may_read_again(code):
            raise KafkaError(code, f"share group {self._group_id!r} cannot fetch {subject}")
        backoff = self._failing.setdefault(place, Backoff(self._cluster.options.retry))
        self._cluster.events.retry(ApiKey.SHARE_FETCH, subject, code, backoff)
        backoff.fail(now)
        self.revalidate()
        self._on_change()

    def revalidate(self) -> None:
        """Refresh the metadata in the background. Repeated calls back off."""
        if self.refreshing is None and self._topics:
            self.refreshing = asyncio.create_task(self._refresh())

    async def _refresh(self) -> None:
        clock = asyncio.get_running_loop().time
        if clock() > self._revalidated_at + _CALM:
            self._backoff.reset()
        self._revalidated_at = clock()
        try:
            await asyncio.sleep(self._backoff.left(clock()))
            with suppress(KafkaError, *CONNECTION_FAILURES):  # fetches and heartbeats report the failures
                await self._cluster.refresh(self._topics)
            self._backoff.fail(clock())
        finally:
            self.refreshing = None
        self._on_change()

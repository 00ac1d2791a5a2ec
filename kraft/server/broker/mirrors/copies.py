"""Keeps a copy for each mirrored partition that this broker leads, and routes it to the source's leader.

After any failure a copy loses its route. Only new metadata of the right cluster and topic give it another.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorProblem, MirrorState, ProblemKind
from kraft.client.cluster import Leader
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.mirrors.source import SourceCluster, SourceError, check
from kraft.server.broker.mirrors.source_fetcher import CopiedBytes, SourceFetcher
from metadata.records import MirrorRecord
from replication.mirrors.partition_copy import PartitionCopy
from replication.partition import LocalReplica

METADATA_INTERVAL: Final = 5.0
FIRST_BACKOFF: Final = 0.05
LONGEST_BACKOFF: Final = 1.0


class Copies:
    """The copies of one mirror on this broker."""

    def __init__(self, context: MirrorContext, source: SourceCluster, events: Events) -> None:
        self.by_replica: dict[LocalReplica, PartitionCopy] = {}
        self.copied = CopiedBytes()
        self.skipped: Counter[str] = Counter()
        """The offsets of each topic that the source had deleted before this broker could copy them."""
        self._events = events
        self._context = context
        self._source = source
        self._is_running = False
        self._routes: dict[PartitionCopy, SourceFetcher] = {}
        self._fetchers: dict[int, SourceFetcher] = {}
        self._needs_routes = asyncio.Event()
        self._problem: MirrorProblem | None = None

    def update(self, mirror: MirrorRecord) -> None:
        """Follow the published metadata."""
        self._is_running = mirror.is_running
        self.copied.rate = mirror.settings.throttle
        self.by_replica = {replica: copy for replica, copy in self.by_replica.items() if copy.is_current}
        for copy in tuple(self._routes):
            if not (self._is_running and copy.is_current):
                self._unroute(copy)
        for topic, state in self._context.image.topics.of_mirror(mirror.name):
            if state.state is not MirrorState.MIRRORING:
                continue
            for replica in self._context.led(topic):
                mirrored = replica.settings.mirrored
                if replica not in self.by_replica and mirrored is not None:
                    self.by_replica[replica] = PartitionCopy(
                        replica, mirrored, self._note_skipped, self._count_skipped
                    )
        for name in [name for name in self.skipped if name not in self._context.image.topics]:
            del self.skipped[name]
        if len(self._routes) < len(self.by_replica):
            self._needs_routes.set()

    def _count_skipped(self, replica: LocalReplica, count: int) -> None:
        self.skipped[replica.topic] += count

    def _note_skipped(self, replica: LocalReplica, offsets: range) -> None:
        self._count_skipped(replica, len(offsets))
        self._events.warning(
            "mirror.skipped",
            topic=replica.topic,
            partition=replica.index,
            offset=offsets.start,
            end=offsets.stop,
        )

    def problems(self) -> Iterator[MirrorProblem]:
        """A problem of the whole source replaces the passing problems of its partitions."""
        of_source = self._problem if self._is_running and self.by_replica else None
        if of_source is not None:
            yield of_source
        shows_passing_problems = self._is_running and of_source is None
        for copy in self.by_replica.values():
            if copy.problem is not None and (copy.failure is not None or shows_passing_problems):
                yield copy.problem

    async def run(self) -> None:
        """Route and fetch, until cancelled."""
        backoff = Backoff(FIRST_BACKOFF, LONGEST_BACKOFF)
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._needs_routes.clear()
                if self._is_running and self.by_replica:
                    await self._route_all(tasks)
                    await asyncio.sleep(backoff.next())
                if not self._needs_routes.is_set():
                    backoff.reset()
                with suppress(TimeoutError):
                    async with asyncio.timeout(METADATA_INTERVAL):
                        await self._needs_routes.wait()

    async def _route_all(self, tasks: asyncio.TaskGroup) -> None:
        copies = [(copy, copy in self._routes) for copy in self.by_replica.values()]
        try:
            with self._source.contained():
                response = await self._source.metadata(
                    dict.fromkeys(replica.topic for replica in self.by_replica)
                )
        except SourceError as error:
            self._problem = error.problem
            self._needs_routes.set()
            return
        self._problem = None
        codes = {topic.name: topic.error_code for topic in response.topics}
        for copy, had_route in copies:
            has_failed_since = had_route and copy not in self._routes
            if self._is_running and copy.is_current and not has_failed_since:
                try:
                    self._route(copy, self._leader(copy, codes.get(copy.replica.topic, 0)), tasks)
                except SourceError as error:
                    self._lose(copy, error)

    def _leader(self, copy: PartitionCopy, topic_code: int) -> Leader:
        name = copy.replica.topic
        client = self._source.client
        if topic_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise SourceError(ProblemKind.DELETED, "the source has deleted the topic")
        check(topic_code, "the topic")
        topic = client.topics.get(name)
        if topic and is_recreated(copy.source_topic_id, topic.topic_id):
            raise SourceError(ProblemKind.RECREATED, "the source has deleted the topic, and created it again")
        leader = client.known_leader(name, copy.replica.index)
        if leader is None:
            raise SourceError(ProblemKind.UNREACHABLE, "the source's partition has no leader")
        return leader

    def _route(self, copy: PartitionCopy, leader: Leader, tasks: asyncio.TaskGroup) -> None:
        fetcher = self._fetchers.get(leader.node_id)
        if fetcher is not None and fetcher.epochs.get(copy) == leader.epoch:
            return
        if fetcher is None or not fetcher.epochs:  # a fetcher without copies ends
            fetcher = SourceFetcher(self._context.base, self._source, leader.node_id, self.copied, self._lose)
            self._fetchers[leader.node_id] = fetcher
            tasks.create_task(fetcher.run())
        self._unroute(copy)
        self._routes[copy] = fetcher
        fetcher.add(copy, leader.epoch)

    def _unroute(self, copy: PartitionCopy) -> None:
        copy.compare_again()
        fetcher = self._routes.pop(copy, None)
        if fetcher is not None:
            del fetcher.epochs[copy]

    def _lose(self, copy: PartitionCopy, error: SourceError) -> None:
        self._unroute(copy)
        copy.interrupt(error.problem.kind, error.problem.detail, self._context.base.clock.monotonic())
        self._needs_routes.set()


def is_recreated(known_id: bytes, topic_id: bytes) -> bool:
    """Whether the source's topic is another one.

    Before Kafka 2.8 a topic has no id, which reads as all zeros. The source's upgrade gives the same topic an
    id, so a change from or to zeros proves nothing.
    """
    are_both_known = any(known_id) and any(topic_id)
    return are_both_known and known_id != topic_id

"""Loads the catalogs that the metadata name, and gives each local log its remote log."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kraft.server.backoff import Backoff
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.store.stores import OpenStores
from kraft.server.object_store.reading import read_catalog
from kraft.server.stepping.pace import apply_in_turns
from logstore.remote.extents import BucketError
from logstore.remote.remote_log import RemoteLog
from metadata.controller.settings.tiering import left_out_topics
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.records import RestoredTopicRecord
from replication.backups.catalog import Catalog
from replication.partition import LocalReplica

FIRST_PAUSE: Final = 0.2
LONGEST_PAUSE: Final = 10.0

_EMPTY: Final = RemoteLog()


class CatalogFollower:
    """Follows the cluster's own catalog, and the source catalogs of restored tiered topics."""

    def __init__(
        self,
        base: BrokerBase,
        stores: OpenStores,
        note_problem: Callable[[str, str | None], None],
        on_catalog: Callable[[], None],
    ) -> None:
        self.catalog: Catalog | None = None
        self._on_catalog = on_catalog
        self._base = base
        self._stores = stores
        self._note_problem = note_problem
        self._image = EMPTY_IMAGE
        self._offered: Catalog | None = None
        self._restored: dict[bytes, RestoredTopicRecord] = {}
        self._sources: dict[bytes, tuple[RemoteLog, ...]] = {}
        self._once_left_out: set[bytes] = set()
        """The existing topics that have had `backup.enable=false` since this broker's start."""
        self._loading = asyncio.Lock()
        self._own_due = asyncio.Event()
        self._sources_due = asyncio.Event()
        self._logs_due = asyncio.Event()

    @property
    def _is_current(self) -> bool:
        return self._image.bucket.catalog == (str(self.catalog.name) if self.catalog else "")

    def follow(self, image: MetadataImage) -> None:
        """Follow an image, before the replicas do."""
        before = self._image
        self._image = image
        if image.topics is not before.topics:
            records = (record for _, record in image.topics.restored())
            self._restored = {record.topic_id.bytes: record for record in records if record.needs_objects}
            if self._restored.keys() != self._sources.keys():
                self._sources_due.set()
        if image.bucket.url != before.bucket.url or (before.bucket.catalog and not image.bucket.catalog):
            self.catalog = None
            self._loading = asyncio.Lock()  # the former store may hang
            for replica in self._base.replicas:  # at once, or records would leave that the new bucket lacks
                replica.log.remote = None
            self._logs_due.set()
        if image.configs is not before.configs:
            self._once_left_out = {
                topic_id for topic_id in self._once_left_out if image.topics.find(topic_id)
            }
            self._once_left_out.update(topic.topic_id.bytes for topic in left_out_topics(image))
        if image.bucket != before.bucket or image.configs is not before.configs:
            self._take_offered()
            self._own_due.set()

    def may_have_dropped(self, topic_id: bytes) -> bool:
        """Whether the committed catalog is not loaded yet, and may lack a topic's earlier remote logs."""
        return topic_id in self._once_left_out and not self._is_current

    def offer(self, catalog: Catalog) -> None:
        """Keep a catalog for the moment at which the metadata name it."""
        self._offered = catalog
        self._take_offered()

    def _take_offered(self) -> None:
        if self._offered is not None and str(self._offered.name) == self._image.bucket.catalog:
            self.catalog = self._offered
            self._offered = None
            self._logs_due.set()

    def remote_log(self, key: TopicIdPartition) -> RemoteLog | None:
        """See `BucketAccess`."""
        bucket = self._image.bucket
        if self.catalog is None and bucket.catalog:
            return None
        own = self.catalog.remote_log(key) if self.catalog else None
        if own is not None and own != _EMPTY:  # a leader's upload counts even if it has no records
            return own
        if (source := self._sources.get(key[0])) is not None:
            return source[key[1]] if key[1] < len(source) else _EMPTY
        awaits_source_catalog = key[0] in self._restored
        if awaits_source_catalog or not bucket.url:
            return None
        return own or _EMPTY

    async def run(self) -> None:
        """Follow until cancelled. An origin that is away does not delay the own catalog."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._repeat("catalog", self._own_due, self.load))
            group.create_task(self._repeat("source catalog", self._sources_due, self._load_sources))
            group.create_task(self._update_logs())

    async def _repeat(self, subject: str, due: asyncio.Event, load: Callable[[], Awaitable[None]]) -> None:
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        while True:
            due.clear()
            problem = None
            pause = None
            try:
                await load()
            except BucketError as error:
                problem = str(error)
                pause = backoff.next()
            else:
                backoff.reset()
            self._note_problem(subject, problem)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await due.wait()

    async def load(self) -> None:
        """Load the catalog that the metadata name. Raises BucketError."""
        while not self._is_current:
            lock = self._loading  # a change of the URL replaces the lock
            async with lock:
                if self._is_current or lock is not self._loading:
                    continue
                bucket = self._image.bucket
                before = self.catalog
                catalog = await read_catalog(await self._stores.open(bucket.url), bucket.catalog)
                if lock is self._loading and self.catalog is before:  # else the result is stale
                    self.catalog = catalog
                    self._logs_due.set()

    async def _load_sources(self) -> None:
        self._logs_due.set()
        wanted: dict[tuple[str, str], list[RestoredTopicRecord]] = {}
        for topic_id, record in self._restored.items():
            if topic_id not in self._sources:
                wanted.setdefault((record.urls[0], record.catalog), []).append(record)
        problem = None
        for (url, name), records in wanted.items():
            try:
                catalog = await read_catalog(await self._stores.open(url), name)
            except BucketError as error:
                problem = str(error)
                continue
            for record in records:
                topic = catalog.topics.get(record.source_topic_id.bytes)
                self._sources[record.topic_id.bytes] = topic.partitions if topic else ()
            self._logs_due.set()
        if problem is not None:
            raise BucketError(problem)

    async def _update_logs(self) -> None:
        while True:
            await self._logs_due.wait()
            self._logs_due.clear()
            if self._is_current:  # an older catalog may lack a topic whose restore has ended
                self._sources = {key: logs for key, logs in self._sources.items() if key in self._restored}
            await apply_in_turns(map(self.update_log, self._base.replicas), self._base.clock)
            self._on_catalog()

    def update_log(self, replica: LocalReplica) -> None:
        """Give a local log its remote log."""
        replica.log.remote = self.remote_log(replica.key)

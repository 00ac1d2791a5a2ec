"""The broker's part for the bucket, which loads the rest when the cluster first needs it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from kafkawire.private.backups import BackupStatus
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.problems import PROBLEMS, gather_problems
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.part import Part
from kraft.server.object_store.store import OpenStore
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from metadata.configs.bucket_keys import STORE_URL
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE, MetadataImage

if TYPE_CHECKING:
    from kraft.server.broker.bucket.service import BucketService

PEER_CALLS: Final[tuple[str, ...]] = (
    "backup.poll",
    "backup.hold",
    "backup.release",
    "backup.upload",
    "backup.report",
    "backup.remains",
    "backup.create",
    "replica.head",
)
"""The calls of other brokers that the service's parts register. Such a call loads the service."""


class Bucket(Part):
    """Passes the broker's events to the service's parts. `loaded` is None until `service` is first used."""

    def __init__(self, base: BrokerBase, syncs: LogSyncs, open_store: OpenStore | None) -> None:
        self.loaded: BucketService | None = None
        self._base = base
        self._syncs = syncs
        self._open_store = open_store
        self._image = EMPTY_IMAGE
        self._parts: tuple[Part, ...] = ()
        self._is_loaded = asyncio.Event()

    @property
    def service(self) -> BucketService:
        return self.loaded or self._load()

    def _load(self) -> BucketService:
        from kraft.server.broker.bucket.service import BucketService

        service = self.loaded = BucketService(self._base, self._syncs, self._open_store)
        self._parts = service.parts
        if self._image is not EMPTY_IMAGE:
            self.metadata_received(self._image)
        if self._base.metadata.image is not EMPTY_IMAGE:
            self.metadata_changed(MetadataDelta(EMPTY_IMAGE, self._base.metadata.image))
        self._is_loaded.set()
        return service

    async def restore_cluster(self, admit_nodes: Callable[[], None]) -> None:
        """Return when no restore keeps this broker from serving. See `ClusterRestore`."""
        if self._base.configuration.awaits_restore(self._base.metadata.image):
            from kraft.server.broker.bucket.restore.cluster import ClusterRestore

            await ClusterRestore(self.service.access, admit_nodes).run()

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(PROBLEMS, self._problems)
        of_parts = replace(handlers, calls={})
        for method in PEER_CALLS:
            handlers.handle(method, partial(self._answer, of_parts, method))

    def _problems(self, _link: Link, value: Any) -> CallResult:
        return CallResult(self.loaded.access.problem_lines(only_delays=bool(value)) if self.loaded else [])

    async def glance(self, is_visible: Callable[[str], bool]) -> BackupStatus:
        """Answer GLANCE_AT_BACKUPS."""
        return (
            await self.loaded.backup.describe(is_visible, asks_others=False)
            if self.loaded
            else BackupStatus()
        )

    async def describe(self, is_visible: Callable[[str], bool]) -> BackupStatus:
        """Answer DESCRIBE_BACKUPS, for a caller that may describe the visible topics."""
        if self.loaded is not None:
            return await self.loaded.backup.describe(is_visible)
        return BackupStatus(problems=tuple(await gather_problems(self._base, ())))

    def _answer(
        self, of_parts: Handlers, method: str, link: Link, value: Any
    ) -> Awaitable[CallResult] | CallResult:
        if not of_parts.calls:
            for part in self.service.parts:
                part.register(of_parts)
        return of_parts.calls[method](link, value)

    async def run(self) -> None:
        """See `Part`."""
        await self._is_loaded.wait()
        await self.service.run()

    def tick(self, now: float) -> None:
        """See `Part`."""
        for part in self._parts:
            part.tick(now)

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        before, self._image = self._image, image
        for part in self._parts:
            part.metadata_received(image)
        if self.loaded is None and self._is_needed(before, image):
            self._load()

    def _is_needed(self, before: MetadataImage, image: MetadataImage) -> bool:
        if image.bucket.url or STORE_URL in self._base.configuration.store_settings(image):
            return True
        return image.topics is not before.topics and any(topic.restored for topic in image.topics)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        for part in self._parts:
            part.metadata_changed(delta)

    def roles_changed(self) -> None:
        """See `Part`."""
        for part in self._parts:
            part.roles_changed()

    async def retain(self, spared: SparedRecords) -> None:
        """Do the tiered topics' share of a round of retention. Raises StorageError."""
        if self.loaded is not None:
            await self.loaded.retain(spared)

    async def close(self) -> None:
        """See `Part`."""
        for part in reversed(self._parts):
            await part.close()

"""The broker's part for the bucket, which loads the rest when the cluster first needs it."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from msgspec.structs import replace

from kafkawire.aliases import TopicIdPartition
from kafkawire.private.backups import BackupProblem, BackupStatus
from kafkawire.shell_words import shell_safe
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.problems import PROBLEMS, backup_end, gather_problems
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.disks.log_syncs import LogSyncs
from kraft.server.broker.lazy_part import LazyPart, PartHost
from kraft.server.object_store.store import OpenStore
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.handlers import Handlers
from kraft.server.transport.server.link import Link
from logstore.log import Log
from logstore.segments.loads import catalog_not_loaded
from metadata.configs.bucket_keys import STORE_URL
from metadata.image import MetadataImage

if TYPE_CHECKING:
    from kraft.server.broker.bucket.service import BucketService
    from kraft.server.broker.groups.coordinator import GroupCoordinator
    from kraft.server.broker.shares.groups.service import ShareGroupService
    from logstore.remote.reads.reader import RemoteReader

PEER_CALLS: Final[tuple[str, ...]] = (
    "backup.poll",
    "backup.hold",
    "backup.release",
    "backup.upload",
    "backup.report",
    "backup.remains",
    "backup.create",
    "backup.keep",
    "backup.release_kept",
    "backup.try_store",
    "replica.head",
    "restore.positions",
)
"""The calls of other brokers that the service's parts register. Such a call loads the service."""


class Bucket(LazyPart["BucketService"]):
    """Answers the rest of the broker about the bucket, and loads the service only if an answer needs it."""

    def __init__(
        self,
        host: PartHost,
        base: BrokerBase,
        syncs: LogSyncs,
        open_store: OpenStore | None,
        overdue_erasures: Callable[[], list[str]],
        groups: Callable[[], GroupCoordinator],
        queues: Callable[[], ShareGroupService],
    ) -> None:
        def build() -> BucketService:
            from kraft.server.broker.bucket.service import BucketService

            return BucketService(base, syncs, open_store, groups, queues)

        super().__init__(host, build, PEER_CALLS)
        self._base = base
        self._overdue_erasures = overdue_erasures

    def is_needed(self, image: MetadataImage) -> bool:
        """Whether the cluster has a bucket, or a topic that was restored from one."""
        if image.bucket.url or STORE_URL in self._base.configuration.store_settings(image):
            return True
        return any(image.topics.restored())

    def remote_reader(self, log: Log, key: TopicIdPartition) -> RemoteReader:
        """See `PendingWork.remote_reader`."""
        if self.loaded is None:
            raise catalog_not_loaded()
        return self.loaded.reads.reader(log, key)

    async def restore_cluster(self, admit_nodes: Callable[[], None]) -> None:
        """Return when no restore keeps this broker from serving. See `ClusterRestore`."""
        if self._base.configuration.awaits_restore(self._base.metadata.image):
            from kraft.server.broker.bucket.restore.cluster import ClusterRestore

            await ClusterRestore(self.service.access, admit_nodes).run()
        image = self._base.metadata.image
        is_about_to_begin = STORE_URL in self._base.configuration.store_settings(image)
        if backup_end(image) in ("restored", "removed") and not is_about_to_begin:
            Events("broker").warning(
                "backup.absent",
                reason="this cluster had a backup, and has none now",
                advice=shell_safe(t"Run `kraft configs set --cluster {STORE_URL}=URL` with a new prefix."),
            )

    async def save_before_deletion(
        self, names: Iterable[str], topic_ids: Iterable[UUID], most_seconds: float
    ) -> dict[bytes, str]:
        """See `LastRounds.before_deletion`. A cluster without a bucket does not wait."""
        image = self._base.metadata.image
        if not image.bucket.url:
            return {}
        named = (*map(image.topics.get, names), *map(image.topics.by_id.get, topic_ids))
        topics = [topic for topic in named if topic is not None]
        return await self.service.last_rounds.before_deletion(topics, most_seconds) if topics else {}

    async def save_before_stop(self) -> None:
        """See `LastRounds.before_stop`. A cluster without a bucket does not wait."""
        if self._base.metadata.image.bucket.url:
            await self.service.last_rounds.before_stop()

    def register(self, handlers: Handlers) -> None:
        """See `Part`."""
        handlers.handle(PROBLEMS, self._problems)
        super().register(handlers)

    def _problems(self, _link: Link, value: Any) -> CallResult:
        only_delays = bool(value)
        lines = self.loaded.access.problem_lines(only_delays=only_delays) if self.loaded else []
        return CallResult(lines if only_delays else lines + self._overdue_erasures())

    def _with_erasures(self, status: BackupStatus) -> BackupStatus:
        """Add this broker's overdue erasures, which need no bucket."""
        overdue = (BackupProblem(self._base.identity.node_id, line) for line in self._overdue_erasures())
        return replace(status, problems=(*status.problems, *overdue))

    async def glance(self, is_visible: Callable[[str], bool]) -> BackupStatus:
        """Answer GLANCE_AT_BACKUPS."""
        if self.loaded is not None:
            return self._with_erasures(await self.loaded.backup.describe(is_visible, asks_others=False))
        return BackupStatus(ended=backup_end(self._base.metadata.image))

    async def describe(self, is_visible: Callable[[str], bool]) -> BackupStatus:
        """Answer DESCRIBE_BACKUPS, for a caller that may describe the visible topics."""
        if self.loaded is not None:
            return self._with_erasures(await self.loaded.backup.describe(is_visible))
        problems = tuple(await gather_problems(self._base, self._overdue_erasures()))
        return BackupStatus(problems=problems, ended=backup_end(self._base.metadata.image))

    async def check(self, is_visible: Callable[[str], bool], timeout: float) -> BackupStatus:
        """Answer CHECK_BACKUPS."""
        if self.loaded is not None:
            return self._with_erasures(await self.loaded.backup.check(is_visible, timeout))
        return await self.describe(is_visible)

    async def retain(self, spared: SparedRecords) -> None:
        """Do the tiered topics' share of a run of retention. Raises StorageError."""
        if self.loaded is not None:
            await self.loaded.retain(spared)

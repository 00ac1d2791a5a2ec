"""The bucket, as the parts of a broker use it. Each coroutine but `run` raises BucketError."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from hashlib import blake2b
from itertools import count
from typing import Final
from uuid import UUID

from kafkawire.aliases import Buffer, TopicIdPartition
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.checks.known_damage import KnownDamage
from kraft.server.broker.bucket.kept_list import KeptList
from kraft.server.broker.bucket.late_puts import LatePuts
from kraft.server.broker.bucket.store.catalogs import CatalogFollower
from kraft.server.broker.bucket.store.pages import PageCache
from kraft.server.broker.bucket.store.stores import OpenStores
from kraft.server.broker.part import Part
from kraft.server.object_store.opening import parse_url
from kraft.server.object_store.owners import MissingMarkerError, owner_name
from kraft.server.object_store.reading import finish_reading, read_extent
from kraft.server.object_store.store import ObjectStore, OpenStore
from logstore.remote.extents import (
    BucketError,
    DamagedObjectError,
    Extent,
    MissingObjectError,
    Reading,
    UnreadableObjectError,
)
from logstore.remote.remote_log import RemoteLog
from metadata.bucket_damage import bucket_wide_damage
from metadata.configs.bucket_keys import BACKUP_INTERVAL, BACKUP_RETENTION, SECRETS_KEY, STORE_URL
from metadata.image import EMPTY_IMAGE, MetadataImage
from replication.backups.catalog import Catalog
from replication.backups.expiry import upkeep_period_ms
from replication.backups.names import data_name
from replication.backups.rounds import is_coordinator
from replication.partition import LocalReplica

MAX_PROBLEMS: Final = 100

_NO_BUCKET: Final = f"the cluster has no bucket. Set {STORE_URL}"


class BucketAccess(Part):
    """The stores, the committed catalog, and the problems that this broker has with them."""

    def __init__(
        self, base: BrokerBase, open_store: OpenStore | None, on_catalog: Callable[[], None]
    ) -> None:
        """`on_catalog` is called when the local logs have new remote logs."""
        self.base = base
        self.image = EMPTY_IMAGE
        """The newest image, which may not be published yet."""
        self._harmless: set[str] = set()
        """The subjects of the problems that delay no restore point."""
        self.problems: dict[str, str] = {}
        """A line for each subject that fails now."""
        self.damaged: dict[TopicIdPartition, int] = {}
        """The offsets from which the next round uploads remote logs again."""
        self.damage = KnownDamage(self._keep_damaged_records)
        self.kept_list = KeptList(self.note_problem)
        self.round_lock = asyncio.Lock()
        """Held by a round, and by a move while it needs the newest catalog to stay the newest."""
        self.late_puts = LatePuts(base.clock.monotonic)
        self._stores = OpenStores(open_store, base.directories.paths, base.clock.monotonic)
        self._stores.configure(base.configuration.store_settings(self.image))
        self._catalogs = CatalogFollower(base, self._stores, self.note_problem, on_catalog)
        self._pages = PageCache()
        self._tokens = count()
        self._events = Events("broker")
        self.counters = self._stores.counters

    def metadata_received(self, image: MetadataImage) -> None:
        """See `Part`."""
        self.image = image
        self._stores.configure(self.base.configuration.store_settings(image))
        self._catalogs.follow(image)
        self.damage.follow(image.bucket)
        self.kept_list.follow(image, is_coordinator=bool(self.coordinated_url))

    def _keep_damaged_records(self) -> None:
        """Tell all logs in one step, since retention could remove a record between two steps."""
        for replica in self.base.replicas:
            self._note_damage(replica)

    def _note_damage(self, replica: LocalReplica) -> None:
        replica.log.remote_damage = self.damage.offsets(replica.key)

    def replica_added(self, replica: LocalReplica) -> None:
        """See `Part`."""
        self._catalogs.update_log(replica)
        self._note_damage(replica)

    async def run(self) -> None:
        """See `Part`."""
        await self._catalogs.run()

    @property
    def settings(self) -> Mapping[str, str]:
        """The `object.storage.*` keys that are set."""
        return self._stores.settings

    @property
    def configured_url(self) -> str:
        """This broker's `object.storage.url` in normal form, or empty. `image.bucket.url` counts."""
        try:
            return str(parse_url(self.settings.get(STORE_URL, "")))
        except BucketError:
            return ""

    @property
    def coordinated_url(self) -> str:
        """The bucket's URL while this broker is the backup coordinator, or empty."""
        if self.base.configuration.awaits_restore(self.image):
            return ""  # a catalog would show a part of the topics as the entire cluster
        return self.image.bucket.url if is_coordinator(self.image, self.base.identity.node_id) else ""

    @property
    def upkeep_period_ms(self) -> int:
        """See `replication.backups.expiry.upkeep_period_ms`."""
        current = self.base.configuration.current
        return upkeep_period_ms(current(self.image, BACKUP_RETENTION), current(self.image, BACKUP_INTERVAL))

    @property
    def secrets_key(self) -> str | None:
        return self.settings.get(SECRETS_KEY)

    @property
    def _owner(self) -> str:
        return owner_name(self.base.identity.cluster_id, self.image.metadata_id)

    async def claim(self, url: str) -> None:
        """Mark a prefix as this cluster's, before the metadata name it. A claim may be repeated."""
        await self._stores.claim(url, self._owner)

    async def check_readable(self, url: str, object_name: str | None) -> None:
        """Check that this broker sees a claimed prefix, and can read an object there, or else the marker."""
        await (await self._stores.owned(url, self._owner)).get(object_name or self._owner)

    async def store(self) -> ObjectStore:
        """The cluster's own store, for writes. Ask again for each piece of work: the settings may change."""
        if not self.image.bucket.url:
            raise BucketError(_NO_BUCKET)
        url = self.image.bucket.url
        try:
            return await self._stores.owned(url, self._owner)
        except MissingMarkerError as error:
            if url == self.coordinated_url:  # another broker may only lack the volume
                self.damage.report([bucket_wide_damage("", str(error))])
            raise

    async def check_marker(self, *, again: bool = True) -> None:
        """Check that the prefix still has its marker. Without `again`, only after a failed check."""
        self._stores.is_doubted |= again
        if self._stores.is_doubted:
            await self.store()

    async def open(self, url: str) -> ObjectStore:
        """Any store, for reads."""
        return await self._stores.open(url)

    async def read(
        self, extent: Extent, topic_id: bytes | UUID, *, suspects_bad_object: bool = True
    ) -> Buffer:
        """The verified bytes of an extent, from the own bucket or else from the topic's origins."""
        topic = self.image.topics.find(topic_id if isinstance(topic_id, bytes) else topic_id.bytes)
        origins = topic.restored.urls if topic is not None and topic.restored is not None else ()
        stores = [await self.open(url) for url in dict.fromkeys((self.image.bucket.url, *origins)) if url]
        if not stores:
            raise BucketError(_NO_BUCKET)
        try:
            return await read_extent(stores, extent)
        except DamagedObjectError, MissingObjectError:
            if suspects_bad_object:
                self.damage.suspect(extent.object_name)
            raise

    async def check_replaceable(self, name: str) -> None:
        """Raise UnreadableObjectError if the store refuses to return an object, and a new object too.

        A new upload repairs an object that is archived, or whose encryption key is disabled. But if the
        permission to read is gone, the copy would be unreadable as well, and each round would upload again.
        """
        store = await self.store()
        try:
            await store.get(name, 0, 1)
        except MissingObjectError:
            return
        except UnreadableObjectError as refusal:
            probe = data_name(self.image.bucket.next_number, self.token())
            await store.put(probe, b"probe")
            try:
                await store.get(probe)
            except UnreadableObjectError:
                raise refusal from None
            finally:
                with contextlib.suppress(BucketError):  # the object then expires
                    await store.delete([probe])

    async def read_producer_layers(self, remote: RemoteLog, topic_id: bytes) -> list[bytes]:
        """The verified layers of the producers' state of a remote log, for `merge_layers`."""
        return [bytes(await self.read(layer, topic_id)) for layer in remote.producer_layers]

    async def finish[T](self, reading: Reading[T], topic_id: bytes | UUID) -> T:
        """The result of a reading. Small extents, such as index pages, are cached."""

        async def read(extent: Extent) -> Buffer:
            if (data := self._pages.get(extent)) is None:
                data = await self.read(extent, topic_id)
                self._pages.keep(extent, data)
            return data

        return await finish_reading(read, reading)

    @property
    def catalog(self) -> Catalog | None:
        """The newest committed catalog that is loaded."""
        return self._catalogs.catalog

    @property
    def has_current_catalog(self) -> bool:
        """Whether `catalog` is the catalog that `image` names."""
        return self.image.bucket.catalog == (str(self.catalog.name) if self.catalog else "")

    async def current_catalog(self) -> Catalog | None:
        """The catalog that `image` names, if any. `remote_log` then agrees; `Log.remote` follows in steps."""
        await self._catalogs.load()
        return self._catalogs.catalog

    def may_have_dropped(self, topic_id: bytes) -> bool:
        """See `CatalogFollower`."""
        return self._catalogs.may_have_dropped(topic_id)

    def offer(self, catalog: Catalog) -> None:
        """Spare the request for a catalog that this broker has written. Call it before the commit."""
        self._catalogs.offer(catalog)

    def remote_log(self, key: TopicIdPartition) -> RemoteLog | None:
        """A partition's remote log, which may be empty. None while it is unknown, or without a bucket.

        A restored tiered topic has the remote logs of its source, until the own catalog has some.
        """
        return self._catalogs.remote_log(key)

    def token(self) -> str:
        """A part of an object's name that no broker uses again. The time separates copies of a machine."""
        identity = self.base.identity
        seed = f"{identity.cluster_id} {identity.node_id} {identity.incarnation} {self.base.clock.wall_ms()}"
        return blake2b(f"{seed} {next(self._tokens)}".encode(), digest_size=10).hexdigest()

    def note_problem(self, subject: str, message: str | None, *, delays_backup: bool = True) -> None:
        """Note that some work fails, or with None that the work succeeds. Only a change is logged."""
        if message is None:
            self._harmless.discard(subject)
            if self.problems.pop(subject, None) is not None:
                self._events.info("bucket.recovered", subject=subject)
        elif subject in self.problems or len(self.problems) < MAX_PROBLEMS:
            if self.problems.get(subject) != message:
                self._events.warning("bucket.problem", subject=subject, reason=message)
            self.problems[subject] = message
            if not delays_backup:
                self._harmless.add(subject)

    def problem_lines(self, *, only_delays: bool) -> list[str]:
        """All problems, or only the problems that may delay a restore point."""
        ignored = self._harmless if only_delays else ()
        lines = [line for subject, line in self.problems.items() if subject not in ignored]
        # The other brokers cannot see a finding that the metadata lack.
        return lines + [f"the backup is damaged: {entry.reason}" for entry in self.damage.unrecorded[:1]]

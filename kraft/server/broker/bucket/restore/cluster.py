"""Gives a new cluster the metadata of a backup, before its brokers serve.

Each broker with `restore.url` sends all commands, and begins again after a failure. The controller ignores
what it has already. The other brokers only wait.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.backups import NewerData
from kafkawire.shell_words import shell_safe
from kraft.process.events import Events
from kraft.server.backoff import Backoff
from kraft.server.broker.bucket.access import BucketAccess
from kraft.server.object_store.reading import list_catalogs
from kraft.server.object_store.restore_point import OpenedPoint, open_point
from kraft.server.object_store.table_checks import url_of_files
from logstore.remote.extents import BucketError
from metadata.configs.restore_keys import RESTORE_BROKERS, RESTORE_POINT, RESTORE_URL, WITHOUT_SECRETS
from metadata.configs.topic_keys import BACKUP_ENABLE
from metadata.controller.commands.bucket_commands import BucketReply
from metadata.controller.commands.restore_commands import CompleteRestore, ImportMetadata, RestoreCommand
from metadata.replay import replay
from metadata.serde import encode_record
from replication.backups.catalog import Catalog
from replication.backups.choice import choose_catalog, number_in, time_of
from replication.backups.names import CatalogName
from replication.backups.newer_data import newer_data_line, point_of
from replication.backups.restored_metadata import first_command, import_commands, source_of
from replication.backups.topic_defaults import inherited_defaults

TIMEOUT: Final = 30.0
"""Seconds for a command, and again for its records to arrive."""
_SUBJECT: Final = "restore"


class ClusterRestore:
    """The restore, as one broker takes part."""

    def __init__(self, access: BucketAccess, admit_nodes: Callable[[], None]) -> None:
        self._access = access
        self._admit_nodes = admit_nodes
        """Lets other nodes join, although this broker does not serve yet."""
        self._base = access.base
        self._url = str(self._base.configuration.value(RESTORE_URL) or "")
        self._events = Events("restore")

    async def run(self) -> None:
        """Return when the metadata are complete. Raises KafkaError in a cluster that has been used."""
        metadata = self._base.metadata
        is_main_process = self._base.identity.process_of is None  # a further process only waits
        if is_main_process and not self._url:
            self._events.info("restore.waiting", reason="a node with --restore must complete the metadata")
            self._admit_nodes()
        backoff = Backoff(0.1, 5.0)
        while not metadata.image.restore.is_complete:
            if is_main_process and self._url:
                self._access.note_problem(_SUBJECT, await self._attempt())
            await metadata.wait_until(lambda image: image.restore.is_complete, backoff.next())
        self._access.note_problem(_SUBJECT, None)

    async def _attempt(self) -> str | None:
        """Returns the reason of a failure."""
        try:
            await self._import()
        except BucketError as error:
            return str(error)
        except KafkaError as error:
            if error.code is ErrorCode.POLICY_VIOLATION:
                raise
            return error.message
        return None

    async def _import(self) -> None:
        url, point = await self._open()
        catalog = point.catalog
        image = point.image
        await self._send(first_command(url, catalog, point.newest, self._base.clock.wall_ms()))
        if self._base.metadata.image.restore.catalog != str(catalog.name):
            return  # another broker has chosen first
        self._events.info(
            "restore.begun",
            url=url,
            point=catalog.name.number,
            point_time=time_of(catalog.name),
            topics=len(catalog.topics),
        )
        self._report_omissions(catalog, point.newer)
        await self._await_brokers()
        defaults = inherited_defaults(catalog.defaults, self._base.configuration.layers(image).static)
        image = replay(image, defaults, image.next_offset)
        for command in import_commands(source_of(url, catalog), image):
            await self._base.controller.call(command, TIMEOUT)
        store = await self._access.open(url)
        for table in image.live_iceberg_tables().values():  # writers copy the files into the new bucket
            record = replace(table, url=await url_of_files(store, image, table))
            command = ImportMetadata(source_of(url, catalog), records=(encode_record(record),))
            await self._base.controller.call(command, TIMEOUT)
        await self._send(CompleteRestore())
        for name in (name for name, mirror in image.mirrors.items() if not mirror.is_stopped):
            self._events.warning(
                "restore.mirror_paused", advice=shell_safe(t"Run `kraft mirrors resume {name}`.")
            )

    def _report_omissions(self, catalog: Catalog, newer: NewerData | None) -> None:
        """Log all that the bucket has, and that the restored cluster will lack."""
        if newer is not None:
            self._events.warning(
                "restore.leaves_out",
                records=newer.records,
                reason=newer_data_line(point_of(catalog.name), newer),
                advice="To choose that point, restore again into an empty directory.",
            )
        for topic in catalog.topics.values():
            if topic.is_pending:
                self._events.warning(
                    "restore.leaves_out",
                    topic=topic.name,
                    reason="the topic was itself being restored at this point",
                    advice="Choose an earlier or a later point to get the topic's records.",
                )
            if topic.left_out_ends is not None:
                self._events.warning(
                    "restore.leaves_out",
                    topic=topic.name,
                    reason=f"the topic had {BACKUP_ENABLE}=false, so it is restored empty",
                    advice="A point from before that change may have the topic's records.",
                )

    async def _open(self) -> tuple[str, OpenedPoint]:
        begun = self._base.metadata.image.restore
        value = self._base.configuration.value
        store = await self._access.open(begun.url or self._url)
        names = await list_catalogs(store, with_kept=True)
        point = begun.catalog or str(value(RESTORE_POINT) or "")
        name = CatalogName.parse(point)
        if name is None and point and number_in(point) is None:  # the command line resolves times
            raise BucketError(f"{RESTORE_POINT} is not the number of a restore point")
        name = name or choose_catalog(store.url, names, number=number_in(point))
        key = self._access.secrets_key
        return store.url, await open_point(
            store, names, name, key, without_secrets=bool(value(WITHOUT_SECRETS))
        )

    async def _await_brokers(self) -> None:
        metadata = self._base.metadata
        wanted = self._base.configuration.number(RESTORE_BROKERS)
        last_logged = None
        while metadata.image.restore.is_pending and (active := len(metadata.image.active_brokers())) < wanted:
            if active != last_logged:
                self._events.info("restore.waiting", reason=f"{active} of {wanted} brokers are up")
                self._admit_nodes()
            last_logged = active
            await metadata.changed()

    async def _send(self, command: RestoreCommand) -> None:
        reply = await self._base.controller.call(command, TIMEOUT)
        assert isinstance(reply, BucketReply)
        await self._base.metadata.wait_until(lambda image: image.offset >= reply.offset, TIMEOUT)

"""Deletes the files of Iceberg tables that no table and no restore point needs. Nothing else deletes any."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.bucket.store.listings import check_absent
from kraft.server.object_store.reading import read_catalog
from kraft.server.object_store.secrets import metadata_of
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_versions import TableVersions
from kraft.server.object_store.verification import BAD_OBJECT
from logstore.remote.extents import BucketError, MissingObjectError
from metadata.controller.commands.bucket_commands import ForgetIcebergTable
from metadata.image import MetadataImage
from replication.backups.names import CatalogName
from replication.backups.table_expiry import FolderPlan, TablesAt, check_table_deletion, plan_folder

LATE_PUTS: Final = 600.0
"""Seconds within which the writer of an ended table may still store a file."""
NAMES_PER_DELETE: Final = 1000


class TableExpiry:
    """The last step of an expiry. An ended table's folder is emptied twice, and then its record goes."""

    def __init__(self, calls: Calls, monotonic: Callable[[], float]) -> None:
        self._calls = calls
        self._now = monotonic
        self._emptied_at: dict[str, float] = {}

    async def run(
        self, store: ObjectStore, image: MetadataImage, roots: Iterable[str], listed: Sequence[CatalogName]
    ) -> None:
        """Raises BucketError, KafkaError.

        `image` has the expiry's commit. `roots` has the catalogs that the expiry has read, with the kept
        points, and `listed` all catalogs.
        """
        if not image.iceberg_tables:
            return
        now = TablesAt.of(image)
        oldest_number = image.bucket.expired_below
        names = set(filter(None, map(CatalogName.parse, roots)))
        # A cluster whose metadata went back adopts the newest catalog as a revival. Its tables go on from
        # their older versions, which the next catalog is the first to name.
        revived = {name.number for name in names if str(name) in image.bucket.revivals} | {oldest_number}
        names.update(name for name in listed if name.number - 1 in revived and not name.kept_as)
        oldest = list[TablesAt]()
        later = [now]
        kept = list[TablesAt]()
        for name in sorted(names):
            saved = await asyncio.to_thread(metadata_of, await read_catalog(store, str(name)), None)
            if name.kept_as or name.number < oldest_number:
                kept.append(TablesAt.of(saved))
            else:
                (oldest if name.number == oldest_number else later).append(TablesAt.of(saved))
        damage = None
        for folder in now.records:
            plan = plan_folder(folder, store.url, oldest, later, kept)
            if plan is None:
                continue
            try:
                await sweep_folder(store, folder, plan, now, oldest)
            except BAD_OBJECT as error:  # one table's damage must not keep the erased rows of the others
                damage = damage or error
                continue
            if not plan.histories and not plan.singles:
                await self._note_emptied(folder)
        if damage is not None:
            raise BucketError(f"the unused files of an Iceberg table stay, because {damage}")

    async def _note_emptied(self, folder: str) -> None:
        if self._now() >= self._emptied_at.setdefault(folder, self._now()) + LATE_PUTS:
            await self._calls.command(ForgetIcebergTable(folder))
            del self._emptied_at[folder]


async def sweep_folder(
    store: ObjectStore, folder: str, plan: FolderPlan, now: TablesAt, oldest: Sequence[TablesAt]
) -> None:
    """Delete the files that a plan does not need. Raises BucketError."""
    versions = TableVersions(store, folder)
    histories = []
    needed = set[str]()
    for metadata, must_exist in sorted(plan.histories):
        try:
            histories.append(await versions.history(metadata))
        except MissingObjectError:
            if must_exist:
                raise
            return  # all files stay until that restore point has expired
    for metadata, must_exist in sorted(plan.singles):
        try:
            needed |= await versions.current_files(metadata) | await versions.own_files(metadata)
        except MissingObjectError:
            if must_exist:
                raise
    in_use = set[str]()
    for table in (table for point in (now, *oldest) for table in point.live.values()):
        if table.version.folder == folder and table.url == store.url:
            in_use |= await versions.current_files(table.version.metadata)

    garbage: dict[str, str] = {}

    async def delete_garbage() -> None:
        check_table_deletion(garbage.values(), folder, now, in_use)
        await store.delete(list(garbage))
        garbage.clear()

    known = filter(None, {now.records[folder].metadata, *in_use})
    unlisted = set(map(versions.folder.object_name, known))
    async for object_name, name in versions.folder.objects():
        unlisted.discard(object_name)
        if name not in needed and not any(history.may_need(name) for history in histories):
            garbage[object_name] = name
        if len(garbage) == NAMES_PER_DELETE:
            await delete_garbage()
    if garbage:
        await delete_garbage()
    await check_absent(store, sorted(unlisted))  # or erased rows could stay in an idle bucket

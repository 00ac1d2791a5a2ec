"""Checks the Iceberg tables of a restore point. Each coroutine raises BucketError if the store fails."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from kafkawire.private.restore_points import Damage, VerifiedStep, VerifyCursor
from kraft.server.object_store import verification
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_folder import TableFolder
from kraft.server.object_store.table_versions import TableVersions
from kraft.server.object_store.verification import BAD_OBJECT
from metadata.image import MetadataImage
from metadata.levels import Level, allows
from metadata.records import IcebergTableRecord

_BYTES_PER_READ: Final = 4 << 20


def saved_tables(image: MetadataImage) -> dict[str, IcebergTableRecord]:
    """The tables in a restore point's metadata that have files, by topic, in the order of the names."""
    tables = (table for table in image.live_iceberg_tables().values() if table.version.metadata)
    return dict(sorted((image.topics.by_id[table.topic_id].name, table) for table in tables))


async def url_of_files(store: ObjectStore, image: MetadataImage, table: IcebergTableRecord) -> str:
    """The bucket with a table of a restore point in `store`.

    A point from just after a move or a restore names the former bucket. The writer has usually copied that
    version since, and its metadata file last.
    """
    if table.url != image.bucket.url:
        try:
            await TableFolder(store, table.version.folder).get(table.version.metadata)
        except BAD_OBJECT:
            return table.url
    return store.url


async def table_fault(store: ObjectStore, table: IcebergTableRecord, listings: dict[str, set[str]]) -> str:
    """The reason why `store` cannot restore a table, if a listing shows one. `listings` is a cache."""
    folder, metadata = table.version
    versions = TableVersions(store, folder)
    try:
        needed = await versions.current_files(metadata)
        if folder not in listings:
            listings[folder] = await versions.folder.complete_files()
        for name in sorted(needed - listings[folder]):
            await _read_through(versions.folder, name)
    except BAD_OBJECT as error:
        return str(error)
    return ""


class TableVerification:
    """Downloads the tables of one restore point in steps, which follow the steps for its logs.

    A cursor's `topic` counts the tables from `first_place` on, and its `offset` counts a table's files.
    """

    def __init__(
        self, image: MetadataImage, first_place: int, open_url: Callable[[str], Awaitable[ObjectStore]]
    ) -> None:
        self.first_place = first_place
        self._image = image
        self._open = open_url
        self._tables = list(saved_tables(image).items())
        self._files: dict[str, list[str]] = {}
        """The files of the table that was checked last, by its topic."""

    def cursor_from(self, place: int, topics: Collection[str]) -> VerifyCursor | None:
        """The start of the next table of these topics, or of any topic."""
        for index, (topic, _) in enumerate(self._tables, self.first_place):
            if index >= place and (not topics or topic in topics):
                return VerifyCursor(index)
        return None

    async def step(self, store: ObjectStore, cursor: VerifyCursor, topics: Collection[str]) -> VerifiedStep:
        """Check files of one table, until the step's time is used up."""
        if cursor.topic - self.first_place >= len(self._tables):
            return VerifiedStep(None)
        topic, table = self._tables[cursor.topic - self.first_place]
        following = self.cursor_from(cursor.topic + 1, topics)
        subject = f"the Iceberg table {topic}"
        if not allows(self._image, Level.RESTORABLE_TABLES):
            reason = f"a restore point keeps tables from cluster.version {Level.RESTORABLE_TABLES.value} on"
            return VerifiedStep(following, warnings=(f"{subject} was not verified: {reason}",))
        url = await url_of_files(store, self._image, table)
        versions = TableVersions(await self._open(url), table.version.folder)
        warnings = set() if url == store.url else {f"{subject} needs files of {url}"}

        def damage(name: str, error: Exception) -> Damage:
            return Damage(
                topic=topic,
                topic_id=table.topic_id.hex,
                partition=0,
                start_offset=0,
                end_offset=0,
                object_name=versions.folder.object_name(name),
                reason=str(error),
            )

        try:
            files = self._files.get(topic) or sorted(await versions.current_files(table.version.metadata))
        except BAD_OBJECT as error:
            return VerifiedStep(following, damages=(damage(table.version.metadata, error),))
        self._files = {topic: files}
        now = asyncio.get_running_loop().time
        deadline = now() + verification.STEP_SECONDS
        size = 0
        damages = []
        for checked, name in enumerate(files[cursor.offset :], cursor.offset + 1):
            try:
                size += await _read_through(versions.folder, name)
                if not await versions.folder.checksums(name):
                    warnings.add(f"{subject} has files without checksums, of which only the size was checked")
            except BAD_OBJECT as error:
                damages.append(damage(name, error))
            if now() >= deadline:
                following = VerifyCursor(cursor.topic, offset=checked)
                break
        return VerifiedStep(following, size, tuple(damages), tuple(sorted(warnings)))


async def _read_through(folder: TableFolder, name: str) -> int:
    size = 0
    while piece := await folder.get(name, size, _BYTES_PER_READ):
        size += len(piece)
    return size

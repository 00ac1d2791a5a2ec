"""The rounds of one table. A round reads new records, stores new files, and swaps the table's pointer.

The swap succeeds only if the pointer still names the version on which the round has built. So a writer that
was replaced, or that has lost a reply, can never add a record twice.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from kafkawire.private.iceberg import METADATA_SUFFIX, TableFileName, TableSettings
from kraft.iceberg import upkeep
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError, OwnedFiles, read_whole
from kraft.iceberg.reading import TableError, TopicReader
from kraft.iceberg.table import Change, Table, load_table, write_version

ROUND_BYTES: Final = 64 << 20
"""Bytes of rows after which a round commits."""
SCHEMA_PATIENCE_MS: Final = 600_000
"""The time for which a mirrored topic's record waits for its schema."""
_MERGES_PER_ROUND: Final = 8
_COMMITS_PER_SWEEP: Final = 50
_SWEEP_MS: Final = 600_000

Swap = Callable[[Table, int | None], Awaitable[None]]
"""Commits a version, if its predecessor is current. After an exception, the outcome is unknown.

The number is the time up to which the version has all committed records, if that is known.
"""


class TableWriter:
    """Writes on from `table`. After an exception of a swap, the owner makes a new writer."""

    def __init__(self, table: Table, files: OwnedFiles, swap: Swap, wall_ms: Callable[[], int]) -> None:
        self.table = table
        self._files = files
        self._swap = swap
        self._wall_ms = wall_ms
        self._swept = table.version, -_SWEEP_MS
        self._cleaned_ms = -upkeep.DAY_MS
        self._due: frozenset[str] = frozenset()
        """The data files that had deleted rows at the daily look. Later deletions wait for the next day."""
        self._lacks_schema_since: int | None = None

    async def take_records(
        self, reader: TopicReader, settings: TableSettings, *, must_commit: bool = False
    ) -> bool:
        """Commit new records, if there are any. Returns whether more records wait."""
        began_ms = self._wall_ms()
        ends, draft = await reader.ends(), Draft(self._files, self.table)
        await reader.align(draft, settings, list(ends))
        is_complete = await reader.read(draft, settings, ends, ROUND_BYTES)
        if draft.progress == self.table.progress and self.table.name and not must_commit:
            if not is_complete:
                raise TableError("the topic's records do not arrive")
            return False
        self._check_schemas(reader, settings)
        if settings.has_upserts:
            for partition, purged_to in (await reader.purges(list(ends))).items():
                start = self.table.progress.of(partition).offset
                if 0 < start < purged_to != draft.progress.of(partition).purged_to:
                    raise TableError("tombstones were purged during a round")
        is_current = is_complete and not reader.offline
        await self.commit(await asyncio.to_thread(draft.finish), began_ms if is_current else None)
        return not is_complete

    def _check_schemas(self, reader: TopicReader, settings: TableSettings) -> None:
        if not (settings.is_mirrored and reader.decoder.missing):
            self._lacks_schema_since = None
            return
        since = self._lacks_schema_since = self._lacks_schema_since or self._wall_ms()
        if self._wall_ms() - since < SCHEMA_PATIENCE_MS:
            raise TableError(
                "a record waits up to 10 minutes for its schema, which the mirror has not copied"
            )

    async def commit(self, change: Change | None, current_ms: int | None = None) -> None:
        """Store and commit the next version. Without a change, only snapshots expire."""
        now_ms = self._wall_ms()
        kept = upkeep.kept_snapshots(self.table, now_ms)
        table = await asyncio.to_thread(partial(write_version, self._files, self.table, change, kept, now_ms))
        await self._swap(table, current_ms)
        self.table = table

    async def check_files(self) -> None:
        """Raise MissingFileError unless the folder has each file of the current snapshot."""
        table = self.table
        paths = [table.snapshots[-1]["manifest-list"], *(it.manifest_path for it in table.manifests)]
        paths += (entry.data_file.file_path for entry in table.entries())
        present = await asyncio.to_thread(self._files.names)
        if missing := {table.name, *map(table.name_in_folder, paths)}.difference(present):
            raise MissingFileError(f"{min(missing)} of the table's folder {table.folder} is missing")

    async def keep_up(self, settings: TableSettings) -> None:
        """Do the upkeep that is due. Old and deleted rows leave the files at the start, and then daily."""
        now_ms = self._wall_ms()
        is_daily = abs(now_ms - self._cleaned_ms) >= upkeep.DAY_MS
        if is_daily and settings.retention_ms >= 0:
            draft = Draft(self._files, self.table)
            await asyncio.to_thread(partial(upkeep.expire_rows, draft, now_ms - settings.retention_ms))
            change = await asyncio.to_thread(draft.finish)
            if change.added or change.removed:
                await self.commit(change)
        draft, merges = Draft(self._files, self.table), 0
        if is_daily:
            self._due, self._cleaned_ms = frozenset(draft.deletes), now_ms
        merge = partial(upkeep.merge_some, draft, due=self._due)
        while merges < _MERGES_PER_ROUND and await asyncio.to_thread(merge):
            merges += 1
        if merges:
            await self.commit(await asyncio.to_thread(draft.finish, is_merge=True))
        version, swept_ms = self._swept
        if self.table.version - version >= _COMMITS_PER_SWEEP or abs(now_ms - swept_ms) >= _SWEEP_MS:
            await self.check_files()
            if upkeep.kept_snapshots(self.table, now_ms)[0] != self.table.snapshots[0]:
                await self.commit(None)
            await asyncio.to_thread(lambda: self._files.delete(upkeep.unused_files(self._files, self.table)))
            self._swept = self.table.version, now_ms


def copy_table(origin: OwnedFiles, files: OwnedFiles, folder: str, name: str) -> Table:
    """Copy a version's current snapshot into another bucket. Raises MissingFileError.

    Without `name`, or if that version has expired, the origin's newest whole version counts.
    """
    parsed = filter(None, map(TableFileName.parse, origin.names()))
    versions = [str(it) for it in sorted(parsed, reverse=True) if it.suffix == METADATA_SUFFIX]
    present = set(files.names())
    for candidate in [name] * (name in versions) + versions[:3]:
        try:
            table = load_table(origin, folder, candidate)
            for needed in sorted(upkeep.files_of(origin, table, table.snapshots[-1]) - present):
                files.put(needed, read_whole(origin, needed))
                present.add(needed)
        except MissingFileError:
            continue
        return table._replace(metadata=table.metadata | {"snapshots": table.snapshots[-1:]})
    raise MissingFileError("no version of the table is whole")

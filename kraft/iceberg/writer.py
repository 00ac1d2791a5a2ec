"""The rounds of one table. A round reads new records, stores new files, and swaps the table's pointer.

The swap succeeds only if the pointer still names the version on which the round has built. So a writer that
was replaced, or that has lost a reply, can never add a record twice.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from hashlib import blake2s
from typing import Final

from kafkawire.private.iceberg import TableSettings
from kraft.iceberg import upkeep
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError, OwnedFiles, read_whole, size_of
from kraft.iceberg.reading import TableError, TopicReader
from kraft.iceberg.table import Change, Table
from kraft.iceberg.versions import write_version

ROUND_BYTES: Final = 64 << 20
"""Bytes of rows after which a round commits."""
SCHEMA_PATIENCE_MS: Final = 600_000
"""The time for which a mirrored topic's record waits for its schema."""
SAMPLE_BYTES: Final = 32 << 20
"""Bytes after which a check stops downloading files."""
_MOST_PROBES: Final = 200
"""Up to this many files, a check reads their ends. A listing also has the files of all restore points."""
_MERGES_PER_ROUND: Final = 8
_CHECK_MS: Final = 600_000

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
        self._checked_ms = -_CHECK_MS
        self._cleaned_ms = -upkeep.DAY_MS
        self._due: frozenset[str] = frozenset()
        """The data files that had deleted rows at the daily look. Later deletions wait for the next day."""
        self._lacks_schema_since: int | None = None

    async def take_records(
        self, reader: TopicReader, settings: TableSettings, *, must_commit: bool = False
    ) -> bool:
        """Commit new records, if there are any. Returns whether more records wait."""
        began_ms = self._wall_ms()
        ends = await reader.ends()
        draft = Draft(self._files, self.table)
        await reader.align(draft, settings, list(ends))
        aligned = draft.stored.change(draft.columns, draft.progress, is_merge=False)
        if aligned.operation == "delete" and not settings.has_upserts:
            # Together with new rows this would be an overwrite, which readers of appends skip.
            await self.commit(aligned)
            return True
        is_complete = await reader.read(draft, settings, ends, ROUND_BYTES)
        if is_complete and draft.progress == self.table.progress:
            draft.source = draft.source.aged(began_ms * 1000)
        if draft.progress == self.table.progress and self.table.name and not must_commit:
            if not is_complete:
                raise TableError("the topic's records do not arrive")
            return False
        self._check_schemas(reader, settings)
        if settings.has_upserts:
            for partition, purged_to in (await reader.purges(list(ends))).items():
                start = self.table.progress.of(partition).offset
                if draft.progress.of(partition)._replace(offset=start).has_missed_tombstones(purged_to):
                    raise TableError("tombstones were purged during a round")
        is_current = is_complete and not reader.offline
        await self.commit(await asyncio.to_thread(draft.finish), began_ms if is_current else None)
        return not is_complete

    def _check_schemas(self, reader: TopicReader, settings: TableSettings) -> None:
        if not (settings.is_mirrored and reader.decoder.missing):
            self._lacks_schema_since = None
            return
        since = self._lacks_schema_since or self._wall_ms()
        self._lacks_schema_since = since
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

    async def check_files(self, *, downloads: bool) -> None:
        """Raise MissingFileError unless the folder has each file of the current snapshot.

        With `downloads`, a sample is read too, which verifies its checksums. The sample changes only from
        day to day, so that the repetition of a failed round finds the same damage.
        """
        names = {self.table.name, *self.table.file_names()}
        if len(names) <= _MOST_PROBES:
            for name in sorted(names):
                await asyncio.to_thread(self._files.get, name, size_of(name) - 1, 1)
        elif missing := names.difference(await asyncio.to_thread(self._files.names)):
            raise MissingFileError(
                f"{min(missing)} of the table's folder {self.table.folder} is missing or truncated"
            )
        day = self._wall_ms() // upkeep.DAY_MS
        budget = SAMPLE_BYTES if downloads else 0
        for name in sorted(names, key=lambda name: blake2s(f"{day} {name}".encode()).digest()):
            if budget <= 0:
                break
            budget -= len(await asyncio.to_thread(read_whole, self._files, name))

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
        draft = Draft(self._files, self.table)
        merges = 0
        if is_daily:
            self._due = frozenset(draft.deletes)
            self._cleaned_ms = now_ms
        merge = partial(upkeep.merge_some, draft, due=self._due)
        while merges < _MERGES_PER_ROUND and await asyncio.to_thread(merge):
            merges += 1
        if merges:
            await self.commit(await asyncio.to_thread(draft.finish, is_merge=True))
        if is_daily or abs(now_ms - self._checked_ms) >= _CHECK_MS:
            if upkeep.kept_snapshots(self.table, now_ms)[0] != self.table.snapshots[0]:
                await self.commit(None)
            await self.check_files(downloads=is_daily)
            self._checked_ms = now_ms

"""The backup coordinator begins the tables that topics want, and deletes the files of the ended tables."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from kafkawire.errors import KafkaError
from kafkawire.private.iceberg import TABLES_FOLDER
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.iceberg.tables import Tables
from kraft.server.broker.part import Part, Stage
from logstore.remote.extents import BucketError
from metadata.controller.commands.bucket_commands import BeginIcebergTable, ForgetIcebergTable
from metadata.records import IcebergTableRecord

PAUSE: Final = 1.0
"""Seconds between two looks at the metadata while nothing changes."""
LATE_PUTS: Final = 600.0
"""Seconds within which the writer of an ended table may still store a file."""
RETRY_PAUSE: Final = 30.0
_SUBJECT: Final = "iceberg"


class Lifecycle(Part):
    """An ended table's folder is emptied twice, LATE_PUTS apart. Then its record goes."""

    runs_from = Stage.UNFENCED

    def __init__(self, tables: Tables, bucket: Bucket, calls: Calls) -> None:
        self._tables = tables
        self._bucket = bucket
        self._calls = calls
        self._emptied_at: dict[str, float] = {}

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._begin_tables())
            group.create_task(self._delete_tables())

    def _is_coordinator(self) -> bool:
        return self._bucket.loaded is not None and bool(self._bucket.loaded.access.coordinated_url)

    async def _begin_tables(self) -> None:
        access = self._bucket.service.access
        while True:
            wanted = [table.topic.topic_id for table in self._tables.by_id.values() if table.record is None]
            for topic_id in wanted if self._is_coordinator() else ():
                with contextlib.suppress(KafkaError):  # the status shows that the table has not begun
                    await self._calls.command(
                        BeginIcebergTable(topic_id, access.token(), access.base.clock.wall_ms())
                    )
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PAUSE):
                    await access.base.metadata.changed()

    async def _delete_tables(self) -> None:
        access = self._bucket.service.access
        while True:
            live = {table.record.folder for table in self._tables.by_id.values() if table.record}
            ended = [it for it in self._tables.image.iceberg_tables.values() if it.folder not in live]
            self._emptied_at = {
                it.folder: self._emptied_at[it.folder] for it in ended if it.folder in self._emptied_at
            }
            problem = None
            try:
                for table in ended if self._is_coordinator() else ():
                    await self._delete(table)
            except (BucketError, KafkaError) as error:
                problem = f"the deletion of an Iceberg table waits: {error}"
            access.note_problem(_SUBJECT, problem, delays_backup=False)
            await asyncio.sleep(RETRY_PAUSE if problem else PAUSE)

    async def _delete(self, table: IcebergTableRecord) -> None:
        service = self._bucket.service
        now, emptied_at = service.access.base.clock.monotonic(), self._emptied_at.get(table.folder)
        is_too_early = emptied_at is not None and now < emptied_at + LATE_PUTS
        if is_too_early or not await service.guard.may_delete():
            return
        store = await service.access.store()  # a former bucket, or a restore's origin, stays as it is
        await store.delete([stored.name async for stored in store.list(f"{TABLES_FOLDER}/{table.folder}")])
        if emptied_at is None:
            self._emptied_at[table.folder] = now
        else:
            await self._calls.command(ForgetIcebergTable(table.folder))

"""The backup coordinator begins the tables that topics want, and reports those in another bucket."""

import asyncio
import contextlib
from typing import Final

from kafkawire.errors import KafkaError
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.bucket.rounds.calls import Calls
from kraft.server.broker.iceberg.tables import Tables
from kraft.server.broker.part import Part, Stage
from metadata.controller.commands.bucket_commands import BeginIcebergTable

PAUSE: Final = 1.0
"""Seconds between two looks at the metadata while nothing changes."""
_SUBJECT: Final = "iceberg"


class Lifecycle(Part):
    """A table's files and its record end with the backup's expiry: see `TableExpiry`."""

    runs_from = Stage.UNFENCED

    def __init__(self, tables: Tables, bucket: Bucket, calls: Calls) -> None:
        self._tables = tables
        self._bucket = bucket
        self._calls = calls

    async def run(self) -> None:
        """See `Part`."""
        access = self._bucket.service.access
        while True:
            tables = list(self._tables.by_id.values()) if access.coordinated_url else []
            away = (
                f"the Iceberg table {table.topic.name} is still only in {table.record.url}. Keep that bucket"
                for table in tables
                if table.record and table.awaits_copy and table.record.url != access.coordinated_url
            )
            access.note_problem(_SUBJECT, min(away, default=None), delays_backup=False)
            for topic_id in (table.topic.topic_id for table in tables if table.record is None):
                with contextlib.suppress(KafkaError):  # the status shows that the table has not begun
                    await self._calls.command(
                        BeginIcebergTable(topic_id, access.token(), access.base.clock.wall_ms())
                    )
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PAUSE):
                    await access.base.metadata.changed()

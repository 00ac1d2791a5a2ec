"""Answers questions about Iceberg tables on any broker, and connects a table's writer with the cluster."""

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.errors import KafkaError
from kafkawire.private.iceberg import TableGap, TableStatus
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.bucket.rounds.calls import Call, Calls
from kraft.server.broker.iceberg.lifecycle import Lifecycle
from kraft.server.broker.iceberg.tables import Tables, TopicTable
from kraft.server.broker.part import Part
from kraft.server.object_store.table_folder import ChecksumCache, TableFolder
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.commands.bucket_commands import CommitIcebergTable, DropIcebergTable
from metadata.controller.settings.tiering import is_left_out
from metadata.levels import Level, allows
from metadata.records import IcebergTableRecord

PROBLEMS: Final = Call("iceberg.problems", type(None), dict[str, str])
FLUSH: Final = Call("iceberg.flush", tuple[str, int], bool)
PEER_TIMEOUT: Final = 2.0


Flush = Callable[[str, int], Awaitable[bool]]
"""Asks for a round of the table in a folder, with a ticket. See FLUSH_TABLE."""


class IcebergService:
    """The writer's supervisor reports with `note_problem`."""

    def __init__(self, base: BrokerBase, bucket: Bucket) -> None:
        self.base = base
        self.tables = Tables(base)
        self.problems: dict[str, str] = {}
        """A line for each table that this broker's writer fails to write, by the table's folder."""
        self._running_writer: Flush | None = None
        self._checksums: ChecksumCache = {}
        self._bucket = bucket
        self._events = Events("broker")
        calls = Calls(base)
        self._calls = calls
        calls.serve(PROBLEMS, self._own_problems)
        calls.serve(FLUSH, self._flush_here)
        self.parts: tuple[Part, ...] = (self.tables, calls, Lifecycle(self.tables, bucket, calls))

    # For commands and the catalog.

    async def statuses(self, is_visible: Callable[[str], bool]) -> list[TableStatus]:
        """The visible tables, with the problems that their writers report."""
        tables = [table for table in self.tables.by_id.values() if is_visible(table.topic.name)]
        writers = {table.writer_id: None for table in tables if table.writer_id is not None}
        problems, _ = await self._calls.ask_each(PROBLEMS, writers, PEER_TIMEOUT)
        tables.sort(key=lambda table: table.topic.name)
        return [
            self._status(table, problems.get(-1 if table.writer_id is None else table.writer_id))
            for table in tables
        ]

    def _status(self, table: TopicTable, of_writer: dict[str, str] | None) -> TableStatus:
        name = table.topic.name
        record = table.record
        settings = self.tables.settings(table.topic)
        problem = self._problem(table, of_writer)
        if record is None:
            return TableStatus(name, table.is_enabled, table.writer_id, settings.has_upserts, problem=problem)
        return TableStatus(
            topic=name,
            is_enabled=table.is_enabled,
            writer=table.writer_id,
            has_upserts=settings.has_upserts,
            offsets=record.offsets,
            current_ms=record.current_ms,
            interval_ms=settings.interval_ms,
            rows=record.rows,
            files=record.files,
            size=record.size,
            bad_records=record.bad_records,
            gaps=tuple(TableGap(gap.partition, gap.start, gap.end) for gap in record.gaps),
            gap_ms=record.gap_ms if record.gaps else None,
            problem=problem,
            warnings=record.warnings,
            is_captured=settings.opens_envelopes,
            retention_ms=settings.retention_ms,
            awaits_copy=table.awaits_copy,
            is_restorable=self._is_restorable(name, record),
        )

    def _is_restorable(self, topic: str, record: IcebergTableRecord) -> bool:
        image = self.tables.image
        is_backed_up = record.url == image.bucket.url and not is_left_out(image.configs.topic(topic))
        return is_backed_up and allows(image, Level.RESTORABLE_TABLES)

    def own_problem(self, table: TopicTable) -> str | None:
        """The problem of a table that this broker writes."""
        return self._problem(table, self.problems)

    def _problem(self, table: TopicTable, of_writer: dict[str, str] | None) -> str | None:
        if not table.is_enabled and not table.awaits_copy:
            return None
        if not self.tables.image.bucket.url:
            origin = f", and keep {table.record.url} until the table is copied" if table.record else ""
            return f"the cluster has no bucket. Set {STORE_URL}{origin}"
        if table.writer_id is None:
            return "the topic is being restored" if table.topic.is_restoring else "no partition has a leader"
        if of_writer is None:
            return f"broker {table.writer_id}, which writes the table, does not reply"
        return None if table.record is None else of_writer.get(table.record.folder)

    async def flush(self, table: TopicTable, ticket: int) -> bool:
        """Answer FLUSH_TABLE."""
        if table.record is None or table.writer_id is None:
            return False
        try:
            return await self._calls.ask(table.writer_id, FLUSH, (table.record.folder, ticket), PEER_TIMEOUT)
        except KafkaError:  # the status has the cause
            return False

    async def drop(self, record: IcebergTableRecord) -> None:
        """Raises KafkaError."""
        await self._calls.command(DropIcebergTable(record.folder))

    async def folder(self, record: IcebergTableRecord) -> TableFolder:
        """The files of a table. Raises BucketError."""
        store = await self._bucket.service.access.open(record.url)
        return TableFolder(store, record.version.folder, self._checksums)

    async def read(self, record: IcebergTableRecord, name: str, position: int, size: int) -> Buffer:
        """A verified range of a table's file, which ends with the file. Raises BucketError."""
        return await (await self.folder(record)).get(name, position, size)

    # For this broker's writer.

    @contextlib.contextmanager
    def writer_running(self, flush: Flush) -> Iterator[None]:
        """Pass flushes to a writer's process for as long as it runs."""
        self._running_writer = flush
        try:
            yield
        finally:
            self._running_writer = None

    async def _flush_here(self, asked: tuple[str, int]) -> bool:
        return self._running_writer is not None and await self._running_writer(*asked)

    def note_problem(self, folder: str, topic: str, problem: str | None) -> None:
        """Note a round's problem, or with None its success. Only a change is logged."""
        if problem is None:
            if self.problems.pop(folder, None) is not None:
                self._events.info("iceberg.recovered", topic=topic)
        elif self.problems.get(folder) != problem:
            self.problems[folder] = problem
            self._events.warning("iceberg.problem", topic=topic, reason=problem)

    async def _own_problems(self, _: None) -> dict[str, str]:
        return self.problems

    async def check_store(self) -> None:
        """Raise BucketError unless the bucket has this cluster's marker, which an unmounted volume lacks."""
        await self._bucket.service.access.store()

    async def commit(self, command: CommitIcebergTable) -> None:
        """Raises KafkaError or BucketError. The commit may have succeeded all the same."""
        await self.check_store()
        await self._calls.command(command)

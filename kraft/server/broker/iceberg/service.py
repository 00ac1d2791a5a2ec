"""Answers questions about Iceberg tables on any broker, and connects a table's writer with the cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from kafkawire.aliases import Buffer
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.iceberg import TABLES_FOLDER, TableFileName, TableGap, TableStatus
from kraft.process.events import Events
from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.bucket.rounds.calls import Call, Calls
from kraft.server.broker.iceberg.lifecycle import Lifecycle
from kraft.server.broker.iceberg.tables import Tables, TopicTable
from kraft.server.broker.part import Part
from logstore.remote.extents import DamagedObjectError, MissingObjectError
from metadata.configs.bucket_keys import STORE_URL
from metadata.controller.commands.bucket_commands import CommitIcebergTable, DropIcebergTable
from metadata.records import IcebergTableRecord
from replication.backups.rounds import coordinator_of

PROBLEMS: Final = Call("iceberg.problems", type(None), dict[str, str])
FLUSH: Final = Call("iceberg.flush", tuple[str, int], bool)
MAY_DELETE: Final = Call("iceberg.may_delete", type(None), bool)
PEER_TIMEOUT: Final = 2.0


async def _without_writer(_folder: str, _ticket: int) -> bool:
    return False


class IcebergService:
    """The writer's supervisor sets `flush_here`, and reports with `note_problem`."""

    def __init__(self, base: BrokerBase, bucket: Bucket) -> None:
        self.base = base
        self.tables = Tables(base)
        self.problems: dict[str, str] = {}
        """A line for each table that this broker's writer fails to write, by the table's folder."""
        self.flush_here: Callable[[str, int], Awaitable[bool]] = _without_writer
        self._bucket = bucket
        self._events = Events("broker")
        calls = self._calls = Calls(base)
        calls.serve(PROBLEMS, self._own_problems)
        calls.serve(FLUSH, lambda asked: self.flush_here(*asked))
        calls.serve(MAY_DELETE, self._may_delete_as_coordinator)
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
        name, record, settings = table.topic.name, table.record, self.tables.settings(table.topic)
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
        )

    def own_problem(self, table: TopicTable) -> str | None:
        """The problem of a table that this broker writes."""
        return self._problem(table, self.problems)

    def _problem(self, table: TopicTable, of_writer: dict[str, str] | None) -> str | None:
        if not table.is_enabled:
            return None
        if not self.tables.image.bucket.url:
            return f"the cluster has no bucket. Set {STORE_URL}"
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

    async def read(self, record: IcebergTableRecord, name: str, position: int, size: int) -> Buffer:
        """A range of a table's file, which ends with the file. Raises BucketError."""
        parsed = TableFileName.parse(name)
        if parsed is None:
            raise MissingObjectError("the table has no file of this name")
        size = min(size, parsed.size - position)
        if position < 0 or size <= 0:
            return b""
        store = await self._bucket.service.access.open(record.url)
        data = await store.get(f"{TABLES_FOLDER}/{record.folder}/{name}", position, size)
        if len(data) < size:
            raise DamagedObjectError(f"{name} is shorter than it was written")
        return data

    # For this broker's writer.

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

    async def may_delete(self) -> bool:
        """Whether no clone of the cluster is running, which may need the same files. Raises KafkaError."""
        coordinator = coordinator_of(self.tables.image)
        if coordinator is None:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, "no broker coordinates the bucket")
        return await self._calls.ask(coordinator, MAY_DELETE, None)

    async def _may_delete_as_coordinator(self, _: None) -> bool:
        service = self._bucket.service
        return bool(service.access.coordinated_url) and await service.guard.may_delete()

"""The loop of one table in the writer's process: a round in each interval, and after each flush."""

import asyncio
import contextlib
from collections.abc import Collection, Coroutine, Sequence
from typing import Any, Final, Protocol

from msgspec.structs import replace

from kafkawire.errors import KafkaError
from kafkawire.private.iceberg import IDLE_COMMIT_MS
from kafkawire.private.registry import RegistryRequest
from kafkawire.shell_words import shell_safe
from kraft.client.cluster import ClusterClient
from kraft.client.connections import CONNECTION_FAILURES, failure_reason
from kraft.iceberg.copying import copy_to_bucket, copy_to_folder
from kraft.iceberg.data_files import check_pages
from kraft.iceberg.files import MissingFileError
from kraft.iceberg.reading import TableError, TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.iceberg.table import Table, new_table
from kraft.iceberg.versions import load_table
from kraft.iceberg.writer import TableWriter
from kraft.process.clock import SystemClock
from kraft.process.events import Events
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.cluster_transport import ask_registry
from kraft.server.backoff import Backoff
from kraft.server.iceberg import messages
from kraft.server.iceberg.messages import Assign, MessageLink
from kraft.server.object_store.store import ObjectStore
from kraft.server.object_store.table_folder import ChecksumCache, TableFolder
from logstore.remote.extents import BucketError, DamagedObjectError, MissingObjectError
from metadata.controller.commands.bucket_commands import CommitIcebergTable
from metadata.records import IcebergGap, IcebergTableRecord

FIRST_PAUSE: Final = 0.2
LONGEST_PAUSE: Final = 20.0
"""Seconds after a failed round. A flush does not shorten the pause."""
MAX_WARNINGS: Final = 10
MAX_WARNING_CHARACTERS: Final = 600
"""Each commit repeats the warnings in the metadata log."""


class Host(Protocol):
    """The process, as a table sees it. A round takes one of the `turns`."""

    cluster: ClusterClient
    turns: asyncio.Semaphore
    link: MessageLink
    bucket_url: str
    checksums: ChecksumCache

    async def store(self, url: str) -> ObjectStore:
        """Raises BucketError."""

    async def ask(self, question: messages.Question) -> None:
        """Raises TableError unless the broker agrees."""


class _FolderFiles:
    """A table's folder in a bucket; see `kraft.iceberg.files.OwnedFiles`."""

    def __init__(self, host: Host, url: str, folder: str) -> None:
        self.url = url
        self._host = host
        self._name = folder
        self._checked_by_pages: set[str] = set()
        self._loop = asyncio.get_running_loop()

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _folder(self) -> TableFolder:
        return TableFolder(self._run(self._host.store(self.url)), self._name, self._host.checksums)

    def put(self, name: str, data: bytes) -> None:
        self._run(self._folder().put(name, data))

    def get(self, name: str, position: int, size: int) -> bytes:
        """What the writer merges or copies gets new checksums, which must not vouch for damaged rows.

        So a Parquet file that has lost its checksums is verified by those of its pages.
        """
        folder = self._folder()
        try:
            data = self._run(folder.get(name, position, size))
            is_unchecked_parquet = name.endswith(".parquet") and name not in self._checked_by_pages
            if is_unchecked_parquet and not self._run(folder.checksums(name)):
                check_pages(name, self._run(folder.get(name)))
                self._checked_by_pages.add(name)
        except (MissingObjectError, DamagedObjectError) as error:
            raise MissingFileError(str(error)) from None
        return data

    def names(self) -> Collection[str]:
        return self._run(self._folder().complete_files())


class _ClusterRegistry:
    """A `RegistryTransport` without retries, since a failed round is repeated."""

    def __init__(self, cluster: ClusterClient) -> None:
        self._cluster = cluster

    async def exchange(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        response = await ask_registry(self._cluster, RegistryRequest(method, path, body or b""))
        return response.status, response.body


class TableRounds:
    """With `is_careful`, the fast decoders rest until a round has succeeded."""

    def __init__(self, host: Host, assigned: Assign, *, is_careful: bool) -> None:
        self._host = host
        self._assigned = assigned
        self._record = assigned.record
        """The pointer on which `_writer` builds."""
        self._writer: TableWriter | None = None
        self._url = ""
        self._flush_number = 0
        self._checked_flush = 0
        self._is_due = asyncio.Event()
        self._wall_ms = SystemClock().wall_ms
        decoder = RowDecoder(
            assigned.topic, RegistryApi(_ClusterRegistry(host.cluster)), is_careful=is_careful
        )
        self._reader = TopicReader(host.cluster, assigned.topic, assigned.record.topic_id.bytes, decoder)

    def reassign(self, assigned: Assign) -> None:
        """Take new settings, or a newer pointer."""
        if (assigned.settings, assigned.is_enabled) != (self._assigned.settings, self._assigned.is_enabled):
            self._is_due.set()
        self._assigned = assigned

    def flush(self, number: int) -> None:
        """Begin a round soon, and report this number with it."""
        self._flush_number = number
        self.wake()

    def wake(self) -> None:
        """Begin a round soon."""
        self._is_due.set()

    async def run(self) -> None:
        """Work until cancelled."""
        backoff = Backoff(FIRST_PAUSE, LONGEST_PAUSE)
        now = asyncio.get_running_loop().time
        while True:
            async with self._host.turns:
                self._is_due.clear()
                began = now()
                flushed = self._flush_number
                has_more, problem = await self._guarded_round()
            self._host.link.send(messages.Report(self._record.folder, flushed, problem))
            if problem is not None:
                await asyncio.sleep(backoff.next())
                continue
            backoff.reset()
            if not has_more:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(
                        began + min(self._assigned.settings.interval_ms, IDLE_COMMIT_MS) / 1000
                    ):
                        await self._is_due.wait()

    async def _guarded_round(self) -> tuple[bool, str | None]:
        """Whether more records wait, and the round's problem."""
        try:
            has_more = await self._round()
        except MissingFileError as error:
            self._writer = None  # another writer may have replaced this version
            advice = shell_safe(
                t"Put the file back, restore the topic from an earlier point, or rebuild the table from "
                t"the topic's remaining records: `kraft iceberg drop {self._assigned.topic}`"
            )
            return False, f"{error}. {advice}"
        except (TableError, BucketError, KafkaError) as error:
            return False, str(error)
        except CONNECTION_FAILURES as error:
            return False, f"the topic cannot be read: {failure_reason(error)}"
        except Exception as error:  # noqa: BLE001  the root of a table's work: one table must not stop the others
            Events("iceberg").error("iceberg.failed", failure=error, topic=self._assigned.topic)
            return False, f"the writer has failed: {type(error).__name__}. The broker's log has the details"
        self._reader.decoder.is_careful = False
        offline = self._reader.offline
        return has_more, f"{self._assigned.topic}-{offline[0]} has no leader" if offline else None

    async def _round(self) -> bool:
        settings = self._assigned.settings
        began_ms = self._wall_ms()
        flush_number = self._flush_number
        await self._host.ask(messages.CheckStore())
        if self._writer is None or self._url != self._host.bucket_url:
            self._writer = await self._open()
        writer = self._writer
        if not self._assigned.is_enabled:
            return False
        has_more = await writer.take_records(self._reader, settings)
        is_quiet = began_ms - self._record.current_ms >= min(IDLE_COMMIT_MS, settings.max_lag_ms // 4)
        if is_quiet and not has_more and not self._reader.offline:
            await self._swap(writer.table, current_ms=began_ms)
        await writer.keep_up(settings)
        if self._checked_flush < flush_number:  # a flush promises a table that can be read
            await writer.check_files(downloads=True)
            self._checked_flush = flush_number
        return has_more

    async def _open(self) -> TableWriter:
        """Load the version that the metadata name. A version in another bucket or folder is copied first."""
        self._writer = None
        self._url = self._host.bucket_url
        record = self._assigned.record
        self._record = record
        folder, name = record.version
        files = _FolderFiles(self._host, self._url, record.folder)
        origin = _FolderFiles(self._host, record.url, folder)
        is_copy = bool(name) and (record.url, folder) != (self._url, record.folder)
        if not name:
            table = new_table(folder)
        elif not is_copy:
            table = await asyncio.to_thread(load_table, files, folder, name)
        elif folder == record.folder:
            table = await asyncio.to_thread(copy_to_bucket, origin, files, folder, name)
        else:
            source = await asyncio.to_thread(load_table, origin, folder, name)
            table = await asyncio.to_thread(
                copy_to_folder, origin, source, files, record.folder, self._wall_ms()
            )
        writer = TableWriter(table, files, self._swap, self._wall_ms)
        if is_copy and self._assigned.is_enabled:
            # The origin may have records beyond a restored log, which no reader may see.
            await writer.take_records(self._reader, self._assigned.settings, must_commit=True)
        elif is_copy:
            await writer.commit(None)
        return writer

    async def _swap(self, table: Table, current_ms: int | None) -> None:
        """See `kraft.iceberg.writer.Swap`."""
        record = _pointer_to(table, self._record, self._wall_ms())
        record = replace(record, url=self._url, current_ms=current_ms or record.current_ms)
        try:
            await self._host.ask(messages.Commit(CommitIcebergTable(self._record.metadata, record)))
        except TableError:
            self._writer = None  # the outcome is unknown, so the metadata decide
            raise
        self._record = record


def _pointer_to(table: Table, before: IcebergTableRecord, now_ms: int) -> IcebergTableRecord:
    progress = table.progress
    totals = table.snapshots[-1]["summary"]
    gaps = tuple(IcebergGap(gap.partition, gap.start, gap.end) for gap in progress.gaps)
    partitions = range(1 + max(progress.positions, default=-1))
    return replace(
        before,
        metadata=table.name,
        offsets=tuple(progress.of(partition).offset for partition in partitions),
        rows=int(totals["total-records"]) - int(totals["total-position-deletes"]),
        files=int(totals["total-data-files"]) + int(totals["total-delete-files"]),
        size=int(totals["total-files-size"]),
        bad_records=progress.bad_records,
        gaps=gaps,
        gap_ms=before.gap_ms if gaps == before.gaps else now_ms,
        warnings=_within_limits(table.warnings()),
    )


def _within_limits(warnings: Sequence[str]) -> tuple[str, ...]:
    lines = [line[:MAX_WARNING_CHARACTERS] for line in warnings]
    if len(lines) > MAX_WARNINGS:
        lines[MAX_WARNINGS:] = [f"{len(lines) - MAX_WARNINGS} further warnings are not shown"]
    return tuple(lines)

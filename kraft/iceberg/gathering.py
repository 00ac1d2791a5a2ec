"""Gathers a topic's rows for a query: its table's snapshot, and the records behind the snapshot.

The records behind a snapshot go through the table writer's own code into a temporary folder. So a query sees
exactly the rows that the next commit would have. A topic without a table is an empty table with a long tail.
"""

import asyncio
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import duckdb
import fsspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.iceberg import (
    MAX_READ_BYTES,
    NO_EXTRA,
    OPEN_TABLE,
    READ_TABLE_FILE,
    READ_VERIFIED_FILE,
    OpenedTable,
    TableFileRange,
)
from kraft.client.cluster import CachedTopic, ClusterClient
from kraft.iceberg.defaults import take_latest_defaults
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError, RangeFile, size_of
from kraft.iceberg.reading import TableError, TopicReader, ask
from kraft.iceberg.table import Table, new_table
from kraft.sdk.schemas.api import RegistryApi
from kraft.sdk.schemas.errors import RegistryError
from kraft.system.extras import how_to_get

_SCHEME: Final = "kraft"
_UNKNOWN_CALL: Final = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""The answers of Apache Kafka, and of older nodes."""
_WHY_UNVERIFIED: Final = {
    ErrorCode.CORRUPT_MESSAGE: "Their checksums are lost, or a release before 0.14.0 wrote them",
    **dict.fromkeys(
        _UNKNOWN_CALL, "A broker before 0.18.0 served them, and does not say whether they have checksums"
    ),
}


class _OverlaidFiles:
    """Reads a table's files through a broker, and keeps new files in a local folder."""

    def __init__(self, cluster: ClusterClient, topic: str, folder: Path) -> None:
        self._cluster = cluster
        self._topic = topic
        self._folder = folder
        self._loop = asyncio.get_running_loop()
        self.failure: MissingFileError | None = None
        self.unverified: dict[str, str] = {}
        """The reason for each file that was read although no broker has vouched for its checksums."""

    def put(self, name: str, data: bytes) -> None:
        (self._folder / Path(name).name).write_bytes(data)

    def get(self, name: str, position: int, size: int) -> bytes:
        if (local := self._folder / Path(name).name).exists():
            with local.open("rb") as file:
                file.seek(position)
                return file.read(size)
        return asyncio.run_coroutine_threadsafe(self._download(name, position, size), self._loop).result()

    async def _download(self, name: str, position: int, size: int) -> bytes:
        parts = []
        for start in range(position, position + size, MAX_READ_BYTES):
            try:
                parts.append(await self._read(name, start, min(MAX_READ_BYTES, position + size - start)))
            except KafkaError as error:
                self.failure = MissingFileError(f"cannot read the table {self._topic}: {error.message}")
                raise self.failure from None
        return b"".join(parts)

    async def _read(self, name: str, position: int, size: int) -> bytes:
        if name not in self.unverified:
            verified = TableFileRange(self._topic, name, position, size, needs_checksums=True)
            try:
                return await ask(self._cluster, READ_VERIFIED_FILE, verified)
            except KafkaError as error:
                if error.code not in _WHY_UNVERIFIED:
                    raise
                self.unverified[name] = _WHY_UNVERIFIED[error.code]
        return await ask(self._cluster, READ_TABLE_FILE, TableFileRange(self._topic, name, position, size))


class TableFileSystem(fsspec.AbstractFileSystem):  # type: ignore[misc]
    """Gives DuckDB the files `kraft://FOLDER/NAME`."""

    protocol = _SCHEME
    cachable = False

    def __init__(self) -> None:
        super().__init__()
        self.folders: dict[str, _OverlaidFiles] = {}

    def info(self, path: str, **_: object) -> dict[str, object]:
        path = self._strip_protocol(path)
        return {"name": path, "size": size_of(path.partition("/")[2]), "type": "file"}

    def modified(self, _: str) -> datetime:
        return datetime.fromtimestamp(0, UTC)  # a file never changes

    def _open(self, path: str, *_: object, **__: object) -> RangeFile:
        folder, _slash, name = self._strip_protocol(path).partition("/")
        return RangeFile(self.folders[folder], name)


def _load_table(topic: str, files: _OverlaidFiles, opened: OpenedTable) -> Table:
    """The table may have rows that its topic has deleted, so a query cannot do without it."""
    if find_spec("pyiceberg") is None:
        raise TableError(f"{topic} has an Iceberg table. {NO_EXTRA}: {how_to_get('iceberg')}")
    from kraft.iceberg.versions import load_table

    return load_table(files, opened.folder, opened.metadata)


class TopicRows:
    """The rows of one topic. The methods raise TableError, MissingFileError and KafkaError."""

    def __init__(self, topic: str, opened: OpenedTable, files: _OverlaidFiles, draft: Draft) -> None:
        self.topic = topic
        self.settings = opened.settings
        self.files = files
        self.draft = draft
        self.doubts: list[str] = []
        """The known reasons for which the rows are incomplete or wrong, whichever fields a query reads."""

    @classmethod
    async def open(cls, cluster: ClusterClient, topic: CachedTopic, scratch: Path) -> TopicRows:
        """Begin with the current snapshot of the topic's table. New files go to the folder `scratch`."""
        try:
            opened = await ask(cluster, OPEN_TABLE, topic.name)
        except KafkaError as error:
            if error.code not in _UNKNOWN_CALL:
                raise
            opened = OpenedTable()
        files = _OverlaidFiles(cluster, topic.name, scratch)
        table = new_table(topic.topic_id.hex())
        if opened.metadata:
            table = await asyncio.to_thread(_load_table, topic.name, files, opened)
        return cls(topic.name, opened, files, Draft(files, table, is_temporary=True))

    async def read(self, reader: TopicReader, ends: Mapping[int, int]) -> None:
        """Add the records between the snapshot and the ends."""
        await reader.align(self.draft, self.settings, list(ends))
        if not await reader.read(self.draft, self.settings, ends, sys.maxsize):
            raise TableError(f"the records of {self.topic} do not arrive")
        await asyncio.to_thread(self.draft.finish)
        if "file_row_number" in map(str.casefold, self.draft.columns.schema.names):
            # Such a field hides DuckDB's column with the positions, which `select` needs for deleted rows.
            for path in list(self.draft.deletes):
                await asyncio.to_thread(self.draft.stored.rewrite, [path], self.draft.columns)

    async def look_up_defaults(self, registry: RegistryApi) -> list[str]:
        """After `read`, take the defaults from the registry if some row may need one. Returns warnings."""
        columns = self.draft.columns
        # A database gives its older rows the default of that time, which `Source` reports.
        if self.settings.opens_envelopes or not any(
            origin.may_need_default for origin in columns.origins.values()
        ):
            return []
        try:
            unconfirmed = await take_latest_defaults(columns, self.topic, registry)
        except RegistryError as error:
            self.doubts.append(f"{self.topic}: defaults may be missing or outdated. {error}")
            return []
        if not unconfirmed:
            return []
        return [
            f"{self.topic}: no readable subject has the latest schema, so older rows may have an outdated "
            f"default for {', '.join(unconfirmed)}"
        ]

    def select(self, database: duckdb.DuckDBPyConnection, file_system: TableFileSystem) -> str:
        """A query for the live rows, with the columns of `draft.columns.schema`. Reads the footers."""
        draft = self.draft

        def url(path: str) -> str:
            return f"'{_SCHEME}://{draft.base.folder}/{draft.base.name_in_folder(path)}'"

        file_system.folders[draft.base.folder] = self.files
        empty = f"empty {len(file_system.folders)} {draft.base.folder}"
        database.register(empty, draft.columns.schema.empty_table())
        selects = [f'FROM "{empty}"']
        whole = [url(path) for path in draft.data if path not in draft.deletes]
        selects += (f"FROM read_parquet({urls})" for urls in _by_schema(database, whole))
        for path, deletes in draft.deletes.items():
            selects.append(
                f"SELECT * FROM read_parquet({url(path)}) "
                f"WHERE file_row_number NOT IN (SELECT pos FROM read_parquet({url(deletes.file_path)}))"
            )
        return " UNION ALL BY NAME ".join(selects)


def _by_schema(database: duckdb.DuckDBPyConnection, urls: list[str]) -> list[str]:
    """The quoted URLs of Parquet files, as one SQL list for each schema that these files have.

    `read_parquet` can unite schemas itself, with `union_by_name`. But DuckDB 2.0.1 then ends with an internal
    error if a struct is null in a row, and has gained a nested struct in a later file.
    """
    if not urls:
        return []
    schemas = database.execute(f"""
        SELECT file_name, list((name, duckdb_type, num_children) ORDER BY column_id)::VARCHAR
        FROM parquet_schema([{", ".join(urls)}]) GROUP BY file_name""").fetchall()
    schema_of = {f"'{name}'": schema for name, schema in schemas}
    groups: dict[str, list[str]] = {}
    for url in urls:
        groups.setdefault(schema_of[url], []).append(url)
    return [f"[{', '.join(group)}]" for group in groups.values()]

"""Runs a query in DuckDB over topics: over each table's snapshot, and over the records behind the snapshot.

The records behind a snapshot go through the table writer's own code into a temporary folder. So a query sees
exactly the rows that the next commit would have. A topic without a table is an empty table with a long tail.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain, count
from pathlib import Path
from typing import Any, Final

import duckdb
import fsspec
import msgspec
import pyarrow as pa

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.iceberg import (
    MAX_READ_BYTES,
    OPEN_TABLE,
    READ_TABLE_FILE,
    OpenedTable,
    TableFileRange,
    TableGap,
)
from kraft.client.cluster import CachedTopic, ClusterClient
from kraft.iceberg.draft import Draft
from kraft.iceberg.files import MissingFileError, RangeFile, size_of
from kraft.iceberg.reading import TableError, TopicReader, ask
from kraft.iceberg.rows import RowDecoder
from kraft.iceberg.table import load_table, new_table
from kraft.sdk.schemas.api import RegistryApi

_SCHEME: Final = "kraft"
_NO_TABLES: Final = (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
"""The answers of Apache Kafka, and of older nodes."""


class QueryError(Exception):
    """A query is invalid, or has failed. The message is one line."""


class _OverlaidFiles:
    """Reads a table's files through a broker, and keeps new files in a local folder."""

    def __init__(self, cluster: ClusterClient, topic: str, folder: Path) -> None:
        self._cluster = cluster
        self._topic = topic
        self._folder = folder
        self._loop = asyncio.get_running_loop()
        self.failure: MissingFileError | None = None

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
            asked = TableFileRange(self._topic, name, start, min(MAX_READ_BYTES, position + size - start))
            try:
                parts.append(await ask(self._cluster, READ_TABLE_FILE, asked))
            except KafkaError as error:
                self.failure = MissingFileError(f"cannot read the table {self._topic}: {error.message}")
                raise self.failure from None
        return b"".join(parts)


class _TableFileSystem(fsspec.AbstractFileSystem):  # type: ignore[misc]
    """Gives DuckDB the files `kraft://FOLDER/NAME`."""

    protocol, cachable = _SCHEME, False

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


class Query:
    """One query, whose temporary files lie in `scratch`. The methods raise QueryError."""

    def __init__(self, text: str, scratch: Path) -> None:
        self._text = text
        self._scratch = scratch
        self._file_system = _TableFileSystem()
        settings: Any = {"autoinstall_known_extensions": False, "temp_directory": str(scratch / "spill")}
        self._database = duckdb.connect(config=settings)
        self._database.execute("SET python_enable_replacements = false; SET TimeZone = 'UTC'")
        self._database.register_filesystem(self._file_system)

    def close(self) -> None:
        """Stop a running query."""
        self._database.interrupt()

    def named_tables(self) -> list[tuple[str, ...]]:
        """The names in the FROM clauses, each split at its unquoted dots. DuckDB's parser finds them."""
        tree = json.loads(
            self._database.execute("SELECT json_serialize_sql(?)", [self._text]).fetchall()[0][0]
        )
        if tree["error"] and tree["error_type"] == "parser":
            raise QueryError(f"the query is invalid: {tree['error_message']}")
        if tree["error"] or len(tree["statements"]) != 1:
            raise QueryError("kraft sql runs one query: SELECT, FROM, DESCRIBE or SUMMARIZE")
        return sorted(set(_table_names(tree)))

    async def add_topic(
        self, parts: tuple[str, ...], found: CachedTopic, cluster: ClusterClient, registry: RegistryApi
    ) -> Sequence[TableGap]:
        """Make a view with the topic's rows, and return its gaps. Also raises TableError and KafkaError."""
        topic, topic_id = found.name, found.topic_id
        try:
            opened = await ask(cluster, OPEN_TABLE, topic)
        except KafkaError as error:
            if error.code not in _NO_TABLES:
                raise
            opened = OpenedTable()
        files, table = _OverlaidFiles(cluster, topic, self._scratch), new_table(topic_id.hex())
        if opened.metadata:
            table = await asyncio.to_thread(load_table, files, opened.folder, opened.metadata)
        draft = Draft(files, table)
        reader = TopicReader(cluster, topic, topic_id, RowDecoder(topic, registry))
        ends = await reader.ends()
        if reader.offline:
            raise TableError(f"{topic}-{reader.offline[0]} has no leader")
        await reader.align(draft, opened.settings, list(ends))
        if not await reader.read(draft, opened.settings, ends, sys.maxsize):
            raise TableError(f"the records of {topic} do not arrive")
        await asyncio.to_thread(draft.finish)
        self._file_system.folders[table.folder] = files
        await asyncio.to_thread(self._create_view, parts, draft)
        return draft.progress.gaps

    def _create_view(self, parts: tuple[str, ...], draft: Draft) -> None:
        def url(path: str) -> str:
            return f"'{_SCHEME}://{draft.base.folder}/{draft.base.name_in_folder(path)}'"

        empty = f"empty {len(self._file_system.folders)} {draft.base.folder}"
        self._database.register(empty, draft.columns.schema.empty_table())
        selects = [f"FROM {_quoted(empty)}"]
        if whole := [url(path) for path in draft.data if path not in draft.deletes]:
            selects.append(f"FROM read_parquet([{', '.join(whole)}], union_by_name = true)")
        for path, deletes in draft.deletes.items():
            selects.append(
                f"SELECT * FROM read_parquet({url(path)}) "
                f"WHERE file_row_number NOT IN (SELECT pos FROM read_parquet({url(deletes.file_path)}))"
            )
        names = list(map(_quoted, parts))
        try:
            if len(names) == 3:
                self._database.execute(f"ATTACH IF NOT EXISTS ':memory:' AS {names[0]}")
            if len(names) > 1:
                self._database.execute(f"CREATE SCHEMA IF NOT EXISTS {'.'.join(names[:-1])}")
            self._database.execute(f"CREATE VIEW {'.'.join(names)} AS {' UNION ALL BY NAME '.join(selects)}")
        except duckdb.Error as error:
            raise self._file_system.folders[draft.base.folder].failure or QueryError(
                _first_line(error)
            ) from None

    def run(self) -> pa.Table:
        """The result."""
        try:
            return pa.table(self._database.sql(self._text))
        except (duckdb.Error, pa.ArrowException, OSError) as error:
            for files in self._file_system.folders.values():
                if files.failure is not None:  # DuckDB keeps only the text of an exception
                    raise files.failure from None
            raise QueryError(_first_line(error)) from None

    def as_texts(self, result: pa.Table) -> list[tuple[str | None, ...]]:
        """The rows as DuckDB prints them. Python's own types end in the year 9999."""
        return self._numbered(result).project("COLUMNS(*)::VARCHAR").fetchall()

    def as_documents(self, result: pa.Table) -> list[Any]:
        """The rows as JSON objects."""
        names: list[str] = []
        for name in result.column_names:  # a join repeats names
            candidates = chain([name], (f"{name}_{number}" for number in count(1)))
            names.append(next(it for it in candidates if it not in names))
        cells = (
            f"c{number}::VARCHAR" if pa.types.is_decimal(field.type) else f"to_json(c{number})"
            for number, field in enumerate(result.schema)
        )
        rows = self._numbered(result).project(", ".join(cells)).fetchall()
        return [dict(zip(names, map(_document, row), strict=True)) for row in rows]

    def _numbered(self, result: pa.Table) -> duckdb.DuckDBPyRelation:
        return self._database.from_arrow(
            result.rename_columns([f"c{it}" for it in range(result.num_columns)])
        )


def is_number(kind: pa.DataType) -> bool:
    """Whether a column of the result has numbers."""
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind))


def _document(text: str | None) -> object:
    """The text keeps all digits of a decimal. But NaN and Infinity are no JSON, and become strings."""
    if text is None:
        return None
    try:
        return msgspec.json.decode(text, type=msgspec.Raw)
    except msgspec.DecodeError:
        return json.loads(text, parse_constant=str)


def _first_line(error: Exception) -> str:
    return str(error).partition("\n")[0]


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _table_names(node: Any) -> Iterator[tuple[str, ...]]:
    if isinstance(node, dict):
        if node.get("type") == "BASE_TABLE":
            yield tuple(filter(None, (node["catalog_name"], node["schema_name"], node["table_name"])))
        node = list(node.values())
    if isinstance(node, list):
        for part in node:
            yield from _table_names(part)

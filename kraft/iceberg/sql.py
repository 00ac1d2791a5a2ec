"""Runs a query in DuckDB over topics."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, count
from pathlib import Path
from typing import Any, Final

import duckdb
import msgspec
import pyarrow as pa

from kafkawire.private.iceberg import (
    TableGap,
)
from kraft.client.cluster import CachedTopic, ClusterClient
from kraft.iceberg.gathering import TableFileSystem, TopicRows
from kraft.iceberg.reading import TableError, TopicReader
from kraft.iceberg.rows import RowDecoder
from kraft.iceberg.views import View, quoted
from kraft.sdk.schemas.api import RegistryApi

_NAMES_A_TIME: Final = re.compile(r"\b(timestamp|date)\b", re.IGNORECASE)


class QueryError(Exception):
    """A query is invalid, or has failed. The message is one line."""


class Query:
    """One query, whose temporary files lie in `scratch`. The methods raise QueryError."""

    def __init__(self, text: str, scratch: Path) -> None:
        self._text = text
        self._scratch = scratch
        self._topics: dict[tuple[str, ...], tuple[TopicRows, str]] = {}
        self.warnings: list[str] = []
        """After `run`, the reasons for which the result may be incomplete."""
        self._file_system = TableFileSystem()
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
        rows = await TopicRows.open(cluster, found, self._scratch)
        reader = TopicReader(cluster, found.name, found.topic_id, RowDecoder(found.name, registry))
        ends = await reader.ends()
        if reader.offline:
            raise TableError(f"{found.name}-{reader.offline[0]} has no leader")
        await rows.read(reader, ends)
        await asyncio.to_thread(self.add, parts, rows)
        return rows.draft.progress.gaps

    def add(self, parts: tuple[str, ...], rows: TopicRows) -> None:
        """Offer the rows of a topic under a name."""
        self._topics[parts] = rows, f"({rows.select(self._database, self._file_system)}) AS stored"

    def run(self) -> pa.Table:
        """The result."""
        try:
            try:
                return self._run(parses_times=True)
            except (duckdb.BinderException, duckdb.ConversionException) as error:
                if not _NAMES_A_TIME.search(_first_line(error)):
                    raise
                result = self._run(parses_times=False)
                self.warnings.append(
                    "the query uses a time as text, so all times in JSON are compared as text"
                )
                return result
        except (duckdb.Error, pa.ArrowException, OSError) as error:
            for rows, _ in self._topics.values():
                if rows.files.failure is not None:  # DuckDB keeps only the text of an exception
                    raise rows.files.failure from None
            raise QueryError(_first_line(error)) from None

    def _run(self, *, parses_times: bool) -> pa.Table:
        self.warnings = []
        for parts, (rows, stored) in self._topics.items():
            view = View(
                rows.draft.columns,
                self._text,
                partial(self._has_row, stored),
                parses_times=parses_times,
                has_numeric_booleans=rows.settings.opens_envelopes,
            )
            self._create_view(parts, f"SELECT {view.select_list()} FROM {stored}")
            of_source = rows.draft.source.warnings(rows.draft.columns.schema.names)
            warnings = dict.fromkeys([*of_source, *view.warnings, *self._incomplete_rows(rows, stored)])
            self.warnings += (f"{rows.topic}: {warning}" for warning in warnings)
        return self._database.execute(self._text).to_arrow_table()

    def _has_row(self, stored: str, condition: str) -> bool:
        return bool(self._database.execute(f"SELECT 1 FROM {stored} WHERE {condition} LIMIT 1").fetchall())

    def _incomplete_rows(self, rows: TopicRows, stored: str) -> list[str]:
        if not (rows.draft.progress.bad_records or rows.draft.fitting.bad_records):
            return []
        counting = f"SELECT count(_error), count(*), min(_error) FROM {stored}"
        ((incomplete, total, example),) = self._database.execute(counting).fetchall()
        if not incomplete:
            return []
        return [
            f"{incomplete:,} of {total:,} rows are incomplete, with a reason in _error such as: {example}"
        ]

    def _create_view(self, parts: tuple[str, ...], select: str) -> None:
        names = list(map(quoted, parts))
        if len(names) == 3:
            self._database.execute(f"ATTACH IF NOT EXISTS ':memory:' AS {names[0]}")
        if len(names) > 1:
            self._database.execute(f"CREATE SCHEMA IF NOT EXISTS {'.'.join(names[:-1])}")
        self._database.execute(f"CREATE OR REPLACE VIEW {'.'.join(names)} AS {select}")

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


def _table_names(node: Any) -> Iterator[tuple[str, ...]]:
    if isinstance(node, dict):
        if node.get("type") == "BASE_TABLE":
            yield tuple(filter(None, (node["catalog_name"], node["schema_name"], node["table_name"])))
        node = list(node.values())
    if isinstance(node, list):
        for part in node:
            yield from _table_names(part)

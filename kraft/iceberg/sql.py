"""Runs a query in DuckDB over topics."""

import re
from collections import Counter
from collections.abc import Iterable
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

import duckdb
import pyarrow as pa

from kraft.iceberg.field_usage import FieldUsage, spelled_names
from kraft.iceberg.gathering import TableFileSystem, TopicRows
from kraft.iceberg.statements import QueryError, SyntaxNode, named_tables, syntax_tree
from kraft.iceberg.views import View, quoted

_NAMES_A_TIME: Final = re.compile(r"\b(timestamp|date)\b", re.IGNORECASE)


class Query:
    """One query, whose temporary files lie in `scratch`. The methods raise QueryError."""

    def __init__(self, text: str, scratch: Path) -> None:
        self._text = text
        self._topics: dict[tuple[str, ...], TopicRows] = {}
        self.warnings: list[str] = []
        """After `run`, the reasons for which the result may be incomplete."""
        self._sequences: dict[str, str] = {}
        """For each warning that the views can raise, the name of the sequence that they then advance."""
        self._file_system = TableFileSystem()
        settings: Any = {"autoinstall_known_extensions": False, "temp_directory": str(scratch / "spill")}
        self._database = duckdb.connect(config=settings)
        self._database.execute("SET python_enable_replacements = false; SET TimeZone = 'UTC'")
        self._database.execute("SET enable_progress_bar = false")  # it would draw on stdout
        self._database.register_filesystem(self._file_system)

    def close(self) -> None:
        """Stop a running query."""
        self._database.interrupt()

    @cached_property
    def _tree(self) -> SyntaxNode:
        return syntax_tree(self._database, self._text)

    def named_tables(self) -> list[tuple[str, ...]]:
        """The names in the FROM clauses, each split at its unquoted dots."""
        return named_tables(self._tree)

    def list_topics(self, names: Iterable[str]) -> None:
        """Let `show tables` find topics that the query does not read."""
        taken = {parts[0].lower() for parts in self._topics if len(parts) == 1}
        for name in sorted(set(names) - {rows.topic for rows in self._topics.values()}):
            distinct = name
            while distinct.lower() in taken:  # DuckDB ignores case, and Kafka does not
                distinct += " "
            taken.add(distinct.lower())
            self._create_view((distinct,), "SELECT error('name the topic in a FROM clause') AS unread")

    def add(self, parts: tuple[str, ...], rows: TopicRows) -> None:
        """Offer the rows of a topic under a name."""
        self._topics[parts] = rows

    def run(self) -> pa.Table:
        """The result."""
        try:
            try:
                return self._run(parses_times=True)
            except (duckdb.BinderException, duckdb.ConversionException) as error:
                if not _NAMES_A_TIME.search(_first_line(error)):
                    raise
                return self._run(parses_times=False)
        except (duckdb.Error, pa.ArrowException, OSError) as error:
            for rows in self._topics.values():
                if rows.files.failure is not None:  # DuckDB keeps only the text of an exception
                    raise rows.files.failure from None
            raise QueryError(_first_line(error)) from None

    def _run(self, *, parses_times: bool) -> pa.Table:
        self.warnings = []
        self._sequences = {}
        names = set(spelled_names(self._tree))
        views = {}
        for parts, rows in self._topics.items():
            stored = f"({rows.select(self._database, self._file_system)}) AS stored"
            view = View(
                rows.draft.columns,
                names,
                partial(self._has_row, stored),
                partial(self._warning_call, rows.topic),
                parses_times=parses_times,
                follows_database=rows.settings.opens_envelopes,
            )
            self._create_view(parts, f"SELECT {view.select_list} FROM {stored}")
            views[parts] = view, stored
        usage = FieldUsage(self._tree, {parts: view.columns for parts, (view, _) in views.items()})
        for parts, (view, stored) in views.items():
            rows = self._topics[parts]
            of_source = rows.draft.source.warnings(rows.draft.columns.schema)
            of_fields = view.doubts.warnings(partial(usage.of, parts), partial(self._first_row, stored))
            warnings = dict.fromkeys([*of_source, *of_fields, *self._incomplete_rows(rows, stored)])
            self.warnings += (f"{rows.topic}: {warning}" for warning in warnings)
        result = self._result()
        self.warnings += self._raised_warnings()
        for rows in dict.fromkeys(self._topics.values()):
            self.warnings += (
                f"{rows.topic}: {count:,} of the table's files could not be verified. {reason}"
                for reason, count in Counter(rows.files.unverified.values()).items()
            )
        return result

    def _result(self) -> pa.Table:
        """`sql` gives Arrow without a copy of the rows, but has no result for COPY, which counts its rows."""
        if self._database.extract_statements(self._text)[0].type != duckdb.StatementType.COPY:
            return self._database.sql(self._text).to_arrow_table()
        rows = self._database.execute(self._text).fetchall()
        names = [name for name, *_ in self._database.description]
        return pa.table({name: [row[place] for row in rows] for place, name in enumerate(names)})

    def _warning_call(self, topic: str, warning: str) -> str:
        """A sequence is DuckDB's way for an expression to leave a trace without a call into Python."""
        name = self._sequences.setdefault(f"{topic}: {warning}", f"warning_{len(self._sequences)}")
        self._database.execute(f"CREATE TEMPORARY SEQUENCE IF NOT EXISTS {name}")
        return f"nextval('{name}') > 0"

    def _raised_warnings(self) -> list[str]:
        if not self._sequences:
            return []
        listing = "SELECT sequence_name FROM duckdb_sequences() WHERE last_value IS NOT NULL"
        advanced = {name for (name,) in self._database.execute(listing).fetchall()}
        return [warning for warning, name in self._sequences.items() if name in advanced]

    def _has_row(self, stored: str, condition: str) -> bool:
        return bool(self._database.execute(f"SELECT 1 FROM {stored} WHERE {condition} LIMIT 1").fetchall())

    def _first_row(self, stored: str, query: str) -> tuple[Any, ...] | None:
        return next(iter(self._database.execute(f"WITH stored AS (FROM {stored}) {query}").fetchall()), None)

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


def _first_line(error: Exception) -> str:
    return str(error).partition("\n")[0]

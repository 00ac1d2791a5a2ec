"""Runs a query in DuckDB over topics."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import duckdb
import pyarrow as pa

from kraft.iceberg.columns import OWN_COLUMNS
from kraft.iceberg.field_usage import FieldUsage, TableName, spelled_names
from kraft.iceberg.gathering import TableFileSystem, TopicRows
from kraft.iceberg.statements import (
    DoubtfulResultError,
    QueryError,
    SyntaxNode,
    named_tables,
    only_describes,
    syntax_tree,
)
from kraft.iceberg.text_fields import TextField, type_to_read
from kraft.iceberg.views import View, literal, quoted

_NAMES_A_TIME: Final = re.compile(r"\b(timestamp|date)\b", re.IGNORECASE)
_DOUBT_MARK: Final = "kraft doubts: "
"""Begins the message of an error that a view raises."""
_OF_INCOMPLETE_ROWS: Final = frozenset({"_error", "_value", "_rest"})
"""A query that names one of these columns deals with incomplete rows itself."""


class _ShownTopic(NamedTuple):
    """A topic under one name. `stored` is the SQL of its stored rows, as a relation of that name."""

    name: TableName
    rows: TopicRows
    stored: str


class Query:
    """One query, whose temporary files lie in `scratch`. The methods raise QueryError.

    A *doubt* is evidence that the result would be incomplete or wrong. It raises DoubtfulResultError, or is
    only a warning with `allow_incomplete`.
    """

    def __init__(self, text: str, scratch: Path, *, allow_incomplete: bool = False) -> None:
        self._text = text
        self._allows_incomplete = allow_incomplete
        self._conversions: list[str] = []
        """For each text field that the query reads in another type, the words for that."""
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
            raise self._explained(error) from None

    def _explained(self, error: Exception) -> QueryError:
        message = _first_line(error)
        if _DOUBT_MARK in message:
            return DoubtfulResultError(message.partition(_DOUBT_MARK)[2])
        if self._conversions and isinstance(error, duckdb.BinderException | duckdb.ConversionException):
            conversions = " and ".join(self._conversions)
            return QueryError(message, f"The query reads {conversions}. Add ::varchar where you mean text.")
        return QueryError(message)

    def _run(self, *, parses_times: bool) -> pa.Table:
        self.warnings = []
        self._sequences = {}
        self._conversions = []
        topics = [
            _ShownTopic(name, rows, f"({rows.select(self._database, self._file_system)}) AS stored")
            for name, rows in self._topics.items()
        ]
        views = {topic.name: self._view(topic, {}, parses_times=parses_times) for topic in topics}
        usage = FieldUsage(self._tree, {name: view.columns for name, view in views.items()})
        for topic in topics:
            view = views[topic.name]
            if text_types := self._text_types(topic, view, usage):
                view = self._view(topic, text_types, parses_times=parses_times)
            self._create_view(topic.name, f"SELECT {view.select_list} FROM {topic.stored}")
            self._check(topic, view, usage)
        result = self._result()
        self.warnings += self._raised_warnings()
        for rows in dict.fromkeys(self._topics.values()):
            self.warnings += (
                f"{rows.topic}: {count:,} of the table's files could not be verified. {reason}"
                for reason, count in Counter(rows.files.unverified.values()).items()
            )
        return result

    def _view(self, topic: _ShownTopic, text_types: Mapping[TextField, str], *, parses_times: bool) -> View:
        return View(
            topic.rows.draft.columns,
            set(spelled_names(self._tree)),
            partial(self._has_row, topic.stored),
            partial(self._doubt_call, topic.rows.topic),
            parses_times=parses_times,
            follows_database=topic.rows.settings.opens_envelopes,
            text_types=text_types,
        )

    def _text_types(self, topic: _ShownTopic, view: View, usage: FieldUsage) -> dict[TextField, str]:
        """The types of the text fields that the query uses as numbers or times."""
        text_types = {}
        for field in view.text_fields:
            use = view.doubts.use(field.name, partial(usage.of, topic.name))
            if kind := type_to_read(field, use, partial(self._first_row, topic.stored)):
                text_types[field] = kind
                self._conversions.append(f"{field.name} as {kind}")
        return text_types

    def _check(self, topic: _ShownTopic, view: View, usage: FieldUsage) -> None:
        """Raise the doubts and the warnings that are known before the query runs."""
        for reason in topic.rows.doubts:
            self._doubt(reason)
        draft = topic.rows.draft
        differences = draft.source.warnings()
        of_fields = view.doubts.reasons(partial(usage.of, topic.name))
        for reason in dict.fromkeys([*differences, *of_fields]):
            self._doubt(f"{topic.rows.topic}: {reason}")
        hints = dict.fromkeys([*draft.source.warnings(draft.columns.schema), *view.hints])
        self.warnings += (f"{topic.rows.topic}: {hint}" for hint in hints if hint not in differences)
        if draft.progress.bad_records or draft.fitting.bad_records:
            self._check_incomplete_rows(topic, view, usage.names_read(topic.name))

    def _check_incomplete_rows(self, topic: _ShownTopic, view: View, names_read: set[str]) -> None:
        """Such rows are a doubt if they may lack a field that the query names. `*` shows their `_error`."""
        counting = "SELECT count(_error), count(*), min(_error) FROM stored"
        incomplete, total, example = self._first_row(topic.stored, counting) or (0, 0, "")
        if not incomplete:
            return
        reason = (
            f"{topic.rows.topic}: {incomplete:,} of {total:,} rows are incomplete, "
            f"with a reason in _error such as: {example}"
        )
        fields = names_read.difference(OWN_COLUMNS)
        lacks_field = "_error IS NOT NULL"
        if rest := view.rest_column:  # it has the only values that such a row lacks
            rest_fields = f"list_transform(json_keys({rest}), lambda name: lower(name))"
            wanted = f"[{', '.join(map(literal, fields))}]"
            lacks_field += f" AND coalesce(list_has_any({rest_fields}, {wanted}), true)"
        if fields and not names_read & _OF_INCOMPLETE_ROWS and self._has_row(topic.stored, lacks_field):
            self._doubt(reason)
        else:
            self.warnings.append(reason)

    def _doubt(self, reason: str) -> None:
        if not self._allows_incomplete and not only_describes(self._tree):
            raise DoubtfulResultError(reason)
        self.warnings.append(reason)

    def _result(self) -> pa.Table:
        """`sql` gives Arrow without a copy of the rows, but has no result for COPY, which counts its rows."""
        if self._database.extract_statements(self._text)[0].type != duckdb.StatementType.COPY:
            return self._database.sql(self._text).to_arrow_table()
        rows = self._database.execute(self._text).fetchall()
        names = [name for name, *_ in self._database.description]
        return pa.table({name: [row[place] for row in rows] for place, name in enumerate(names)})

    def _doubt_call(self, topic: str, reason: str) -> str:
        """A sequence is DuckDB's way for an expression to leave a trace without a call into Python."""
        if not self._allows_incomplete:
            return f"error({literal(f'{_DOUBT_MARK}{topic}: {reason}')})"
        name = self._sequences.setdefault(f"{topic}: {reason}", f"warning_{len(self._sequences)}")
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

    def _create_view(self, parts: tuple[str, ...], select: str) -> None:
        names = list(map(quoted, parts))
        if len(names) == 3:
            self._database.execute(f"ATTACH IF NOT EXISTS ':memory:' AS {names[0]}")
        if len(names) > 1:
            self._database.execute(f"CREATE SCHEMA IF NOT EXISTS {'.'.join(names[:-1])}")
        self._database.execute(f"CREATE OR REPLACE VIEW {'.'.join(names)} AS {select}")


def _first_line(error: Exception) -> str:
    return str(error).partition("\n")[0]

"""Finds the statements of a text, and the tables that a statement reads. DuckDB's parser does the work."""

import json
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any, Final

import duckdb

ALL_TABLES: Final = ("information_schema", "tables")
_ALL_COLUMNS: Final = ("information_schema", "columns")
_MOST_PARTS: Final = 3
"""A view is named by its database, its schema and its own name."""
_COPY: Final = re.compile(rb"copy\b", re.IGNORECASE)
_PIVOT: Final = re.compile(rb"pivot\b", re.IGNORECASE)
_TO: Final = re.compile(rb"to\b", re.IGNORECASE)

SyntaxNode = dict[str, Any]


class QueryError(Exception):
    """A query is invalid, or has failed. The message is one line."""

    def __init__(self, message: str, advice: str = "") -> None:
        super().__init__(message)
        self.advice = advice


class DoubtfulResultError(QueryError):
    """The result would be incomplete, or is known to differ from what the records mean."""


def _token_starts(text: str) -> list[int]:
    """Positions in the text's UTF-8. Comments are no tokens."""
    return [start for start, kind in duckdb.tokenize(text) if kind != duckdb.token_type.comment]


def split_statements(text: str) -> tuple[list[str], str]:
    """The statements that end with a semicolon, and the rest, which is empty unless it begins another."""
    data = text.encode()
    ends = [-1, *(start for start in _token_starts(text) if data.startswith(b";", start)), len(data)]
    *complete, rest = (data[before + 1 : end].decode() for before, end in pairwise(ends))
    # A semicolon after the rest is the only token, unless the rest has another, or an open quote or comment.
    is_blank = _token_starts(f"{rest}\n;") == [len(rest.encode()) + 1]
    return list(filter(_token_starts, complete)), "" if is_blank else rest


def syntax_tree(database: duckdb.DuckDBPyConnection, text: str) -> SyntaxNode:
    """The tree of a query, or of the query whose result COPY writes. Raises QueryError."""

    def parsed(query: str) -> Any:
        ((serialized,),) = database.execute("SELECT json_serialize_sql(?)", [query]).fetchall()
        return json.loads(serialized, object_hook=_in_one_form)

    tree = parsed(text)
    if tree["error"] and tree["error_type"] == "parser":
        raise QueryError(f"the query is invalid: {tree['error_message']}")
    if tree["error"] and len(split_statements(f"{text}\n;")[0]) == 1:
        tree = next((source for source in map(parsed, _copied_sources(text)) if not source["error"]), tree)
    if tree["error"] and any(_PIVOT.match(text.encode(), start) for start in _token_starts(text)):
        raise QueryError(
            "PIVOT works only in a query that lists its values, as in ON status IN ('new', 'paid')"
        )
    if tree["error"] or len(tree["statements"]) != 1:
        raise QueryError(
            "kraft sql runs one query: SELECT, FROM, DESCRIBE, SUMMARIZE, SHOW TABLES or COPY TO"
        )
    return dict(tree["statements"][0]["node"])


def _in_one_form(node: SyntaxNode) -> SyntaxNode:
    """Give each call its `children`, and each constant its `text` and `is_number`, in DuckDB 1 and 2."""
    if node.get("class") == "CONSTANT":
        if "literal" in node:
            text = node["literal"].get("text")
            is_number = node["literal"].get("kind") in ("INTEGER", "NUMERIC")
        else:
            text = node["value"].get("value")
            is_number = type(text) in (int, float)
        kept = {key: node[key] for key in ("class", "type", "alias")}
        return kept | {"text": str(text), "is_number": is_number}
    if "class" in node and (arguments := node.pop("arguments", None)):
        node["children"] = [argument["expression"] for argument in arguments]
    return node


def named_tables(tree: SyntaxNode) -> list[tuple[str, ...]]:
    """The names in the FROM clauses, each split at its unquoted dots. Raises QueryError."""
    return sorted(set(_table_names(tree)))


def only_describes(tree: SyntaxNode) -> bool:
    """Whether a query lists columns or tables, and so reads no rows."""
    source = tree.get("from_table", {})
    return bool(source.get("type") == "SHOW_REF" and source["show_type"] != "SUMMARY")


def _copied_sources(text: str) -> Iterator[str]:
    """DuckDB shows only the syntax trees of queries. So `COPY x TO` becomes `FROM x`, for each word TO."""
    data = text.encode()
    (first, *others) = _token_starts(text)
    if copy := _COPY.match(data, first):
        for start in others:
            if _TO.match(data, start):
                yield f"FROM {data[copy.end() : start].decode()}"


def _table_names(node: Any) -> Iterator[tuple[str, ...]]:
    if isinstance(node, dict):
        if node.get("type") == "BASE_TABLE" or (node.get("type") == "SHOW_REF" and not node["query"]):
            yield table_name(node)
        node = list(node.values())
    if isinstance(node, list):
        for part in node:
            yield from _table_names(part)


def table_name(node: SyntaxNode) -> tuple[str, ...]:
    """The parts of a table's name."""
    if "qualified_name" in node:  # since DuckDB 2, which allows any number of parts
        parts = tuple(filter(None, node["qualified_name"]["path"]))
    else:
        parts = tuple(filter(None, map(node.get, ("catalog_name", "schema_name", "table_name"))))
    if len(parts) > _MOST_PARTS:
        raise QueryError(f'the query is invalid: put a name with so many dots in quotes: "{".".join(parts)}"')
    lowered = tuple(part.lower() for part in parts)
    if lowered in (_ALL_COLUMNS, ("__show_tables_expanded",)):
        raise QueryError("the columns of a topic are known only once it is read: use `describe TOPIC`")
    # In DuckDB 2, `SHOW name` describes one table.
    is_listing = node["type"] == "SHOW_REF" and node["show_type"] != "SHOW"
    return ALL_TABLES if is_listing or lowered == ALL_TABLES else parts

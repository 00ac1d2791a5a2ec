"""Runs one query over topics, in this process."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.iceberg import NO_EXTRA
from kraft.admin.operations.errors import FailureKind, OperationError, denial, invalid, translated
from kraft.admin.operations.iceberg.tables import gap_line
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.cluster import CachedTopic

_LIBRARIES: Final = ("duckdb", "fsspec", "pyarrow", "pyiceberg")
_NAMING: Final = (
    'A table is a topic of `kraft topics list`. Quote a name with a dash or dots: "shop.new-orders".'
)


class QueryResult(NamedTuple):
    """The rows, as texts or as JSON objects. `warnings` name the records that the query has not seen."""

    columns: Sequence[str]
    is_number: Sequence[bool]
    rows: Sequence[Any]
    warnings: Sequence[str]


async def run_query(target: Target, text: str, *, as_documents: bool) -> QueryResult:
    """The result, with all records that are committed now. Raises OperationError."""
    if not all(map(find_spec, _LIBRARIES)):
        raise OperationError(FailureKind.UNSUPPORTED, NO_EXTRA)
    from kraft.iceberg.files import MissingFileError
    from kraft.iceberg.reading import TableError
    from kraft.iceberg.sql import Query, QueryError
    from kraft.iceberg.views import is_number

    topics, warnings = await fetch_topics(target), []
    with (
        tempfile.TemporaryDirectory(prefix="kraft-sql-", ignore_cleanup_errors=True) as scratch,
        translated(),
    ):
        query = Query(text, Path(scratch))
        try:
            for parts, topic in _topics_of(query.named_tables(), topics):
                try:
                    gaps = await query.add_topic(parts, topic, target.cluster, target.registry)
                except KafkaError as error:
                    if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                        raise denial(error.code, "READ", topic.name) from None
                    raise
                if gaps:
                    warnings.append(gap_line(topic.name, gaps))
            result = await asyncio.to_thread(query.run)
            rows = await asyncio.to_thread(query.as_documents if as_documents else query.as_texts, result)
        except QueryError as error:
            is_about_names = "Table with name" in str(error) or 'at or near "-"' in str(error)
            raise invalid(str(error).rstrip("!"), _NAMING if is_about_names else "") from None
        except TableError as error:
            raise OperationError(FailureKind.UNAVAILABLE, str(error), "See `kraft cluster`.") from None
        except MissingFileError as error:
            advice = "Try again. If a file is lost for good, `kraft iceberg drop` builds the table anew."
            raise OperationError(FailureKind.UNAVAILABLE, str(error), advice) from None
        finally:
            query.close()
    return QueryResult(
        result.column_names,
        [is_number(field.type) for field in result.schema],
        rows,
        warnings + query.warnings,
    )


def _topics_of(
    names: Sequence[tuple[str, ...]], topics: Sequence[CachedTopic]
) -> list[tuple[tuple[str, ...], CachedTopic]]:
    """The topic of each name, once. The other names belong to WITH, or to DuckDB."""
    found: dict[tuple[str, ...], CachedTopic] = {}
    for parts in names:
        if (topic := _topic_named(".".join(parts), topics)) is None:
            continue
        other = found.setdefault(tuple(part.lower() for part in parts), topic)
        if other is not topic:
            raise invalid(f"SQL cannot tell {other.name} from {topic.name}", "Query these topics one by one.")
    return list(found.items())


def _topic_named(name: str, topics: Sequence[CachedTopic]) -> CachedTopic | None:
    """SQL ignores case, and Kafka does not. So the exact name counts first."""
    alike = [topic for topic in topics if topic.name.lower() == name.lower()]
    exact = [topic for topic in alike if topic.name == name]
    if len(alike) > 1 and not exact:
        raise invalid(f"{name} may be {' or '.join(topic.name for topic in alike)}", "Write the exact name.")
    return next(iter(exact or alike), None)

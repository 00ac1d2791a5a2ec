"""Runs one query over topics, in this process."""

import asyncio
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from kraft.admin.operations.errors import FailureKind, OperationError, denial, invalid, translated
from kraft.admin.operations.iceberg.connector_settings import check_connectors
from kraft.admin.operations.iceberg.tables import gap_line
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.sdk.reading.open_transactions import TRANSACTION_WAIT
from kraft.system.extras import how_to_get

if TYPE_CHECKING:
    import pyarrow as pa

    from kraft.iceberg.gathering import TopicRows

_LIBRARIES: Final = ("duckdb", "fsspec", "pyarrow")
_NAMING: Final = (
    'A table is a topic of `kraft topics list`. Quote a name with a dash or dots: "shop.new-orders".'
)
_ALLOWING: Final = "To get the result nevertheless, add --allow-incomplete, or allow_incomplete=True."


DEFAULT_WAIT: Final = TRANSACTION_WAIT
"""Seconds for which a query waits for open transactions."""
OnProgress = Callable[[int, int], None]
"""Gets the number of offsets that have been read, and their total."""


class QueryResult(NamedTuple):
    """`warnings` are the reasons for which the rows may be incomplete."""

    table: pa.Table
    warnings: Sequence[str]


class _Reading(NamedTuple):
    """The keywords of `run_query`."""

    wait: float
    stable_only: bool
    on_progress: OnProgress


def require_libraries() -> None:
    """Raise OperationError without the extra `sql`."""
    if not all(map(find_spec, _LIBRARIES)):
        raise OperationError(FailureKind.UNSUPPORTED, f"SQL needs the extra `sql`: {how_to_get('sql')}")


async def run_query(
    target: Target,
    text: str,
    *,
    wait: float = DEFAULT_WAIT,
    allow_incomplete: bool = False,
    stable_only: bool = False,
    on_progress: OnProgress = lambda *_: None,
) -> QueryResult:
    """The result, with all records that are committed now. Raises OperationError.

    With `allow_incomplete`, a result that is known to lack rows or values is returned, with warnings.
    """
    from kraft.iceberg.files import MissingFileError

    reading = _Reading(wait, stable_only, on_progress)
    with suppress(MissingFileError):  # a restored table may have moved to its own folder during the query
        return await _attempt(target, text, reading, allow_incomplete=allow_incomplete)
    try:
        return await _attempt(target, text, reading, allow_incomplete=allow_incomplete)
    except MissingFileError as error:
        advice = (
            "Try again. If a file is permanently lost, restore the topic from an earlier point. "
            "`kraft iceberg drop` rebuilds the table, but only from the topic's remaining records."
        )
        raise OperationError(FailureKind.UNAVAILABLE, str(error), advice) from None


async def _attempt(target: Target, text: str, reading: _Reading, *, allow_incomplete: bool) -> QueryResult:
    from kraft.iceberg.reading import TableError
    from kraft.iceberg.scratch import ScratchFolder, remove_abandoned_folders
    from kraft.iceberg.sql import Query
    from kraft.iceberg.statements import ALL_TABLES, DoubtfulResultError, QueryError

    topics = await fetch_topics(target)
    await asyncio.to_thread(remove_abandoned_folders)
    with closing(ScratchFolder()) as scratch, translated():
        query = Query(text, scratch.path, allow_incomplete=allow_incomplete)
        try:
            names = query.named_tables()
            named = _topics_of(names, topics)
            needed = {topic.name: topic for _, topic in named}.values()
            rows, warnings = await _read_topics(target, needed, scratch.path, reading)
            captured = [name for name in rows if rows[name].settings.opens_envelopes]
            mistakes, _ = await check_connectors(target, topics, captured)
            warnings += (f"the rows may differ from their source: {line}" for line in mistakes)
            for parts, topic in named:
                await asyncio.to_thread(query.add, parts, rows[topic.name])
            if ALL_TABLES in names:
                query.list_topics(topic.name for topic in topics if not topic.internal)
            table = await asyncio.to_thread(query.run)
        except DoubtfulResultError as error:
            raise invalid(str(error), _ALLOWING) from None
        except QueryError as error:
            is_about_names = "Table with name" in str(error) or 'at or near "-"' in str(error)
            advice = _NAMING if is_about_names else "; ".join(query.warnings)  # a field may be in `_rest`
            raise invalid(str(error).rstrip("!"), error.advice or advice) from None
        except TableError as error:
            raise OperationError(FailureKind.UNAVAILABLE, str(error), "See `kraft cluster`.") from None
        finally:
            query.close()
    return QueryResult(table, warnings + query.warnings)


async def _read_topics(
    target: Target, topics: Collection[CachedTopic], scratch: Path, reading: _Reading
) -> tuple[dict[str, TopicRows], list[str]]:
    """The rows of all topics at one moment, and warnings."""
    from kraft.iceberg.gathering import TopicRows
    from kraft.iceberg.moments import MomentReader, fix_moment
    from kraft.iceberg.reading import TableError
    from kraft.iceberg.rows import RowDecoder

    cluster = target.cluster
    rows = {}
    if not topics:
        return {}, []
    for topic in topics:
        with _needing_read(topic.name):
            rows[topic.name] = await TopicRows.open(cluster, topic, scratch)
    await cluster.refresh(rows)
    starts = {
        TopicPartition(topic.name, number): rows[topic.name].draft.progress.of(number).offset
        for topic in topics
        for number in range(len(cluster.topics.get(topic.name, topic).partitions))
    }
    for name, number in starts:
        if cluster.known_leader(name, number) is None:
            raise TableError(f"{name}-{number} has no leader")
    moment, warnings = await fix_moment(cluster, list(starts), reading.wait, stable_only=reading.stable_only)
    unread = {key: max(0, moment.ends[key] - start) for key, start in starts.items()}
    total = sum(unread.values())

    def on_read(key: TopicPartition, offset: int) -> None:
        unread[key] = max(0, moment.ends[key] - offset)
        reading.on_progress(total - sum(unread.values()), total)

    for topic in topics:
        reader = MomentReader(cluster, topic, RowDecoder(topic.name, target.registry), moment, on_read)
        ends = {key.partition: end for key, end in moment.ends.items() if key.topic == topic.name}
        with _needing_read(topic.name):
            await rows[topic.name].read(reader, ends)
        warnings += await rows[topic.name].look_up_defaults(target.registry)
        progress = rows[topic.name].draft.progress
        if progress.gaps:
            rows[topic.name].doubts.append(gap_line(topic.name, progress.gaps))
    if moment.doubt and any(topic_rows.draft.progress.has_transactions for topic_rows in rows.values()):
        reason = f"the result may have only a part of a recent transaction: {moment.doubt}"
        if not reading.stable_only:
            advice = "Run the query again, or accept that with --stable-only."
            raise OperationError(FailureKind.UNAVAILABLE, reason, advice)
        warnings.append(reason)
    return rows, warnings


@contextmanager
def _needing_read(topic: str) -> Iterator[None]:
    try:
        yield
    except KafkaError as error:
        if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise denial(error.code, "READ", topic) from None
        raise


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
            raise invalid(
                f"SQL cannot distinguish {other.name} from {topic.name}", "Query these topics one by one."
            )
    return list(found.items())


def _topic_named(name: str, topics: Sequence[CachedTopic]) -> CachedTopic | None:
    """SQL ignores case, and Kafka does not. So the exact name counts first."""
    alike = [topic for topic in topics if topic.name.lower() == name.lower()]
    exact = [topic for topic in alike if topic.name == name]
    if len(alike) > 1 and not exact:
        raise invalid(f"{name} may be {' or '.join(topic.name for topic in alike)}", "Write the exact name.")
    return next(iter(exact or alike), None)

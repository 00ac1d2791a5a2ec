"""Counts the rows that a change would remove from Iceberg tables. A table may be their only copy."""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import closing, suppress
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.private.iceberg import TableStatus
from kafkawire.protocol.configs.describe_configs import DescribeConfigsResponse
from kraft.admin.operations.configs.reading import ConfigScope, NewValues, describe_request, inherited_value
from kraft.admin.operations.errors import FailureKind, OperationError, translated
from kraft.admin.operations.iceberg.tables import tables_by_topic
from kraft.admin.operations.requests import ask_any
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topic
from kraft.admin.operations.units import format_duration
from kraft.process.clock import SystemClock

_Entry = DescribeConfigsResponse.DescribeConfigsResult.DescribeConfigsResourceResult
_RETENTION: Final = "iceberg.retention.ms"
_DEBEZIUM: Final = "iceberg.debezium.enable"
_POLICY: Final = "cleanup.policy"
_DEFAULT_POLICY: Final = "log.cleanup.policy"
_OF_TOPIC: Final = 1
"""The source of a config that the topic sets itself."""
_NO_TABLES: Final = (FailureKind.UNSUPPORTED, FailureKind.DENIED)
"""The answers of Apache Kafka, and of older nodes."""


async def table_warnings(
    target: Target, topics: Collection[str], line_of: Callable[[TableStatus], str]
) -> dict[str, str]:
    """The line for each of these topics that has a table. If the cluster does not answer, each gets one."""
    try:
        tables = await _tables(target) if topics else {}
    except OperationError as error:
        return _uncounted(topics, error)
    return {topic: line_of(tables[topic]) for topic in topics if topic in tables}


async def _tables(target: Target) -> dict[str, TableStatus]:
    try:
        return await tables_by_topic(target)
    except OperationError as error:
        if error.kind in _NO_TABLES:
            return {}
        raise


def _uncounted(topics: Collection[str], error: OperationError) -> dict[str, str]:
    return {
        topic: f"{topic} may have an Iceberg table, whose rows could not be counted: {error.reason}"
        for topic in topics
    }


def way_back(table: TableStatus) -> str:
    """The sentence that says whether removed rows can be restored."""
    if table.is_restorable:
        return "`kraft backups restore` can restore the table until its restore points expire"
    return "Restoring the topic does not bring the table back"


def deletion_warning(table: TableStatus) -> str:
    """The line for the deletion of the table's topic."""
    rows = counted(table.rows, "row")
    return f"deleting {table.topic} also deletes its Iceberg table with {rows}. {way_back(table)}"


def election_warning(table: TableStatus, new_ends: Mapping[int, int]) -> str:
    """The line for unclean elections, after which the logs of some partitions have `new_ends`.

    The number is an estimate: not every offset has a row, and a log can diverge before its end.
    """
    cut = sum(max(0, end - new_ends.get(partition, end)) for partition, end in enumerate(table.offsets))
    return (
        f"the Iceberg table {table.topic} loses the rows of the lost records, an estimated "
        f"{min(cut, table.rows):,} of its {counted(table.rows, 'row')}. {way_back(table)}"
    )


async def row_losses(target: Target, values: NewValues) -> dict[str, str]:
    """A warning for each topic whose new values, which have no units, would delete rows of its table."""
    touched = [name for name in values if values[name].keys() & {_RETENTION, _DEBEZIUM, _POLICY}]
    try:
        tables = await _tables(target) if touched else {}
        filled = [tables[name] for name in touched if name in tables and tables[name].rows]
        losses = {table.topic: await _row_losses(target, table, values[table.topic]) for table in filled}
    except OperationError as error:
        return _uncounted(touched, error)
    return {topic: ", and ".join(lines) for topic, lines in losses.items() if lines}


async def inherited_row_losses(target: Target, values: NewValues) -> dict[str, str]:
    """A warning for each table that may lose rows by new values of brokers or of the cluster.

    Of the keys that remove rows, a topic inherits only its cleanup policy.
    """
    policies = [configs[_DEFAULT_POLICY] for configs in values.values() if _DEFAULT_POLICY in configs]
    sets_compaction = any("compact" in (policy or "") for policy in policies)
    if not sets_compaction and None not in policies:
        return {}
    try:
        tables = await _tables(target)
        appended = [name for name, table in tables.items() if table.rows and not table.has_upserts]
        entries = await _policies(target, appended)
    except OperationError as error:
        return _uncounted(["a topic"], error)

    def may_become_compacted(entry: _Entry | None) -> bool:
        if entry is None:
            return True
        has_hidden_compaction = any("compact" in (synonym.value or "") for synonym in entry.synonyms)
        return entry.config_source != _OF_TOPIC and (sets_compaction or has_hidden_compaction)

    return {
        f"table {name}": _upsert_loss(tables[name])
        for name in appended
        if may_become_compacted(entries.get(name))
    }


async def _policies(target: Target, topics: list[str]) -> dict[str, _Entry]:
    """The cleanup policy of each topic whose configs the user may describe."""
    request = describe_request(ConfigScope.TOPIC, topics, [_POLICY])
    response = await ask_any(target, ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse)
    return {result.resource_name: entry for result in response.results for entry in result.configs}


async def _row_losses(target: Target, table: TableStatus, new: Mapping[str, str | None]) -> list[str]:
    retention, debezium, policy = (
        (new.get(key) or "").strip().lower() for key in (_RETENTION, _DEBEZIUM, _POLICY)
    )
    if _POLICY in new and new[_POLICY] is None:
        for entry in (await _policies(target, [table.topic])).values():
            policy = inherited_value(entry) or ""
    lines = []
    if retention.isdecimal() and (table.retention_ms < 0 or int(retention) < table.retention_ms):
        expired = await _expired_rows(target, table, SystemClock().wall_ms() - int(retention))
        lines.append(
            f"the new retention deletes all rows older than {format_duration(int(retention))}, now at most "
            f"{expired:,} of the {counted(table.rows, 'row')} of the Iceberg table {table.topic}"
        )
    if not table.has_upserts and (debezium == "true" or "compact" in policy):
        lines.append(_upsert_loss(table))
    return lines


def _upsert_loss(table: TableStatus) -> str:
    return (
        "upserts keep only the newest row of each key, which deletes at most the "
        f"{counted(table.rows, 'row')} of the Iceberg table {table.topic} (repeated keys were not counted)"
    )


async def _expired_rows(target: Target, table: TableStatus, before_ms: int) -> int:
    """An upper bound. It is all rows without the `iceberg` extra, or if the table cannot be read."""
    try:
        from kraft.iceberg.files import MissingFileError
        from kraft.iceberg.gathering import TopicRows
        from kraft.iceberg.scratch import ScratchFolder
        from kraft.iceberg.upkeep import count_expired
    except ImportError:
        return table.rows
    with suppress(OperationError, MissingFileError), translated(), closing(ScratchFolder()) as scratch:
        rows = await TopicRows.open(target.cluster, await require_topic(target, table.topic), scratch.path)
        if rows.draft.base.snapshots:
            return min(table.rows, await asyncio.to_thread(count_expired, rows.draft, before_ms))
    return table.rows

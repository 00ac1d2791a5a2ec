"""Counts the rows that a change would remove from Iceberg tables. A table may be their only copy."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

from kafkawire.private.iceberg import TableStatus
from kraft.admin.operations.configs.reading import NewValues
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.iceberg.tables import tables_by_topic
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.units import format_duration

_RETENTION: Final = "iceberg.retention.ms"
_DEBEZIUM: Final = "iceberg.debezium.enable"
_POLICY: Final = "cleanup.policy"


async def table_warnings(
    target: Target, topics: Collection[str], line_of: Callable[[TableStatus], str | None]
) -> dict[str, str]:
    """The line for each of these topics that has a table. If the cluster does not answer, each gets one."""
    try:
        tables = await tables_by_topic(target) if topics else {}
    except OperationError as error:
        if error.kind in (FailureKind.UNSUPPORTED, FailureKind.DENIED):  # Apache Kafka, or an older node
            return {}
        return {
            topic: f"{topic} may have an Iceberg table, whose rows could not be counted: {error.reason}"
            for topic in topics
        }
    return {topic: line for topic in topics if topic in tables and (line := line_of(tables[topic]))}


def way_back(table: TableStatus) -> str:
    """The sentence that says whether removed rows can be restored."""
    if table.is_restorable:
        return "`kraft backups restore` returns the table until its restore points expire"
    return "No restore of the topic returns the table"


def deletion_warning(table: TableStatus) -> str:
    """The line for the deletion of the table's topic."""
    rows = counted(table.rows, "row")
    return f"deleting {table.topic} also deletes its Iceberg table with {rows}. {way_back(table)}"


def election_warning(table: TableStatus) -> str:
    """The line for an unclean election in the table's topic."""
    return (
        f"the Iceberg table {table.topic} loses the rows of the lost records, among its "
        f"{counted(table.rows, 'row')}. {way_back(table)}"
    )


async def row_losses(target: Target, values: NewValues) -> dict[str, str]:
    """A warning for each topic whose new values, which have no units, would delete rows of its table."""
    touched = [name for name in values if values[name].keys() & {_RETENTION, _DEBEZIUM, _POLICY}]
    return await table_warnings(target, touched, lambda table: _row_loss(table, values[table.topic]))


def _row_loss(table: TableStatus, new: Mapping[str, str | None]) -> str | None:
    if not table.rows:
        return None
    retention, debezium, policy = (
        (new.get(key) or "").strip().lower() for key in (_RETENTION, _DEBEZIUM, _POLICY)
    )
    rows = f"{counted(table.rows, 'row')} of the Iceberg table {table.topic}"
    if retention.isdecimal() and (table.retention_ms < 0 or int(retention) < table.retention_ms):
        return f"the new retention deletes all rows older than {format_duration(int(retention))} among {rows}"
    if not table.has_upserts and (debezium == "true" or "compact" in policy):
        return f"upserts keep only the newest row of each key among {rows}"
    return None

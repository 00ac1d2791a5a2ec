"""Rules on Iceberg tables."""

from collections.abc import Iterator
from typing import Final

from kraft.admin.operations.doctor.findings import Evidence, Finding
from kraft.admin.operations.iceberg.tables import gap_line
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age

GAP_WARNING_MS: Final = 7 * 86_400_000
"""The time for which a gap is a warning. It is a note afterwards."""
_STATUS: Final = "kraft iceberg status"


def tables(evidence: Evidence) -> Iterator[Finding]:
    """Finds tables that fail, that are far behind, or that lack records."""
    found = evidence.iceberg_tables
    now_ms = evidence.now_ms
    if failing := tuple(f"{table.topic}: {table.problem}" for table in found if table.problem):
        summary = f"{counted(len(failing), 'Iceberg table')} cannot be written."
        advice = "Fix the cause: the writers retry automatically. Retention waits for iceberg.max.lag.ms."
        yield Finding("iceberg-problem", "warning", summary, failing, advice, _STATUS)
    behind = tuple(
        f"{table.topic} ({counted(table.lag or 0, 'offset')}, {format_age(now_ms - (table.current_ms or 0))})"
        for table in found
        if table.is_overdue(now_ms) and not table.problem
    )
    if behind:
        summary = f"{counted(len(behind), 'Iceberg table')} cannot keep up."
        advice = (
            "A writer has one core, at a low priority. A large topic's initial load can take a long time."
        )
        yield Finding("iceberg-behind", "warning", summary, behind, advice, _STATUS)
    if incomplete := [table for table in found if table.gaps]:
        is_new = any(now_ms - (table.gap_ms or 0) < GAP_WARNING_MS for table in incomplete)
        summary = f"Records are missing in {counted(len(incomplete), 'Iceberg table')}."
        advice = "A backup may have the records. To let retention wait longer, raise iceberg.max.lag.ms."
        subjects = tuple(gap_line(table.topic, table.gaps) for table in incomplete)
        yield Finding("iceberg-gap", "warning" if is_new else "note", summary, subjects, advice, _STATUS)
    if mistakes := tuple(evidence.connectors.mistakes):
        summary = "The settings of a Debezium connector can make Iceberg tables differ from their sources."
        advice = "Correct the settings in Kafka Connect. Rows that are already wrong need a new topic."
        yield Finding("iceberg-connector", "warning", summary, mistakes, advice, _STATUS)
    if unchecked := tuple(evidence.connectors.unchecked):
        summary = (
            f"Cannot check the settings of the Debezium connector of {counted(len(unchecked), 'table')}."
        )
        advice = "Allow READ on Kafka Connect's config topic, and set value.converter in the connector."
        yield Finding("iceberg-connector-unchecked", "note", summary, unchecked, advice, _STATUS)
    if warned := [table for table in found if table.warnings]:
        summary = f"The rows of {counted(len(warned), 'Iceberg table')} may mislead their readers."
        subjects = tuple(f"{table.topic}: {line}" for table in warned for line in table.warnings)
        advice = "Follow each line's advice, and check the queries that other engines run on these tables."
        yield Finding("iceberg-warning", "note", summary, subjects, advice, _STATUS)

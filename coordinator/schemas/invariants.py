"""Checks a change before the change deletes anything. docs/design/registry.md explains the invariants.

`deleting` and `registering` refuse each request that would break an invariant. The checks here look only at
the finished records, so they also cover imports and mirrors. Only a bug can trip a check.
"""

from collections.abc import Sequence

from coordinator.decision import LogRecord
from coordinator.schemas.formats import Kind, parse_key
from coordinator.schemas.shard import RegistryShard
from coordinator.schemas.values import SchemaId
from logstore.invariants import violated


def check_deletions(shard: RegistryShard, records: Sequence[LogRecord]) -> None:
    """Check the records of one change against the state before that change."""
    deleted_versions: set[tuple[str, int]] = set()
    deleted_schemas: set[SchemaId] = set()
    for record in records:
        kind, number, name = parse_key(record.key)
        if kind is Kind.COUNTER:
            _check_counter(shard, name, record.value)
        elif kind is Kind.VERSION and record.value is None:
            deleted_versions.add((name, number))
        elif kind is Kind.SCHEMA and record.value is None:
            deleted_schemas.add(SchemaId(name, number))

    for schema_id in deleted_schemas:
        if not deleted_versions.issuperset(shard.holders.get(schema_id, ())):
            violated("the registry keeps a schema while a version has its id", schema_id=schema_id)
        if schema_id.number > shard.counters.get(schema_id.context, -1):
            violated("the counter of a context covers each deleted id", schema_id=schema_id)
    for subject, number in deleted_versions:
        if not deleted_schemas.issuperset(shard.referrers.get((subject, number), ())):
            violated(
                "the registry keeps a version while a schema refers to it", subject=subject, version=number
            )


def _check_counter(shard: RegistryShard, context: str, value: bytes | None) -> None:
    if value is None or int(value) < shard.counters.get(context, -1):
        violated("the counter of a context never falls", context=context, value=value)

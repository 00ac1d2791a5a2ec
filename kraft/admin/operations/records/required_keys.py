"""Finds the records that a compacted topic would refuse, because they have no key."""

from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.merge import Match
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target

_SEARCH_SECONDS: Final = 3.0


def require_key(topic: str, match: Match, destination: str) -> None:
    """Raise OperationError if a record of `topic` cannot be written to a compacted `destination`."""
    partition, record = match
    if record.key is None:
        raise OperationError(
            FailureKind.REFUSED,
            f"offset {record.offset} of {topic}-{partition} has no key, and {destination} is compacted",
            "Leave out such records with --key '*', or set cleanup.policy=delete on the destination.",
        )


async def require_keys(source: Target, query: RecordQuery, destination: str) -> list[str]:
    """Apply `require_key` to the query's records for a few seconds. Returns a note if some are left."""
    scan = await TopicScan.prepare(source, replace(query, max_seconds=_SEARCH_SECONDS, stable_only=True))
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for match in matches:
                require_key(query.topic, match, destination)
    if scan.cursor is None:
        return []
    return [f"a record without a key stops the copy, and only {scan.done:,} offsets were checked"]

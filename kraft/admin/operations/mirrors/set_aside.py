"""Saves the records that a truncation removes, in a topic that never expires.

A record keeps its partition, timestamp, key, value and headers. Records of aborted transactions are left out.
"""

from collections.abc import Mapping
from contextlib import aclosing
from typing import Final

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.producing import RecordDraft, TopicWriter
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.batches import add_partitions
from kraft.admin.operations.topics.changes import create_topic, creation_differences
from kraft.admin.operations.topics.lookup import require_topic, wait_for_topic

SUFFIX: Final = ".set-aside"
OFFSET_HEADER: Final = "set-aside.offset"
UNDECIDED_HEADER: Final = "set-aside.undecided"
"""Marks the records from an open transaction's first offset on, which may include aborted records."""
_LONGEST_NAME: Final = 249
_KEEPING: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_TAKING: Final = {
    "max.message.bytes": str(100 << 20),
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": str(2**63 - 1),
    "message.timestamp.after.max.ms": str(2**63 - 1),
}


def set_aside_name(topic: str) -> str:
    """The topic that takes the removed records of `topic`."""
    return topic[: _LONGEST_NAME - len(SUFFIX)] + SUFFIX


async def set_aside(target: Target, topic: str, ranges: Mapping[int, range]) -> int:
    """Save the records of `ranges` at least once, and return their number. Raises OperationError."""
    if not any(ranges.values()):
        return 0
    async with TopicWriter(target, await _prepare(target, topic)) as writer:
        # A read of committed records ends at the first open transaction. A second read takes the rest, and
        # marks those records as undecided.
        for is_undecided in (False, True):
            marks = ((UNDECIDED_HEADER, b"true"),) if is_undecided else ()
            cursor = format_cursor(ranges)
            if cursor is None:
                break
            query = RecordQuery(topic, cursor=cursor, uncommitted=is_undecided, stable_only=not is_undecided)
            scan = await TopicScan.prepare(target, query)
            require_online(topic, scan.resolved.offline)
            async with aclosing(scan.matches()) as steps:
                async for matches in steps:
                    for partition, (offset, timestamp, key, value, own) in matches:
                        headers = (*own, (OFFSET_HEADER, b"%d" % offset), *marks)
                        await writer.send(RecordDraft(value, key, headers, partition, timestamp))
            ranges = {
                index: range(max(read.start, read.stop), ranges[index].stop)
                for index, read in scan.resolved.ranges.items()
            }
    return writer.report.count


async def _prepare(target: Target, topic: str) -> str:
    name = set_aside_name(topic)
    partitions = (await require_topic(target, topic)).partitions
    count = len(partitions)
    made = await create_topic(target, name, partitions=count, configs=_KEEPING | _TAKING, exist_ok=True)
    if not made.created and await creation_differences(target, made, -1, -1, _KEEPING):
        advice = f"Give that topic {', '.join(map('='.join, _KEEPING.items()))}."
        raise OperationError(
            FailureKind.CONFLICT, f"topic {name!r} would not keep the removed records", advice
        )
    if (made.partitions or count) < count:
        for error in (await add_partitions(target, {name: count}, validate_only=False)).values():
            raise error
        await wait_for_topic(target, name, lambda shown: shown is not None and len(shown.partitions) >= count)
    return name

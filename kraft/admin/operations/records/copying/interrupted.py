"""Finds the records that an interrupted way back has stored without a journal entry.

The way back writes its records outside transactions, because a commit would leave a marker in the topic.
Only the journal's entries are transactions. Each portion of records takes three steps:

1. An entry announces the records, with their offsets in the source and their expected offsets in the
   destination. A fenced run fails here, before it writes a record.
2. An idempotent producer writes the records, in order within each partition.
3. An entry states the offsets that the records have got.

If the last entry is an announcement, each partition has some first part of the announced records. The next
run compares both topics to find that part, and then does step 3.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.copying.journal import CopyCheckpoint, OffsetRun, add_to_runs
from kraft.admin.operations.records.copying.topic_configs import TIMESTAMP_TYPE
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, offsets_at, require_online
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST
from kraft.client.admin import Admin

QUIET_SECONDS: Final = 3.0
"""The time without a write after which the records of a fenced or killed run count as arrived."""


class StoredPart(NamedTuple):
    """The announced records that a partition has. If `is_certain` is false, the partition may have more."""

    runs: list[OffsetRun]
    is_certain: bool


class PartitionTail(NamedTuple):
    """A destination's offsets since an announcement, its log start, and its records' contents by offset."""

    offsets: range
    log_start: int
    contents: Mapping[int, int]


def stored_part(announced: Sequence[int], source: Mapping[int, int], tail: PartitionTail) -> StoredPart:
    """Pair the `announced` offsets of the source with the offsets of the tail, by the records' contents.

    Retention or compaction may have removed a record on either side. Such a record is paired by its place
    alone. The place proves nothing if the tail also has a record of another producer.
    """
    runs: list[OffsetRun] = []
    compared: list[OffsetRun] | None = None  # the runs before the first pair that could not be compared
    has_other_record, paired, is_compared = False, 0, True
    # Compaction leaves a partition's last record, so the offsets behind that record are markers.
    stop = max(tail.log_start, max(tail.contents, default=-1) + 1)
    for offset in range(tail.offsets.start, min(stop, tail.offsets.stop)):
        if paired == len(announced):
            # A later record is another producer's. The removed records before it may have been so too.
            has_other_record |= not is_compared and max(tail.contents, default=-1) >= offset
            break
        expected, found = source.get(announced[paired]), tail.contents.get(offset)
        is_compared = expected is not None and found is not None
        if not is_compared:
            compared = list(runs) if compared is None else compared
        elif expected != found:
            has_other_record = True
            continue
        add_to_runs(runs, announced[paired], offset)
        paired += 1
    if has_other_record and compared is not None:
        return StoredPart(compared, is_certain=False)
    return StoredPart(runs, is_certain=True)


async def find_stored(
    source: Target, topic: str, receiver: Target, name: str, announcement: CopyCheckpoint
) -> dict[int, StoredPart]:
    """The announced records that the destination `name` has, by partition. Raises one of FAILURES."""
    destination = await known_topic(receiver, name)
    ends = await _quiet_ends(receiver, name, list(announcement.announced))
    log_starts = await offsets_at(receiver, destination, ends, EARLIEST)
    configs = await Admin(receiver.cluster).effective_configs(name, [TIMESTAMP_TYPE])
    keeps_times = configs.get(TIMESTAMP_TYPE) != "LogAppendTime"
    parts = {}
    for partition, runs in announcement.announced.items():
        announced = [run.source + index for run in runs for index in range(run.length)]
        read, written = range(announced[0], announced[-1] + 1), range(runs[0].destination, ends[partition])
        if written:
            originals = await _contents(source, topic, partition, read, with_times=keeps_times)
            copies = await _contents(receiver, name, partition, written, with_times=keeps_times)
            tail = PartitionTail(written, log_starts[partition], copies)
            parts[partition] = stored_part(announced, originals, tail)
    return parts


async def _quiet_ends(receiver: Target, name: str, partitions: Sequence[int]) -> dict[int, int]:
    """The partitions' ends, once they stand still. A fenced run may still be writing its last portion."""
    destination, now = await known_topic(receiver, name), asyncio.get_running_loop().time
    ends = await offsets_at(receiver, destination, partitions, LATEST)
    deadline = now() + receiver.timeout
    while True:
        await asyncio.sleep(QUIET_SECONDS)
        earlier, ends = ends, await offsets_at(receiver, destination, partitions, LATEST)
        if ends == earlier:
            return ends
        if now() >= deadline:
            reason = f"the destination {name} keeps taking writes, so an interrupted copy cannot continue"
            raise OperationError(FailureKind.CONFLICT, reason, "Stop its producers, and copy again.")


async def _contents(
    target: Target, topic: str, partition: int, offsets: range, *, with_times: bool
) -> dict[int, int]:
    """A hash of each record by its offset. Aborted records count, because they take offsets too."""
    query = RecordQuery(topic, cursor=format_cursor({partition: offsets}), uncommitted=True)
    scan = await TopicScan.prepare(target, query)
    require_online(topic, scan.resolved.offline)
    contents = {}
    async with aclosing(scan.matches()) as steps:
        async for matches in steps:
            for _, (offset, timestamp, key, value, headers) in matches:
                contents[offset] = hash(repr((timestamp if with_times else None, key, value, headers)))
    return contents

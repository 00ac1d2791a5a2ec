"""Finds the records that other producers have written before or between the records of a copy.

A copy's journal lists its *runs*: the ranges of offsets that the copy has written in a destination. Offsets
outside of the runs are *gaps*. A gap may hold only transaction markers, or else records of other producers.
A consumer group that is moved to its translated offset must not skip such records.

On the way back from a mirror, the destination may have some of the source's records already. The copy leaves
them out, and the journal lists them as *carried*.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import aclosing

import msgspec

from kafkawire.private.copy_journal import CopyCheckpoint, OffsetRun, OffsetSet
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, offsets_at
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.admin.operations.topics.offsets import LATEST
from kraft.client.cluster import CachedTopic


class _DestinationPartition(msgspec.Struct):
    """What the journal tells about one partition of a destination."""

    gaps: list[range] = []
    """The gaps that may hold other records. The first is the one before the first run, and may be empty."""
    end: int = 0
    """The offset after the last run."""
    markers: int = 0
    """The number of offsets from `end` on that the commit of the last run has taken."""
    carried: list[OffsetRun] | None = None

    def unread_gaps(self, stop: int, read_at_source: int) -> Iterator[range]:
        """The parts of the gaps whose records a group has not read at the source, as carried records."""
        gaps = list(self.gaps)
        already_read = OffsetSet()
        if self.carried is not None:
            # A translated offset may lie behind carried records, and so behind the last run.
            gaps.append(range(self.end, stop))
            for run in self.carried:
                if run.source < read_at_source:
                    read_length = min(run.length, read_at_source - run.source)
                    already_read.add([run._replace(length=read_length)])
        for gap in gaps:
            yield from already_read.missing_in(gap)


class OtherRecords:
    """The gaps that a copy's runs leave in the destinations.

    Without `exactly_once`, a gap between runs may hold the copy's own repeated records, and is ignored.
    """

    def __init__(self, receiver: Target, *, exactly_once: bool) -> None:
        self._receiver = receiver
        self._exactly_once = exactly_once
        self._partitions: dict[PartitionKey, _DestinationPartition] = defaultdict(_DestinationPartition)
        self._with_marker: set[str] = set()
        """The topics whose next entry stands for records that end with a transaction marker.

        That is not so for a topic's first entry, whose runs are those of a mirror. Nor is it so for the entry
        that follows an announcement, because announced records end without a marker.
        """

    def add(self, topic: str, entry: CopyCheckpoint) -> None:
        """Take the next journal entry of the copy to `topic`."""
        if entry.announced:
            self._with_marker.discard(topic)
            return
        for index, runs in entry.runs.items():
            partition = self._partitions[topic, index]
            for run in runs:
                self._add_run(partition, run)
            partition.markers = 1 if topic in self._with_marker else 0
        for index, runs in entry.carried.items():
            partition = self._partitions[topic, index]
            if partition.carried is None:
                partition.carried = []
            partition.carried += runs
        self._with_marker.add(topic)

    def _add_run(self, partition: _DestinationPartition, run: OffsetRun) -> None:
        gap = range(partition.end, run.destination)
        is_first_run = not partition.gaps
        has_more_than_markers = len(gap) > partition.markers
        if is_first_run or (self._exactly_once and has_more_than_markers):
            partition.gaps.append(gap)
        partition.end = run.destination + run.length
        partition.markers = 0

    async def require_none(self, key: PartitionKey, skipped: range, read_at_source: int = 0) -> None:
        """Raise OperationError if a group would skip another producer's record.

        The group has read the source's records before `read_at_source`, which may include carried records.
        """
        topic, partition = key
        for gap in self._partitions[key].unread_gaps(skipped.stop, read_at_source):
            skipped_part = range(max(gap.start, skipped.start), min(gap.stop, skipped.stop))
            if not skipped_part:
                continue
            offset = await self._first_record(key, skipped_part)
            if offset is not None:
                raise OperationError(
                    FailureKind.CONFLICT,
                    f"the group would skip offset {offset} of {topic}-{partition}, "
                    "which this copy did not write",
                    "Let the group continue reading, "
                    f"or move the group to {skipped.stop} with `kraft groups reset`.",
                )

    async def are_behind(
        self, topic: CachedTopic, last_runs: Mapping[int, OffsetRun], carried_ends: Mapping[int, int]
    ) -> bool:
        """Whether a committed record lies behind a copy's last runs, and behind the carried records."""
        ends = await offsets_at(self._receiver, topic, range(len(topic.partitions)), LATEST, stable=True)
        behind_copy = {}
        for partition, end in ends.items():
            last_run = last_runs.get(partition)
            copied_end = 0 if last_run is None else last_run.destination + last_run.length
            carried_end = carried_ends.get(partition, 0)
            behind_copy[partition] = range(max(copied_end, carried_end), end)
        cursor = format_cursor(behind_copy)
        if cursor is None or not self._exactly_once:
            return False
        scan = await TopicScan.prepare(self._receiver, RecordQuery(topic.name, limit=1, cursor=cursor))
        steps = [matches async for matches in scan.matches()]
        return any(steps)

    async def _first_record(self, key: PartitionKey, offsets: range) -> int | None:
        """The first offset with a committed record, or the first offset that an open transaction hides."""
        topic, partition = key
        query = RecordQuery(topic, limit=1, stable_only=True, cursor=format_cursor({partition: offsets}))
        scan = await TopicScan.prepare(self._receiver, query)
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for _, record in matches:
                    return record.offset
        first_hidden = max(offsets.start, scan.resolved.ends[partition])
        return first_hidden if first_hidden in offsets else None

"""Finds the records that other producers have written before or between the records of a copy."""

from collections.abc import Mapping
from contextlib import aclosing

from kafkawire.private.copy_journal import CopyCheckpoint, OffsetRun, OffsetSet
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.records.query import RecordQuery
from kraft.admin.operations.records.scanning.ranges import format_cursor, offsets_at
from kraft.admin.operations.records.scanning.scan import TopicScan
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.admin.operations.topics.offsets import LATEST
from kraft.client.cluster import CachedTopic


class OtherRecords:
    """The gaps that a copy's runs leave in the destinations.

    Without `exactly_once`, a gap between runs may hold the copy's own repeated records, and is ignored.
    """

    def __init__(self, receiver: Target, *, exactly_once: bool) -> None:
        self._receiver = receiver
        self._exactly_once = exactly_once
        self._gaps: dict[PartitionKey, list[range]] = {}
        self._ends: dict[PartitionKey, int] = {}
        self._markers: dict[PartitionKey, int] = {}
        """The offsets that the commit of a partition's last run has taken."""
        self._carried: dict[PartitionKey, list[OffsetRun]] = {}
        self._begun: set[str] = set()
        self._announcing: set[str] = set()
        """The topics whose last entry is an announcement. The announced records end without a marker."""

    def add(self, topic: str, entry: CopyCheckpoint) -> None:
        """Take the next journal entry of the copy to `topic`."""
        if entry.announced:
            self._announcing.add(topic)
            return
        # A first entry's runs are those of a mirror.
        has_marker = topic in self._begun and topic not in self._announcing
        for partition, runs in entry.runs.items():
            key = topic, partition
            for index, run in enumerate(runs):
                gap = range(self._ends.get(key, 0), run.destination)
                markers = 0 if index else self._markers.get(key, 0)
                if key not in self._gaps or (self._exactly_once and len(gap) > markers):
                    self._gaps.setdefault(key, []).append(gap)
                self._ends[key] = run.destination + run.length
            self._markers[key] = int(has_marker)
        for partition, runs in entry.carried.items():
            self._carried.setdefault((topic, partition), []).extend(runs)
        self._announcing.discard(topic)
        self._begun.add(topic)

    async def require_none(self, key: PartitionKey, skipped: range, read_at_source: int = 0) -> None:
        """Raise OperationError if a group would skip another producer's record.

        The group has read the source's records before `read_at_source`, which may include carried records.
        """
        topic, partition = key
        already_read = OffsetSet()
        for run in self._carried.get(key, ()):
            if run.source < read_at_source:
                already_read.add([run._replace(length=min(run.length, read_at_source - run.source))])
        behind_last_run = range(self._ends.get(key, 0), skipped.stop if key in self._carried else 0)
        gaps = (*self._gaps.get(key, ()), behind_last_run)
        for gap in (part for whole in gaps for part in already_read.missing_in(whole)):
            offsets = range(max(gap.start, skipped.start), min(gap.stop, skipped.stop))
            if offsets and (offset := await self._first_record(key, offsets)) is not None:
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
        copied = {partition: run.destination + run.length for partition, run in last_runs.items()}
        for partition, end in carried_ends.items():
            copied[partition] = max(end, copied.get(partition, 0))
        cursor = format_cursor(
            {partition: range(copied.get(partition, 0), end) for partition, end in ends.items()}
        )
        if cursor is None or not self._exactly_once:
            return False
        scan = await TopicScan.prepare(self._receiver, RecordQuery(topic.name, limit=1, cursor=cursor))
        return any([matches async for matches in scan.matches()])

    async def _first_record(self, key: PartitionKey, offsets: range) -> int | None:
        """The first offset with a committed record, or the first offset that an open transaction hides."""
        topic, partition = key
        query = RecordQuery(topic, limit=1, cursor=format_cursor({partition: offsets}))
        scan = await TopicScan.prepare(self._receiver, query)
        async with aclosing(scan.matches()) as steps:
            async for matches in steps:
                for _, record in matches:
                    return record.offset
        hidden = max(offsets.start, scan.resolved.ends[partition])
        return hidden if hidden in offsets else None

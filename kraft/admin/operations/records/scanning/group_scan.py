"""Reads topics as a member of a consumer group, with the SDK's reader, which also commits."""

import math
from collections.abc import AsyncGenerator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from kafkawire.records import DecodedRecord
from kraft.admin.operations.coordinators import Coordinators
from kraft.admin.operations.errors import invalid, translated
from kraft.admin.operations.groups.offsets import fetch_offsets
from kraft.admin.operations.records.known_topics import known_topic
from kraft.admin.operations.records.query import BEGINNING, END, RecordQuery
from kraft.admin.operations.records.scanning.range_reader import ENDLESS, STEP_RECORDS
from kraft.admin.operations.records.scanning.ranges import format_cursor, require_online
from kraft.admin.operations.records.scanning.several import ReadRecord, TopicsScan, decoded
from kraft.admin.operations.target import Target
from kraft.client.coordinators import CoordinatorType

if TYPE_CHECKING:
    from kraft.sdk.reading.records import ConsumerRecord
    from kraft.sdk.serializers import PlainKey

_POLL_SECONDS: Final = 0.5


async def at_group_offsets(target: Target, group: str, queries: Sequence[RecordQuery]) -> list[RecordQuery]:
    """The queries from the group's offsets on. A query's start holds where the group has no offset.

    Raises OperationError for a range that a group cannot read.
    """
    for query in queries:
        if query.partitions or query.last or query.until != END or query.start not in (BEGINNING, END):
            reason = "a group reads all partitions from its committed offsets on"
            raise invalid(reason, "Leave out the range, or move the offsets with `kraft groups reset`.")
    with translated():
        found = await fetch_offsets(Coordinators(target, CoordinatorType.GROUP), {group: "classic"})
    committed = {
        key: stored.offset for key, stored in found.require(group).items() if stored.offset is not None
    }
    resumed = []
    for query in queries:
        default = 0 if query.start == BEGINNING else ENDLESS - 1
        ranges = {
            partition.index: range(committed.get((query.topic, partition.index), default), ENDLESS)
            for partition in (await known_topic(target, query.topic)).partitions
        }
        resumed.append(replace(query, cursor=format_cursor(ranges)))
    return resumed


class GroupScan(TopicsScan):
    """Shares the partitions with the group's other members. The scans only filter and decode.

    A list of records counts as handled when the caller asks for the next list. Records that the filter
    rejects count as handled too.
    """

    def __init__(self, target: Target, group: str, planned: TopicsScan) -> None:
        super().__init__(planned.scans)
        self._target = target
        self.group = group
        self._by_topic = {scan.decoder.query.topic: scan for scan in self.scans}
        self._is_waiting = False
        if not self.scans[0].decoder.query.follow:
            for topic, scan in self._by_topic.items():
                require_online(topic, scan.resolved.offline)

    @property
    def done(self) -> int:
        """An estimate: other members read some of the offsets."""
        return min(self.scanned, self.total)

    @property
    def following(self) -> bool:
        """Whether the member has had to wait for new records."""
        return self._is_waiting

    async def records(self) -> AsyncGenerator[list[ReadRecord]]:
        """Join, yield lists of records, commit and leave. Raises OperationError."""
        query = self.scans[0].decoder.query
        with translated():
            async with self._target.client.read(
                list(self._by_topic),
                group=self.group,
                until_end=not query.follow,
                auto_offset_reset="earliest" if query.start == BEGINNING else "latest",
                isolation_level="read_uncommitted" if query.uncommitted else "read_committed",
                deliver_delayed=False,
                stable_only=query.stable_only,
            ) as reader:
                # No poll takes more records than may still match, so no commit passes the limit.
                while room := min(STEP_RECORDS, self._limit - self.matched):
                    polled = await reader.poll(_POLL_SECONDS if query.follow else math.inf, room)
                    if not polled and not query.follow:
                        break
                    self._is_waiting |= not polled and bool(reader.assignment)
                    records = await self._matching(polled)
                    self._require_complete()  # before a commit passes a record that the filter cannot decode
                    self.matched += len(records)
                    yield records
                    if not query.follow:  # an interrupted job would commit nothing
                        await reader.commit()
                await reader.commit()
        for scan in self.scans:
            scan.is_over = True
        yield []

    async def _matching(self, polled: list[ConsumerRecord[PlainKey, bytes]]) -> list[ReadRecord]:
        records = []
        for (topic, partition), run in groupby(polled, lambda record: record.topic_partition):
            scan = self._by_topic[topic]
            stored = [
                DecodedRecord(
                    record.offset, record.timestamp, record.raw_key, record.raw_value, list(record.headers)
                )
                for record in run
            ]
            records += await decoded(
                scan.decoder, [(partition, record) for record in await scan.sift(stored)]
            )
        return records

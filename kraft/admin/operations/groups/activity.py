"""Finds the time of a group's last activity, which no request of Kafka's protocol tells.

A coordinator writes each commit and each change of members to `__consumer_offsets`. The key of such a record
has a type (int16), and then the group's id (int16 length, UTF-8). The partition is read from its end.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import aclosing
from typing import Final

from msgspec.structs import replace

from kafkawire.coordinator_keys import partition_of
from kafkawire.errors import ErrorCode
from kraft.admin.operations.errors import OperationError, denial, translated
from kraft.admin.operations.groups.members import SHARE
from kraft.admin.operations.groups.progress import GroupDetails
from kraft.admin.operations.records.scanning.range_reader import RangeReader, ReadTrail, fetch_size
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import OFFSETS_TOPIC, require_topic
from kraft.admin.operations.topics.offsets import EARLIEST, LATEST, list_offsets
from kraft.process.clock import SystemClock

MAX_RECORDS: Final = 1_000_000
_FIRST_WINDOW: Final = 1000


async def idle_groups(
    target: Target, groups: Sequence[GroupDetails], idle_ms: int
) -> tuple[list[GroupDetails], tuple[str, ...]]:
    """The groups that are known to be idle for this long, and the gap if some groups may be."""
    timed = [group for group in await with_idle_times(target, groups) if not group.is_active]
    found = [group for group in timed if group.idle_ms is not None and group.idle_ms >= idle_ms]
    unknown = sum(
        group.idle_ms is None or (group.idle_is_minimum and group.idle_ms < idle_ms) for group in timed
    )
    gap = f"the last activity of {counted(unknown, 'group')} was not found in {OFFSETS_TOPIC}"
    return found, (gap,) if unknown else ()


async def with_idle_times(
    target: Target, groups: Sequence[GroupDetails], max_records: int = MAX_RECORDS
) -> list[GroupDetails]:
    """Add `idle_ms` to the groups without members. Needs READ on OFFSETS_TOPIC; raises OperationError.

    The search ends after about `max_records`. A group that was not found by then gets a minimum.
    """
    idle = {details.group_id for details in groups if not details.is_active and details.type != SHARE}
    if not idle:
        return list(groups)
    try:
        topic = await require_topic(target, OFFSETS_TOPIC)
    except OperationError as error:
        if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:  # DESCRIBE alone would not suffice
            raise denial(error.code, "READ", f"idle times are read from {OFFSETS_TOPIC}") from error
        raise
    homes = {name: partition_of(name, len(topic.partitions)) for name in idle}
    keys = sorted({(OFFSETS_TOPIC, index) for index in homes.values()})
    starts = (await list_offsets(target, [topic], EARLIEST, partitions=keys)).complete()
    ends = (await list_offsets(target, [topic], LATEST, partitions=keys)).complete()
    search = _ActivitySearch(homes, {key[1]: range(starts[key], ends[key]) for key in keys})
    reader = RangeReader(target, topic, fetch_size(len(keys)), ReadTrail(), uncommitted=True)
    async with aclosing(reader):
        with translated():
            await search.run(reader, max_records)
    now_ms = SystemClock().wall_ms()

    def timed(group: GroupDetails) -> GroupDetails:
        exact = search.latest.get(group.group_id.encode())
        since = search.oldest.get(homes[group.group_id]) if exact is None else exact
        if since is None:
            return group
        return replace(group, idle_ms=max(0, now_ms - since), idle_is_minimum=exact is None)

    return [timed(group) if group.group_id in idle else group for group in groups]


class _ActivitySearch:
    """Reads growing windows of offsets, the newest first.

    `latest` has the time of each found group, and `oldest` the earliest time read in each partition.
    """

    def __init__(self, homes: Mapping[str, int], unread: Mapping[int, range]) -> None:
        self.latest: dict[bytes, int] = {}
        self.oldest: dict[int, int] = {}
        self._homes = {name.encode(): index for name, index in homes.items()}
        self._unread = dict(unread)
        self._count = 0

    async def run(self, reader: RangeReader, max_records: int) -> None:
        window = _FIRST_WINDOW
        while self._count < max_records:
            wanted = {index for name, index in self._homes.items() if name not in self.latest}
            if not (chosen := [index for index in wanted if self._unread[index]]):
                return
            for index in chosen:
                reader.read(index, self._unread[index][-window:])
                self._unread[index] = self._unread[index][:-window]
            while reader.unread:
                for part in await reader.poll():
                    for records in part.steps():
                        for record in records:
                            self._take(part.partition, record.key, record.value, record.timestamp)
                        await asyncio.sleep(0)
            window *= 2

    def _take(self, partition: int, key: bytes | None, value: bytes | None, timestamp_ms: int) -> None:
        self._count += 1
        self.oldest[partition] = min(timestamp_ms, self.oldest.get(partition, timestamp_ms))
        if key is not None and value is not None:  # a tombstone is the coordinator's own housekeeping
            name = key[4 : 4 + int.from_bytes(key[2:4])]
            if name in self._homes:
                self.latest[name] = max(timestamp_ms, self.latest.get(name, timestamp_ms))

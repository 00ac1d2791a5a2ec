"""Finds the first record at or after given offsets, with few and small Fetch requests.

A request names a partition only once, so the offsets of one partition take turns. A broker sends only whole
batches. A partition whose next batch was too large is therefore asked again for more bytes.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.fetch import FetchPartition, FetchRequest, FetchResult
from kafkawire.frequent.fetch_client import FetchResponse, Received
from kraft.admin.operations.requests import ask_brokers
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import PartitionKey
from kraft.client.cluster import CachedTopic
from kraft.client.consuming.decoding import split_batches
from kraft.client.consuming.lazy_records import LazyRecords

MAX_ROUNDS: Final = 32
_FIRST_SIZE: Final = 4096
_GROWTH: Final = 8


class LogPosition(NamedTuple):
    """An offset in a partition."""

    topic: str
    partition: int
    offset: int


class FirstUnread(NamedTuple):
    """No consumer gets a record before `offset`. `timestamp_ms` is that of the record there, if known.

    If the record `is_held`, it begins an open transaction, so `read_committed` consumers wait there.
    """

    offset: int
    timestamp_ms: int | None = None
    is_held: bool = False


class _PartitionSearch:
    """The open questions about one partition. `cursors` has the next offset to read for each asked offset."""

    def __init__(self, leader: int) -> None:
        self.leader = leader
        self.cursors: dict[int, int] = {}
        self.end = 0
        self.size = _FIRST_SIZE
        self.is_undecided = False
        """Whether the next offset lies behind an open transaction, and so needs read_uncommitted."""

    @property
    def next_offset(self) -> int:
        return min(self.cursors.values())


class UnreadSearch:
    """One search, which reads about `max_bytes` at most. `ends` has the log's end for each position.

    The earlier positions are served first. `found` lacks a position after a failure, or beyond a limit.
    `denied` has the topics on which the caller lacks READ.
    """

    def __init__(
        self, target: Target, topics: Sequence[CachedTopic], ends: Mapping[LogPosition, int], max_bytes: int
    ) -> None:
        self.found: dict[LogPosition, FirstUnread] = {}
        self.denied: set[str] = set()
        self._target = target
        self._bytes_left = max_bytes
        self._open: dict[PartitionKey, _PartitionSearch] = {}
        partitions = {topic.name: topic.partitions for topic in topics}
        for (name, index, offset), end in ends.items():
            if index < len(partitions.get(name, ())) and (leader := partitions[name][index].leader) >= 0:
                search = self._open.setdefault((name, index), _PartitionSearch(leader))
                search.cursors[offset] = offset
                search.end = max(search.end, end)

    async def run(self) -> None:
        """Search, and begin no round after the time that one broker may take."""
        now = asyncio.get_running_loop().time
        deadline = now() + self._target.broker_timeout
        for _ in range(MAX_ROUNDS):
            if not self._open or self._bytes_left <= 0 or now() > deadline:
                break
            await self._round(committed_only=not all(search.is_undecided for search in self._open.values()))

    async def _round(self, *, committed_only: bool) -> None:
        wanted: dict[int, list[FetchPartition]] = {}
        room = self._bytes_left
        for (name, index), search in self._open.items():
            if room > 0 and search.is_undecided != committed_only:
                room -= search.size
                partition = FetchPartition(
                    topic=name,
                    partition=index,
                    current_leader_epoch=-1,
                    fetch_offset=search.next_offset,
                    last_fetched_epoch=-1,
                    log_start_offset=-1,
                    max_bytes=search.size,
                )
                wanted.setdefault(search.leader, []).append(partition)
        requests = {leader: _request(partitions, committed_only) for leader, partitions in wanted.items()}
        asked = await ask_brokers(self._target, ApiKey.FETCH, requests, FetchResponse)
        results = {
            (answer.topic, answer.partition): answer
            for got in asked.responses.values()
            for answer in got.results
        }
        for key in (
            (str(asked_partition.topic), asked_partition.partition)
            for led in wanted.values()
            for asked_partition in led
        ):
            result = results.get(key)
            if result is not None and result.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self.denied.add(key[0])
            try:
                if result is not None and not result.error_code and self._take(key, result, committed_only):
                    continue
            except KafkaError:
                pass  # a batch that cannot be decoded leaves the age unknown
            del self._open[key]

    def _take(self, key: PartitionKey, result: FetchResult, committed_only: bool) -> bool:
        """Answer the questions that a result covers; returns whether the partition needs another round."""
        search = self._open[key]
        first = self._open[key].next_offset
        assert isinstance(result.records, Received)
        self._bytes_left -= result.records.size
        decoded = split_batches(
            result.records.view, first, result.aborted, committed_only=committed_only, lazy=True
        )
        if decoded.next_offset == first:
            if committed_only and 0 <= result.last_stable_offset <= first:
                search.is_undecided = True
                return True
            search.size *= _GROWTH
            return first < result.high_watermark and search.size <= _GROWTH * self._bytes_left
        records = decoded.records
        assert isinstance(records, LazyRecords)
        for asked, cursor in list(search.cursors.items()):
            index = bisect_left(range(len(records)), cursor, key=records.offset)
            if index < len(records):
                record = records[index]
                timestamp_ms = record.timestamp if record.timestamp >= 0 else None
                is_held = record.offset == result.last_stable_offset
                answer = FirstUnread(record.offset, timestamp_ms, is_held)
            elif decoded.next_offset >= search.end:
                answer = FirstUnread(decoded.next_offset)
            else:
                search.cursors[asked] = max(cursor, decoded.next_offset)
                continue
            self.found[LogPosition(*key, asked)] = answer
            del search.cursors[asked]
        return bool(search.cursors)


def _request(partitions: list[FetchPartition], committed_only: bool) -> FetchRequest:
    size = min(sum(partition.max_bytes for partition in partitions), 2**31 - 1)
    return FetchRequest(
        replica_id=-1,
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=size,
        isolation_level=int(committed_only),
        session_id=0,
        session_epoch=-1,
        partitions=partitions,
        forgotten=[],
        rack_id="",
    )

"""A leader's replies to followers when its disk fails."""

from __future__ import annotations

import asyncio
import random

import pytest

from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.transport.before_0_5 import (
    fetch_to_wire,
)
from kraft.server.transport.handshake import Identity, PeerSession
from kraft.server.transport.messages import CallResult
from kraft.server.transport.server.link import Link
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.log import Log, LogSlice
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import FetchFrom, ReplicaFetch
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

LEADER, FOLLOWER = 1, 2
KEY = (bytes(16), 0)
NOW_MS = 1_700_000_000_000
RECORDS = 8
SEGMENT_BYTES = 220


class Leading:
    """A broker that leads a partition of several segments, and a follower's link to it."""

    def __init__(self) -> None:
        self.storage = MemoryStorage(random.Random(1))
        self.storage.make_directory("t-0")
        log = Log.open(self.storage, "t-0", LogConfig(segment_bytes=SEGMENT_BYTES), now_ms=NOW_MS)
        outbox = PendingWork(lambda: None)
        self.partition = LocalReplica("t", KEY, log, LEADER, ReplicationSettings(), outbox)
        image = PartitionImage((LEADER, FOLLOWER), (LEADER, FOLLOWER), LEADER, 0, 0)
        self.partition.update(image, lambda broker_id: 0, 0.0)
        self.append(RECORDS)
        self.failures: list[BaseException] = []
        self.server = FetchServer(self, SystemClock(), 1, self.failures.append, lambda _: None)  # type: ignore[arg-type]
        self.link = Link(PeerSession(bytes(16), b"", Identity(FOLLOWER, "a-cluster", "broker")), lambda: None)

    def append(self, count: int) -> None:
        for number in range(count):
            batch = build_batch([(NOW_MS, None, b"%d" % number)])
            self.partition.append(memoryview(bytearray(batch)), 1, 0.0, NOW_MS)

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partition if key == KEY else None

    up_to_date = by_key

    def fetch(self, offset: int) -> CallResult | asyncio.Future[CallResult]:
        asked = FetchFrom(*KEY, 0, offset, 0, 0)
        request = ReplicaFetch(FOLLOWER, 0, 0, 1, 60_000, 1 << 20, [asked], [])
        return self.server.calls.fetch(self.link, fetch_to_wire(request))


async def test_a_leader_that_can_not_read_its_log_says_so_and_fails() -> None:
    """Otherwise replication from this broker would stall for as long as it leads."""
    leading = Leading()
    leading.storage.fail_reads(RECORDS)
    with pytest.raises(StorageError):
        leading.fetch(0)
    assert [type(failure) for failure in leading.failures] == [StorageError]


async def test_a_leader_fails_if_its_disk_fails_while_a_follower_waits() -> None:
    leading = Leading()
    waiting = leading.fetch(RECORDS)
    assert isinstance(waiting, asyncio.Future)
    leading.append(RECORDS)
    leading.storage.fail_reads(RECORDS)
    with pytest.raises(StorageError):
        await waiting
    assert [type(failure) for failure in leading.failures] == [StorageError]


async def test_records_are_sent_at_once_or_when_they_arrive() -> None:
    leading = Leading()
    immediate = leading.fetch(0)
    assert isinstance(immediate, CallResult)
    waiting = leading.fetch(RECORDS)
    assert isinstance(waiting, asyncio.Future)
    leading.append(1)
    for reply in (immediate, await waiting):
        assert sum(records.size for records in reply.payload if isinstance(records, LogSlice)) > 0
    assert leading.failures == []


async def test_a_nudge_that_overtakes_its_fetch_ends_the_wait() -> None:
    """A bulk fetch travels on another connection than the nudge."""
    leading = Leading()
    leading.server.calls.nudge(leading.link, 1)
    assert isinstance(leading.fetch(RECORDS), CallResult)
    leading.server.calls.nudge(leading.link, 7)
    waiting = leading.fetch(RECORDS)
    assert isinstance(waiting, asyncio.Future), "the nudge was for another fetch"
    waiting.cancel()

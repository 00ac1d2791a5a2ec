"""A leader's replies to followers when its disk fails."""

import asyncio
import random
from collections.abc import AsyncIterator

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch
from kraft.process.clock import SystemClock
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import STREAM
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.log import Log
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import FetchFrom, FetchMode, StreamFetch, decode_reply, encode_fetch
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.transport.conftest import CLIENT_ID, SERVER_ID, Loopback
from tests.waiting import until

LEADER = SERVER_ID
FOLLOWER = CLIENT_ID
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
        self.loopback = Loopback()
        self.replies: asyncio.Queue[memoryview | Exception] = asyncio.Queue()

    def append(self, count: int) -> None:
        for number in range(count):
            batch = build_batch([(NOW_MS, None, b"%d" % number)])
            self.partition.append(memoryview(bytearray(batch)), 1, 0.0, NOW_MS)

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partition if key == KEY else None

    up_to_date = by_key

    async def fetch(self, offset: int) -> None:
        """Open the follower's stream, and ask for all records from `offset` on."""
        server = self.loopback.server()
        self.server.register(server.handlers)
        peer = await self.loopback.connect(await server.start("127.0.0.1", 0))
        asked = FetchFrom(*KEY, 0, offset, 0, 0, FetchMode.START)
        request = StreamFetch(FOLLOWER, 0, 0, 1, 60_000, 1 << 20, [asked], [], (), 1 << 20)
        peer.open_channel(STREAM, self.replies.put_nowait, self.replies.put_nowait).send(
            encode_fetch(request)
        )
        await until(lambda: FOLLOWER in self.server.fetched_at)

    async def outcome(self) -> memoryview | Exception:
        """The next records, or the stream's failure."""
        async with asyncio.timeout(self.loopback.timeout):
            while not isinstance(reply := await self.replies.get(), Exception):
                if records := decode_reply(reply)[1]:
                    return records
        return reply


@pytest.fixture
async def leading() -> AsyncIterator[Leading]:
    made = Leading()
    yield made
    await made.loopback.close()


async def check_failed(leading: Leading) -> None:
    error = await leading.outcome()
    assert isinstance(error, KafkaError)
    assert error.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert [type(failure) for failure in leading.failures] == [StorageError]


async def test_a_leader_that_can_not_read_its_log_says_so_and_fails(leading: Leading) -> None:
    """Otherwise replication from this broker would stall for as long as it leads."""
    leading.storage.fail_reads(RECORDS)
    await leading.fetch(0)
    await check_failed(leading)


async def test_a_leader_fails_if_its_disk_fails_while_a_follower_waits(leading: Leading) -> None:
    await leading.fetch(RECORDS)
    leading.append(RECORDS)
    leading.storage.fail_reads(RECORDS)
    await check_failed(leading)


@pytest.mark.parametrize("later", [0, 1])
async def test_records_are_sent_at_once_or_when_they_arrive(leading: Leading, later: int) -> None:
    await leading.fetch(RECORDS if later else 0)
    leading.append(later)
    assert isinstance(await leading.outcome(), memoryview)
    assert leading.failures == []

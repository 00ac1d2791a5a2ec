"""Offset commits for partitions that consumers learn of before the coordinator does."""

import asyncio
import itertools
import struct
import tracemalloc
from collections import Counter
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from coordinator.group.commands import CommitOffsets
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.headers import RequestHeader
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.groups import offset_commit
from kraft.server.broker.handlers.groups.offset_commit import OffsetCommitHandler
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.connection import SharedByConnections
from kraft.server.broker.network.dispatch import Request
from kraft.server.broker.network.request_memory import RequestMemory
from kraft.server.stepping.turns import Turns
from metadata.image import MetadataImage, PartitionImage, TopicImage, TopicsImage

BODY = b"".join(
    (
        struct.pack(">h1sih", 1, b"g", -1, 0),  # group, generation, member
        struct.pack(">qi", -1, 1),  # retention, number of topics
        struct.pack(">h1siiqh", 1, b"t", 1, 0, 5, 0),
    )
)
"""OffsetCommit 2: group g, topic t, partition 0, offset 5."""


TOPIC = TopicImage("t", UUID(int=7), (PartitionImage((1,), (1,), 1, 0, 0),))
TOPICS = TopicsImage.of([TOPIC])


class Connection:
    """Records the response."""

    def __init__(self) -> None:
        self.response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.released = False
        self.closed = False
        self.session = SimpleNamespace(principal="User:ANONYMOUS")
        self.shared = SharedByConnections(float, RequestMemory())

    def defer(self, *, hold: bool) -> Connection:
        self.released = not hold
        return self

    def keep_frame(self) -> None:
        pass

    def when_over(self, observer: Callable[[], None]) -> None:
        self.response.add_done_callback(lambda _: observer())

    def end_hold(self) -> None:
        self.released = True

    def send(self, parts: Sequence[bytes]) -> None:
        self.response.set_result(b"".join(parts))

    def respond(self, _slot: Connection, parts: Sequence[bytes]) -> None:
        self.send(parts)


class Groups:
    """Commits everything."""

    def submit(self, group_id: str, decide: Callable[..., Any]) -> asyncio.Future[tuple[ErrorCode, ...]]:
        assert group_id == "g"
        done: asyncio.Future[tuple[ErrorCode, ...]] = asyncio.get_running_loop().create_future()
        decide(SimpleNamespace(commit=lambda command, *_: self.commit(command, done.set_result)), 0, 0)
        return done

    def commit(self, command: CommitOffsets, on_reply: Callable[[Any], None]) -> None:
        on_reply(tuple(ErrorCode.NONE for _ in command.offsets))


class Replicas:
    """The replicas of a broker that has opened all its logs."""

    def __init__(self, metadata: MetadataCache) -> None:
        self._metadata = metadata

    @property
    def topics(self) -> TopicsImage:
        return self._metadata.image.topics


def begin(metadata: MetadataCache, every_topic: TopicsImage | None = None, body: bytes = BODY) -> Connection:
    connection = Connection()
    replicas = Replicas(metadata) if every_topic is None else SimpleNamespace(topics=every_topic)
    turns = Turns(itertools.count(step=0.0001).__next__)
    rights = SimpleNamespace(enabled=False)
    traffic = SimpleNamespace(errors=Counter())
    context = SimpleNamespace(
        metadata=metadata, replicas=replicas, groups=Groups(), turns=turns, rights=rights, traffic=traffic
    )
    header = RequestHeader(ApiKey.OFFSET_COMMIT, 2, 1, "test", 0)
    handler = OffsetCommitHandler(cast("BrokerContext", context))
    assert handler(Request(cast(Any, connection), header, memoryview(body))) is None
    return connection


def code_of(response: bytes) -> int:
    code: int = struct.unpack(">h", response[-2:])[0]
    return code


async def test_a_commit_waits_for_the_metadata_of_its_partition() -> None:
    metadata = MetadataCache()
    connection = begin(metadata)
    await asyncio.sleep(0)
    assert not connection.response.done()
    assert not connection.released, "what comes next on this connection must not overtake it"
    metadata.publish(MetadataImage(topics=TOPICS))
    assert code_of(await connection.response) == ErrorCode.NONE
    assert connection.released


async def test_offsets_are_committed_while_their_topics_logs_are_being_opened() -> None:
    connection = begin(MetadataCache(), every_topic=TOPICS)
    assert code_of(await connection.response) == ErrorCode.NONE


async def test_a_partition_whose_metadata_never_arrive_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offset_commit, "METADATA_TIMEOUT", 0.01)
    connection = begin(MetadataCache())
    assert code_of(await connection.response) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


async def test_a_long_commit_is_read_and_answered_in_steps() -> None:
    await begin(MetadataCache(), TOPICS, BODY + bytes(10_000)).response  # compiles the codec
    count = 10_000
    body = BODY[:-18] + struct.pack(">i", count) + BODY[-14:] * count
    tracemalloc.start()
    try:
        connection = begin(MetadataCache(), TOPICS, body)
        before = 0
        while not connection.response.done():
            await asyncio.sleep(0)
            assert tracemalloc.get_traced_memory()[1] - before < 300_000
            before = tracemalloc.get_traced_memory()[0]
            tracemalloc.reset_peak()
    finally:
        tracemalloc.stop()
    assert connection.response.result().endswith(struct.pack(">i", count) + bytes(6) * count)

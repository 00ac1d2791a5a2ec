"""What the configuration allows passes between nodes: the extremes are taken from the tables of keys."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from kafkawire.records import build_batch
from kraft.broker.peers.replica_fetch_answers import FetchServer
from kraft.broker.peers.replica_fetches import FETCH
from kraft.clock import SystemClock
from kraft.controller.endpoints import FEED_ITEM
from kraft.node import MAX_METADATA_BATCH
from kraft.quorum.config import MAX_CARRIED_BYTES
from kraft.transport import DEFAULT_LIMITS
from logstore.config import LogConfig
from logstore.disk.storage import LocalStorage
from logstore.log import Log
from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS
from metadata.configs.types import Between, ConfigKey, ConfigType
from metadata.image import PartitionImage
from replication.fetches.fetch_messages import FetchFrom, ReplicaFetch, ReplicaFetchReply
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings

INT_MAX = 2**31 - 1
CARRIED = re.compile(r"(?!queued\.)(.*\.)?(message|request|fetch|response)\.(.*\.)?bytes")
"""Keys that say how large something may be that goes from node to node."""
KEY = (bytes(16), 0)
NOW_MS = 1_700_000_000_000
HEADROOM = 64 * 1024


def largest(key: ConfigKey) -> int:
    """The largest value that the key accepts."""
    assert key.type is ConfigType.INT, key.name
    high = key.limits.high if isinstance(key.limits, Between) else None
    return INT_MAX if high is None else min(INT_MAX, int(high))


CARRIED_KEYS = [key for key in (*BROKER_KEYS.values(), *TOPIC_KEYS.values()) if CARRIED.fullmatch(key.name)]


def test_the_tables_have_the_keys_that_matter() -> None:
    names = {key.name for key in CARRIED_KEYS}
    assert names >= {
        *("max.message.bytes", "replica.fetch.max.bytes", "replica.fetch.response.max.bytes"),
        *("socket.request.max.bytes", "fetch.max.bytes"),
    }


@pytest.mark.parametrize("key", CARRIED_KEYS, ids=lambda key: str(key.name))
def test_a_message_can_carry_what_a_key_allows(key: ConfigKey) -> None:
    assert largest(key) <= DEFAULT_LIMITS.max_payload
    assert largest(key) <= DEFAULT_LIMITS.max_header


def test_what_goes_whole_fits_into_a_frame() -> None:
    assert DEFAULT_LIMITS.max_frame >= MAX_CARRIED_BYTES + HEADROOM
    assert DEFAULT_LIMITS.max_frame >= FEED_ITEM + MAX_METADATA_BATCH + HEADROOM
    assert DEFAULT_LIMITS.whole <= DEFAULT_LIMITS.max_frame
    assert DEFAULT_LIMITS.part + HEADROOM <= DEFAULT_LIMITS.max_frame


class Leading:
    """A broker that leads one partition, with its log on a real disk."""

    def __init__(self, directory: Path) -> None:
        storage = LocalStorage()
        config = LogConfig(max_message_bytes=INT_MAX)
        (directory / "leader").mkdir()
        log = Log.open(storage, str(directory / "leader"), config, now_ms=NOW_MS)
        self.partition = LocalReplica("t", KEY, log, 7, ReplicationSettings(), PendingWork(lambda: None))
        self.partition.update(PartitionImage((7, 3), (7, 3), 7, 0, 0), lambda broker_id: 0, 0.0)
        self.server = FetchServer(self, SystemClock(), 1, pytest.fail)  # type: ignore[arg-type]

    def up_to_date(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self.partition if key == KEY else None


@pytest.mark.parametrize("bulk", [False, True], ids=["link", "sendfile"])
async def test_the_largest_record_that_a_client_can_send_is_replicated(
    loopback: Any, tmp_path: Path, bulk: bool
) -> None:
    size = BROKER_KEYS["socket.request.max.bytes"].default
    assert isinstance(size, int)
    leading = Leading(tmp_path)
    batch = build_batch([(NOW_MS, None, bytes(size - 1000))])
    leading.partition.append(memoryview(bytearray(batch)), 1, 0.0, NOW_MS)
    server = loopback.server()
    server.handlers.handle(FETCH, leading.server.fetch)
    peer = await loopback.connect(await server.start("127.0.0.1", 0))

    request = ReplicaFetch(3, 0, 0, 1, 0, 1 << 20, [FetchFrom(*KEY, 0, 0, -1, 0)], [])
    answer = await peer.call(FETCH, request.to_wire(), timeout=loopback.patience, bulk=bulk)
    (fetched,) = ReplicaFetchReply.from_wire(answer.value).partitions
    assert fetched.size == len(batch) == len(answer.payload)
    (tmp_path / "follower").mkdir()
    config = LogConfig(max_message_bytes=INT_MAX)
    copy = Log.open(LocalStorage(), str(tmp_path / "follower"), config, now_ms=NOW_MS)
    assert copy.append_as_follower(answer.payload).last_offset == 0
    assert loopback.mistakes == []

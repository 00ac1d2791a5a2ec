"""Serving and rejecting repair requests from a replica with corrupt batches."""

import random
from typing import Any

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import build_batch, headers
from kraft.server.broker.replication.replica_copies import CopyReply, CopyServer
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.disk.storage import StorageError
from logstore.log import Log
from logstore.steps import run
from replication.outbox import PendingWork
from replication.partition import LocalReplica
from replication.settings import ReplicationSettings
from tests.rotten_logs import verify_all

NOW_MS = 1_700_000_000_000
KEY = (bytes(15) + b"\x01", 0)
COMMITTED = 8


class Fixture:
    """A replica with ten batches, eight of them committed, and its request handler."""

    def __init__(self) -> None:
        self.storage = MemoryStorage(random.Random(1))
        self.log = Log.open(self.storage, "data/t-0", LogConfig(segment_bytes=300), now_ms=NOW_MS)
        for _ in range(10):
            self.log.append_as_leader(build_batch([(NOW_MS, None, b"x" * 40)]), 0, NOW_MS)
        partition = LocalReplica(
            "t", KEY, self.log, 1, ReplicationSettings(), PendingWork(lambda: None), high_watermark=COMMITTED
        )
        self.failures: list[BaseException] = []
        replicas: Any = self
        self._partitions = {KEY: partition}
        self.server = CopyServer(replicas, self.failures.append)

    def by_key(self, key: tuple[bytes, int]) -> LocalReplica | None:
        return self._partitions.get(key)

    def ask(self, *asked: Any) -> Any:
        link: Any = None
        return self.server.copy(link, list(asked))


@pytest.fixture
def serving() -> Fixture:
    return Fixture()


def test_all_batches_are_given_piece_by_piece_also_above_the_high_watermark(serving: Fixture) -> None:
    offset = 0
    found = []
    while offset < 10:
        reply = serving.ask(*KEY, offset, 10)
        (part,) = reply.payload
        found += [header.base_offset for _, header in headers(part.bytes())]
        copied = CopyReply.from_wire(reply.value)
        assert copied.next_offset > offset
        offset = copied.next_offset
    assert found == list(range(10))


def test_where_nothing_is_left_the_reply_goes_on_behind_it(serving: Fixture) -> None:
    reply = serving.ask(*KEY, 4, 4)
    assert (reply.value, [part.size for part in reply.payload]) == ([4, []], [0])


@pytest.mark.parametrize(
    ("asked", "code"),
    [
        ((*KEY, 10, 11), ErrorCode.POSITION_OUT_OF_RANGE),
        ((*KEY, -1, COMMITTED), ErrorCode.OFFSET_OUT_OF_RANGE),
        ((KEY[0], 1, 0, 1), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ((bytes(16), 0, 0, 1), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
        ((*KEY, 0), ErrorCode.INVALID_REQUEST),
        (("t", 0, 0, 1), ErrorCode.INVALID_REQUEST),
        ((*KEY, "0", 1), ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_request_that_cannot_be_served_is_refused(
    serving: Fixture, asked: tuple[Any, ...], code: ErrorCode
) -> None:
    with pytest.raises(KafkaError) as refused:
        serving.ask(*asked)
    assert refused.value.code == code
    assert not serving.failures


def refusal(serving: Fixture, offset: int, up_to: int) -> ErrorCode:
    with pytest.raises(KafkaError) as refused:
        serving.ask(*KEY, offset, up_to)
    return refused.value.code


def test_a_corrupt_batch_counts_as_missing_only_once_it_is_verified(serving: Fixture) -> None:
    serving.storage.flip_bit(f"data/t-0/{0:020d}.log", 8 * 80)
    serving.log.integrity.mark_all_unchecked()
    assert refusal(serving, 0, COMMITTED) == ErrorCode.OFFSET_NOT_AVAILABLE
    verify_all(serving.log, run)
    assert refusal(serving, 0, COMMITTED) == ErrorCode.CORRUPT_MESSAGE


def test_a_batch_with_a_higher_offset_is_not_copied_in_place_of_its_successor(serving: Fixture) -> None:
    serving.storage.flip_bit(f"data/t-0/{0:020d}.log", 8 * 7 + 7)  # 0 becomes 1
    serving.log.integrity.mark_all_unchecked()
    verify_all(serving.log, run)
    assert refusal(serving, 0, COMMITTED) == ErrorCode.CORRUPT_MESSAGE
    (found,) = serving.ask(*KEY, 1, COMMITTED).payload
    assert found.position == found.size


def test_a_batch_that_claims_to_go_on_past_the_end_is_not_passed_over(serving: Fixture) -> None:
    """The requester would treat the batch as compacted and drop it permanently."""
    serving.storage.flip_bit(f"data/t-0/{0:020d}.log", 8 * 25)  # a bit of the batch's last offset
    serving.log.integrity.mark_all_unchecked()
    assert refusal(serving, 0, 1) == ErrorCode.OFFSET_NOT_AVAILABLE


@pytest.mark.parametrize("value", [4, [4], ["4", []], [4, False], [4, 1]])
def test_a_malformed_reply_is_refused(value: Any) -> None:
    with pytest.raises(KafkaError) as refused:
        CopyReply.from_wire(value)
    assert refused.value.code == ErrorCode.INVALID_REQUEST  # CORRUPT_MESSAGE would prove a lack


def test_a_disk_failure_is_reported(serving: Fixture) -> None:
    serving.log.integrity.mark_all_unchecked()
    serving.storage.fail_reads()
    with pytest.raises(StorageError):
        serving.ask(*KEY, 0, COMMITTED)
    assert len(serving.failures) == 1

"""Transaction markers for `__consumer_offsets` when the group coordinator is not ready."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from coordinator.decision import TransactionMarker, TransactionOwner
from coordinator.transaction.marker_queue import Marker
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kraft.process.clock import Clock
from kraft.server.broker.transactions.markers import COMMIT_TIMEOUT, MarkerWriter
from metadata.image import CONSUMER_OFFSETS
from replication.replicas import Replicas
from tests.replication.conftest import WALL_MS, Bench


class AllLocal:
    """Reports every partition as local."""

    def find(self, topic: str, index: int) -> Any:
        return (topic, index)


class Refusing:
    """A group coordinator that refuses each marker."""

    def __init__(self, code: ErrorCode) -> None:
        self._code = code

    def partition_of(self, group_id: str) -> int:
        raise NotImplementedError(group_id)

    def complete(self, index: int, marker: TransactionMarker) -> asyncio.Future[None]:
        del index, marker
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        future.set_exception(KafkaError(self._code))
        return future


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (ErrorCode.NOT_COORDINATOR, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_PRODUCER_EPOCH),
        (ErrorCode.TRANSACTION_COORDINATOR_FENCED, ErrorCode.TRANSACTION_COORDINATOR_FENCED),
    ],
)
async def test_a_marker_sender_gets_no_coordinator_errors(code: ErrorCode, expected: ErrorCode) -> None:
    def fail(failure: BaseException) -> None:
        raise failure

    writer = MarkerWriter(cast("Replicas", AllLocal()), Refusing(code), cast("Clock", None), fail)
    marker = Marker(TransactionOwner(9, 0), ControlType.ABORT, 0, ((CONSUMER_OFFSETS, 3),))
    assert await writer.write([marker]) == [[expected]]


async def test_the_markers_of_a_large_transaction_are_written_in_steps(make_replica: Any, clock: Any) -> None:
    replica = make_replica("orders")
    replica.lead()
    replicas: Any = SimpleNamespace(find=lambda *_: replica.partition)
    writer = MarkerWriter(replicas, Refusing(ErrorCode.NOT_COORDINATOR), clock, pytest.fail)
    partitions = tuple(("orders", index) for index in range(300))
    writing = asyncio.create_task(
        writer.write([Marker(TransactionOwner(9, 0), ControlType.ABORT, 0, partitions)])
    )
    await asyncio.sleep(0)
    assert 0 < replica.partition.log.end_offset < 300
    assert await writing == [[ErrorCode.NONE] * 300]


def begin_marker(bench: Bench) -> Any:
    clock: Any = SimpleNamespace(monotonic=lambda: bench.now, wall_ms=lambda: WALL_MS)
    writer = MarkerWriter(bench.brokers[1].replicas, Refusing(ErrorCode.NOT_COORDINATOR), clock, pytest.fail)
    return writer.begin([Marker(TransactionOwner(9, 0), ControlType.ABORT, 0, (("t", 0),))])


async def test_a_marker_that_is_committed_at_once_needs_no_task() -> None:
    bench = Bench()
    bench.create((1,))
    assert begin_marker(bench) == [[ErrorCode.NONE]]


@pytest.mark.parametrize(
    ("waited", "code"),
    [(COMMIT_TIMEOUT - 1, ErrorCode.NONE), (COMMIT_TIMEOUT + 1, ErrorCode.REQUEST_TIMED_OUT)],
)
async def test_a_marker_waits_for_its_followers_until_the_timeout(waited: float, code: ErrorCode) -> None:
    bench = Bench()
    bench.create((1, 2))
    written = begin_marker(bench)
    leader = bench.partition(1)
    leader.purgatory.expire(leader, bench.now + waited)
    bench.fetch(2, 1, times=2)
    assert await written == [[code]]


class BusyTwice(Refusing):
    """A group coordinator whose own batches go first, although its log is idle."""

    calls = 0

    def complete(self, index: int, marker: TransactionMarker) -> Any:
        self.calls += 1
        return None if self.calls <= 2 else super().complete(index, marker)


async def test_a_marker_waits_for_the_batches_of_the_group_coordinator(make_replica: Any, clock: Any) -> None:
    replica = make_replica("offsets")
    replicas: Any = SimpleNamespace(find=lambda *_: replica.partition)
    writer = MarkerWriter(replicas, BusyTwice(ErrorCode.INVALID_PRODUCER_EPOCH), clock, pytest.fail)
    marker = Marker(TransactionOwner(9, 0), ControlType.ABORT, 0, ((CONSUMER_OFFSETS, 3),))
    assert await writer.write([marker]) == [[ErrorCode.INVALID_PRODUCER_EPOCH]]

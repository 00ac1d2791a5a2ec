"""A reassignment gives a leader a new epoch. An error would make its producers write twice."""

import asyncio

import pytest

from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from replication.follower import OfflineRole
from replication.partition import LocalReplica
from tests.produce_requests import CLOCK, OwnHandler, RecordingConnection, give_to, led_partition
from tests.served_logs import finish_changes, serve

LARGE = 500


def batch(size: int) -> bytes:
    return build_batch([(CLOCK.wall_ms(), None, bytes(size))])


def served(topic: str) -> LocalReplica:
    replica = led_partition(topic)
    serve(replica.log, LARGE)
    return replica


async def let_requests_run() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def finish_write(replica: LocalReplica) -> None:
    """End the queued write, and give the replica its postponed role, as a broker does."""
    finish_changes(replica.log)
    if replica.postponed_image is not None:
        replica.update(replica.postponed_image, lambda _: 1, CLOCK.monotonic())
    await let_requests_run()


def acknowledge_all(replica: LocalReplica) -> None:
    log = replica.log
    last_epoch = log.epoch_at(log.end_offset - 1)
    replica.fetched_by(2, 1, replica.leader_epoch, log.end_offset, last_epoch, CLOCK.monotonic())


async def outcomes(*connections: RecordingConnection) -> list[tuple[int, int]]:
    return [
        (result.error_code, result.base_offset) for sent in connections for result in await sent.results()
    ]


@pytest.fixture
async def three_requests() -> tuple[LocalReplica, list[RecordingConnection]]:
    """The first batch awaits its follower, a thread writes the second, and the third awaits that write."""
    replica = served("t")
    handler = OwnHandler(replica)
    sent = [handler.send(("t", batch(size))) for size in (10, LARGE)]
    replica.log.busy().waiters[lambda: None] = None  # so that no further batch joins the write
    sent.append(handler.send(("t", batch(10))))
    await let_requests_run()
    return replica, sent


async def test_a_leader_that_stays_refuses_no_request(three_requests) -> None:
    replica, sent = three_requests
    give_to(replica, 1, epoch=2)
    await let_requests_run()
    await finish_write(replica)
    acknowledge_all(replica)
    assert await outcomes(*sent) == [(0, 0), (0, 1), (0, 2)]
    assert [replica.log.epoch_at(offset) for offset in range(3)] == [1, 1, 2]


async def test_a_leader_that_returns_refuses_the_batches_of_its_earlier_leadership(three_requests) -> None:
    replica, sent = three_requests
    give_to(replica, 2, epoch=2)
    give_to(replica, 1, epoch=3)
    await finish_write(replica)
    acknowledge_all(replica)
    assert await outcomes(*sent[:2]) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)] * 2


async def test_a_leader_that_is_deposed_during_the_wait_refuses_all_requests_at_once(three_requests) -> None:
    replica, sent = three_requests
    give_to(replica, 1, epoch=2)
    give_to(replica, 2, epoch=3)
    assert await outcomes(*sent) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)] * 3


async def test_a_batch_outlasts_a_new_epoch_while_another_batch_of_its_request_is_written() -> None:
    first = served("first")
    second = served("second")
    sent = OwnHandler(first, second).send(("first", batch(10)), ("second", batch(LARGE)))
    await let_requests_run()
    give_to(first, 1, epoch=2)
    await finish_write(second)
    acknowledge_all(first)
    acknowledge_all(second)
    assert await outcomes(sent) == [(0, 0), (0, 0)]


async def test_the_small_batches_of_a_request_are_queued_together_and_end_separately() -> None:
    replicas = [served(topic) for topic in "abc"]
    for replica in replicas:
        replica.log.queue_small_appends(True)
    sent = OwnHandler(*replicas).send(*((topic, batch(10)) for topic in "abc"))
    await let_requests_run()  # on a busy machine, the request takes more than one turn
    assert all(replica.log.changes.blocks_appends for replica in replicas)
    give_to(replicas[0], 2, epoch=2)  # its disk hangs
    give_to(replicas[2], 1, epoch=2)
    for replica in replicas[1:]:
        await finish_write(replica)
        acknowledge_all(replica)
    assert await outcomes(sent) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1), (0, 0), (0, 0)]


def test_a_leader_whose_log_start_is_about_to_rise_steps_down_for_its_new_epoch() -> None:
    """Only a write in progress is a reason to keep the old epoch."""
    replica = led_partition("t", keeps_manifest=True)
    replica.append(batch(10), 1, CLOCK.monotonic(), CLOCK.wall_ms())
    serve(replica.log).request_start(1)
    give_to(replica, 1, epoch=2)
    assert replica.role == OfflineRole(2)

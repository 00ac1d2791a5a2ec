"""Coordinators and transaction markers wait for a roll in a thread, and leave the event loop free."""

import asyncio
from types import SimpleNamespace

import pytest

from coordinator.transaction.marker_queue import Marker
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlType
from kraft.server.broker.coordination import host
from kraft.server.broker.coordination.runtime import LogRecord, ShardDecision, TransactionOwner
from kraft.server.broker.transactions import markers
from logstore.config import LogConfig
from metadata.image import CONSUMER_OFFSETS
from tests.background import running
from tests.broker.coordination.test_coordinator_runtime import Scene, count, error_of, run_callbacks, value
from tests.served_logs import finish_changes, serve
from tests.waiting import until

OWNER = TransactionOwner(9, 0)


@pytest.fixture
async def full(make_replica, clock) -> Scene:
    """A shard with the count 2, whose next batch needs a roll. The test is the log's thread."""
    scene = Scene(make_replica("counters", config=LogConfig(segment_bytes=200)), clock)
    scene.lead()
    serve(scene.replica.partition.log)
    for _ in range(2):
        await scene.runtime.submit(0, count(b"a"))
    return scene


async def finish_rolls(scene: Scene) -> None:
    partition = scene.replica.partition
    await run_callbacks()
    while partition.log.busy() is not None:
        finish_changes(partition.log)
        partition.notify_watchers()
        await run_callbacks()


async def submit_in_passes(scene: Scene, passes: int) -> list[asyncio.Future[int]]:
    futures = []
    for _ in range(passes):
        futures.append(scene.runtime.submit(0, count(b"a")))
        await run_callbacks()
    return futures


def writer_of(scene: Scene, clock) -> markers.MarkerWriter:
    replicas = SimpleNamespace(find=lambda *_: scene.replica.partition)
    return markers.MarkerWriter(replicas, scene.runtime, clock, pytest.fail)


def write_marker(writer: markers.MarkerWriter, topic: str) -> asyncio.Task:
    return asyncio.create_task(writer.write([Marker(OWNER, ControlType.COMMIT, 0, ((topic, 0),))]))


async def test_decisions_wait_for_the_roll_and_keep_their_order(full: Scene) -> None:
    log = full.replica.partition.log
    futures = [*await submit_in_passes(full, 5), full.runtime.observe(0, value(b"a"))]
    await run_callbacks()
    assert (log.end_offset, log.segment_count, [each for each in futures if each.done()]) == (2, 1, [])
    await finish_rolls(full)
    assert await asyncio.gather(*futures) == [3, 4, 5, 6, 7, 7]
    full.lose()
    full.lead()
    async with running(full.runtime.run()):
        await full.followed.wait_for(("loaded", full.replica.partition.leader_epoch))
    assert await full.runtime.observe(0, value(b"a")) == 7


async def test_many_waiting_batches_are_appended_in_turns(full: Scene) -> None:
    futures = await submit_in_passes(full, 3 * host.BATCHES_AT_ONCE)
    full.replica.partition.log.config = LogConfig()
    await finish_rolls(full)
    assert await futures[-1] == full.replica.partition.log.end_offset == 2 + len(futures)


async def test_a_lost_leadership_fails_every_waiting_batch(full: Scene) -> None:
    futures = await submit_in_passes(full, 3)
    full.lose()
    await finish_rolls(full)
    assert {await error_of(each) for each in futures} == {ErrorCode.NOT_COORDINATOR}
    assert (full.replica.partition.log.end_offset, full.replica.partition.watchers) == (2, {})


async def test_the_waiting_batches_have_a_limit(full: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host, "MAX_UNWRITTEN_BYTES", 100)
    *taken, refused = await submit_in_passes(full, 3)
    assert await error_of(refused) is ErrorCode.COORDINATOR_NOT_AVAILABLE
    await finish_rolls(full)
    assert await asyncio.gather(*taken) == [3, 4]
    later = full.runtime.submit(0, count(b"a"))
    await finish_rolls(full)
    assert await later == 5


async def test_a_marker_follows_the_waiting_records_of_its_transaction(full: Scene, clock) -> None:
    full.runtime.submit(0, lambda *_: ShardDecision((LogRecord(b"b", b"5"),), None, producer=OWNER))
    writing = write_marker(writer_of(full, clock), CONSUMER_OFFSETS)
    await run_callbacks()
    assert full.replica.partition.log.end_offset == 2
    await finish_rolls(full)
    assert await writing == [[ErrorCode.NONE]]
    assert await full.runtime.observe(0, value(b"b")) == 5
    assert full.replica.partition.log.first_undecided() is None


@pytest.mark.parametrize("topic", ["orders", CONSUMER_OFFSETS])
async def test_a_marker_waits_for_its_own_roll(full: Scene, clock, topic: str) -> None:
    log = full.replica.partition.log
    writing = write_marker(writer_of(full, clock), topic)
    await run_callbacks()
    assert (log.end_offset, log.segment_count) == (2, 1)
    await finish_rolls(full)
    assert (await writing, log.end_offset) == ([[ErrorCode.NONE]], 3)


async def test_a_marker_that_has_timed_out_is_not_written_later(full: Scene, clock, monkeypatch) -> None:
    monkeypatch.setattr(markers, "COMMIT_TIMEOUT", 0.01)
    assert await write_marker(writer_of(full, clock), "orders") == [[ErrorCode.REQUEST_TIMED_OUT]]
    await finish_rolls(full)
    assert full.replica.partition.log.end_offset == 2


async def test_a_marker_that_is_sent_again_does_not_overtake_its_waiting_copy(full: Scene, clock) -> None:
    writer = writer_of(full, clock)
    log = full.replica.partition.log
    first = write_marker(writer, "orders")
    await run_callbacks()
    finish_changes(log)
    again = Marker(OWNER, ControlType.COMMIT, 0, (("orders", 0),))
    assert (await writer.write([again]), log.end_offset) == ([[ErrorCode.REQUEST_TIMED_OUT]], 2)
    assert await first == await write_marker(writer, "orders") == [[ErrorCode.NONE]]


# -- logs whose appends a thread writes -----------------------------------------------------------


@pytest.fixture
async def queueing(full: Scene) -> Scene:
    log = full.replica.partition.log
    log.config = LogConfig()
    log.queue_small_appends(True)
    return full


def in_transaction(scene: Scene) -> asyncio.Future[None]:
    return scene.runtime.submit(0, lambda *_: ShardDecision((LogRecord(b"b", b"5"),), None, producer=OWNER))


async def test_replies_and_reads_wait_for_the_thread(queueing: Scene) -> None:
    futures = [*await submit_in_passes(queueing, 3), queueing.runtime.observe(0, value(b"a"))]
    await run_callbacks()
    assert (queueing.replica.partition.log.end_offset, [each for each in futures if each.done()]) == (2, [])
    finish_changes(queueing.replica.partition.log)
    assert await asyncio.gather(*futures) == [3, 4, 5, 5]


@pytest.mark.parametrize("topic", ["orders", CONSUMER_OFFSETS])
async def test_a_marker_is_written_once_and_acknowledged_after_its_write(
    queueing: Scene, clock, topic: str
) -> None:
    log = queueing.replica.partition.log
    writing = write_marker(writer_of(queueing, clock), topic)
    await run_callbacks()
    assert (log.end_offset, writing.done()) == (2, False)
    await finish_rolls(queueing)
    assert (await writing, log.end_offset) == ([[ErrorCode.NONE]], 3)


async def test_no_record_of_a_transaction_gets_behind_its_unwritten_marker(queueing: Scene, clock) -> None:
    in_transaction(queueing)
    await finish_rolls(queueing)
    writing = write_marker(writer_of(queueing, clock), CONSUMER_OFFSETS)
    await run_callbacks()
    late = in_transaction(queueing)
    await finish_rolls(queueing)
    assert await error_of(late) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert (await writing, queueing.replica.partition.log.first_undecided()) == ([[ErrorCode.NONE]], None)


async def test_a_write_that_fails_in_the_thread_fails_its_replies_and_is_forgotten(queueing: Scene) -> None:
    storage = queueing.replica.storage
    futures = await submit_in_passes(queueing, 2)
    storage.capacity = storage.used
    await finish_rolls(queueing)
    assert {await error_of(each) for each in futures} == {ErrorCode.NOT_COORDINATOR}
    assert (queueing.replica.partition.log.end_offset, queueing.runtime.shard(0)) == (2, None)


async def test_a_reload_waits_for_the_batches_that_a_failed_shard_has_queued(queueing: Scene) -> None:
    await submit_in_passes(queueing, 1)
    queueing.runtime._states[0].fail(KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR))
    async with running(queueing.runtime.run()):
        for _ in range(5):
            await run_callbacks()
        assert queueing.runtime.shard(0) is None
        await finish_rolls(queueing)
        await until(lambda: queueing.runtime.shard(0), bool)
    assert await queueing.runtime.observe(0, value(b"a")) == 3

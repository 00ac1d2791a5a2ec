"""Repairs, offloads and failures meet a change that a thread has yet to finish."""

import random
from functools import partial

from msgspec.structs import replace

from kafkawire.batches.control_records import ControlType, build_control_batch
from kafkawire.records import build_batch
from logstore.config import LogConfig
from logstore.disk.memory import MemoryStorage
from logstore.log import Busy, Log, Origin
from logstore.remote.offloading import DueSegments
from logstore.remote.remote_log import RemoteLog
from logstore.steps import run
from tests.rotten_logs import answer, repair
from tests.served_logs import finish_changes, queued_jobs, serve, sync, take_step, when_ready

CONFIG = LogConfig(segment_bytes=400, keeps_manifest=True, retention_ms=-1)
PLAIN = build_batch([(1, None, bytes(60))])
IN_SECOND_BATCH = 8 * 230


def transactional(producer: int) -> bytes:
    records = [(1, None, bytes(60))]
    return build_batch(records, producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)


def abort(producer: int) -> bytes:
    marker = ControlType.ABORT
    return build_control_batch(
        marker, timestamp=1, producer_id=producer, producer_epoch=0, coordinator_epoch=0
    )


def opened(storage: MemoryStorage, name: str = "t-0", config: LogConfig = CONFIG, synced: int = 0) -> Log:
    log = Log.open(storage, name, config, now_ms=0, recovery_point=synced)
    serve(log)
    return log


def written(log: Log, *batches: bytes) -> Log:
    """Append and sync."""
    for batch in batches:
        while isinstance(log.append_as_leader(batch, 0, 1, origin=Origin.COORDINATOR), Busy):
            finish_changes(log)
    sync(log)
    finish_changes(log)
    return log


def find_damage(log: Log) -> None:
    log.integrity.mark_all_unchecked()
    while log.integrity.needs_scrub:
        run(log.integrity.scrub(4096))


def queue_roll(log: Log) -> None:
    assert isinstance(log.append_as_leader(PLAIN, 0, 1), Busy)


def taking(log: Log):
    def do_all(steps) -> None:
        for step in steps:
            take_step(log, step)

    return do_all


def without_new_segments(steps, storage: MemoryStorage):
    """Pass the steps on, and check that only their work for a thread creates a segment."""
    while True:
        names = {name for name in storage.list("t-0") if name.endswith(".log")}
        step = next(steps, steps)
        assert {name for name in storage.list("t-0") if name.endswith(".log")} == names
        if step is steps:
            return
        yield step


def test_a_repair_does_not_repeat_a_queued_roll() -> None:
    storage = MemoryStorage(random.Random(0))
    log, source = (written(opened(storage, name), PLAIN, PLAIN, PLAIN) for name in ("t-0", "source"))
    storage.flip_bit(f"t-0/{0:020}.log", IN_SECOND_BATCH)
    find_damage(log)
    queue_roll(log)
    assert repair(log, source, taking(log))
    assert (log.segment_count, log.integrity.damaged) == (2, {})


def test_a_repair_of_the_active_segment_rolls_in_steps_for_a_thread() -> None:
    storage = MemoryStorage(random.Random(0))
    log = written(opened(storage), PLAIN, PLAIN, PLAIN)
    storage.flip_bit(f"t-0/{0:020}.log", IN_SECOND_BATCH)
    find_damage(log)
    steps = log.repair_segment(0, 1000)
    names = storage.list("t-0")
    first = next(steps)
    assert storage.list("t-0") == names
    take_step(log, first)
    assert not answer(steps, [], taking(log))
    assert log.segment_count == 2


def test_a_roll_at_any_step_of_a_repair_keeps_the_rebuilt_transactions() -> None:
    batches = PLAIN, transactional(7), PLAIN, transactional(8), abort(7), abort(8)
    for rolls_at in range(100):
        storage = MemoryStorage(random.Random(0))
        _, source = (written(opened(storage, name), *batches) for name in ("t-0", "source"))
        storage.flip_bit(f"t-0/{0:020}.log", IN_SECOND_BATCH)
        storage.remove(f"t-0/{3:020}.snapshot")
        log = opened(storage, synced=3)
        steps = 0
        find_damage(log)
        assert log.producers.incomplete
        assert answer(log.repair_segment(0, 1000), [source], taking(log))
        for steps, step in enumerate(without_new_segments(log.lift_bar(), storage)):
            if steps == rolls_at:
                log.append_as_follower(build_batch([(1, None, bytes(60))], base_offset=6, leader_epoch=0))
                next(queued_jobs(log))  # a thread has the roll's files to write
            take_step(log, step)
        assert not log.is_barred
        found = opened(storage, synced=written(log, PLAIN).end_offset)
        assert found.aborted_transactions(0, 6) == [(7, 1), (8, 3)], rolls_at
        if rolls_at > steps:
            break
    assert 3 < rolls_at < 99


def test_an_offload_that_is_called_again_keeps_the_only_state_of_the_producers() -> None:
    config = replace(CONFIG, remote_storage_enable=True)
    for seed in range(40):
        storage = MemoryStorage(random.Random(seed))
        log = written(opened(storage, config=config), transactional(7), PLAIN, PLAIN, PLAIN)
        storage.remove(f"t-0/{3:020}.snapshot")
        log.remote = RemoteLog(0, log.end_offset, epochs=tuple(log.view.epochs))
        assert when_ready(log, partial(log.offload, DueSegments(3, 0), 3, 8)) == 1
        finish_changes(log)
        storage.crash()
        assert opened(storage, config=config, synced=4).first_undecided() == 0

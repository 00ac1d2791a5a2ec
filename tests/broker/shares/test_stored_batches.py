"""A share partition on a real log that is compacted or damaged under it."""

import pytest

from coordinator.share.acquisition import Acquisition, Allowance
from coordinator.share.partition import REPAIR_PAUSE, DeadRecord, SharePartition
from coordinator.share_state.values import StoredState
from kafkawire.batches.control_records import ControlType, build_control_batch
from kafkawire.records import BATCH_OVERHEAD, build_batch
from kraft.server.broker.shares.leader.dead_letters import PREFIX, DeadLetterReader
from kraft.server.broker.shares.leader.stored_batches import WINDOW, KeptBytes, StoredBatches
from logstore.log import Origin
from logstore.steps import run
from metadata.configs.share_settings import ShareSettings
from tests.coordinator.share.share_bench import KEY
from tests.replication.conftest import WALL_MS, Bench

MISSING = (PREFIX + "record.missing", b"true")


class Queue:
    """One share group on the partition that broker 1 leads."""

    def __init__(self, replicas: tuple[int, ...] = (1,), **configs: object) -> None:
        self.bench = Bench(len(replicas))
        self.bench.create(replicas, **configs)
        self.settings = ShareSettings(read_committed=True, dead_letter_topic="dlq.t")
        self.now = 0.0
        self.load()

    def load(self) -> None:
        self.replica = self.bench.partition(1)
        self.batches = StoredBatches(self.replica, KeptBytes(), pytest.fail)
        self.core = SharePartition(KEY, 0, self.settings, StoredState(1, 0, 0, 0, ()), 0, self.now)

    def append(self, batch: bytes) -> None:
        self.replica.append(batch, 1, 0.0, WALL_MS, Origin.COORDINATOR)
        for follower in list(self.bench.brokers)[1:]:
            self.bench.fetch(follower, 1, times=3)

    def send(self, *values: bytes, **options: object) -> None:
        self.append(build_batch([(WALL_MS, value[:8], value) for value in values], **options))

    def transact(self, value: bytes, outcome: ControlType, sequence: int = 0) -> None:
        producer = {"producer_id": 7, "producer_epoch": 0}
        self.send(value, base_sequence=sequence, transactional=True, **producer)
        self.append(build_control_batch(outcome, timestamp=WALL_MS, coordinator_epoch=1, **producer))

    def sync(self) -> None:
        log = self.replica.log
        log.prepare_periodic_sync()
        for part in log.files_to_sync():
            part.sync()
        log.synced_to(log.end_offset)

    def restart(self) -> None:
        self.sync()
        self.bench.brokers[1].host.recovery_points[self.replica.log.directory] = self.replica.log.end_offset
        self.bench.restart(1)
        self.load()

    def place_of(self, offset: int, byte: int) -> tuple[str, int]:
        """The file and the bit to flip for damage in this byte of a batch."""
        found = self.replica.log.read(offset, 1, up_to=self.replica.log.end_offset)
        return found.file.path, 8 * (found.position + byte % found.size) + 1

    def flip(self, place: tuple[str, int]) -> None:
        self.bench.brokers[1].host.storage.flip_bit(*place)

    def fetch(self, records: int = 500) -> list[tuple[int, int]]:
        """The offset and the delivery count of each acquired record."""
        self.core.expire(self.now)
        self.batches.begin(self.replica.high_watermark, read_committed=True)
        acquisition = Acquisition(self.batches, Allowance(records, 10**8, is_exact=True))
        self.core.acquire("member", acquisition, self.now)
        self.batches.finish(self.core.start)
        if self.core.needs_write:
            self.core.begin_write()
            self.core.write_succeeded(self.now)
        return [(at, count) for first, last, count in acquisition.ranges for at in range(first, last + 1)]

    def dead_letters(self, *offsets: int) -> dict[int, bytes | None]:
        """The value of each dead letter that can be written now; None stands for `record.missing`."""
        dead = [DeadRecord(offset, 1, is_rejected=True) for offset in offsets]
        dead_letters = run(DeadLetterReader(self.replica, "g", dead, copies=True, read_committed=True).read())
        assert all((MISSING in each.headers) == (each.value is None) for each in dead_letters)
        return {each.offset: each.value for each in dead_letters}


def test_bytes_that_were_read_before_a_compaction_keep_their_aborted_transactions() -> None:
    queue = Queue(cleanup_policy="compact", segment_bytes=2**20, delete_retention_ms=0)
    queue.send(b"first")
    queue.transact(b"aborted", ControlType.ABORT)
    queue.transact(b"last", ControlType.COMMIT, 1)
    assert queue.fetch(1) == [(0, 1)]
    log = queue.replica.log
    for later in range(3):
        queue.send(bytes(600_000))
        queue.send(bytes(600_000))
        queue.sync()
        run(log.compaction.clean(log.end_offset, WALL_MS + later, memory=10**6))
    assert log.aborted_transactions(0, 4) == []
    assert queue.fetch(1) == [(3, 1)]


def test_a_dead_letter_never_has_an_aborted_record() -> None:
    queue = Queue()
    queue.transact(b"aborted", ControlType.ABORT)
    queue.send(b"task")
    assert queue.dead_letters(0, 1, 2) == {0: None, 1: None, 2: b"task"}


@pytest.mark.parametrize("size", [1, WINDOW])
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("byte", [17, 23, 26, BATCH_OVERHEAD - 1, -2])
def test_with_one_replica_only_the_damaged_tasks_end_as_dead_letters(
    size: int, restarts: bool, byte: int
) -> None:
    queue = Queue()
    for values in ([b"a"], [bytes(size)] * 3, [b"between"], [bytes(size)] * 2, [b"b"], [b"c"]):
        queue.send(*values)
    for place in [queue.place_of(offset, byte) for offset in (1, 5)]:
        queue.flip(place)
    if restarts:
        queue.restart()
    delivered = [each for _ in range(20) for each in queue.fetch()]
    dead = [each.offset for each in queue.core.dead_records()]
    hidden = {each for each in range(9) if not is_readable(queue, each)}
    assert set(dead) == {1, 2, 3, 5, 6} | hidden
    assert sorted(delivered) == [(each, 1) for each in range(9) if each not in dead]
    assert queue.dead_letters(*dead) == dict.fromkeys(dead)


def is_readable(queue: Queue, offset: int) -> bool:
    """A damaged header can hide the next batches from every reader."""
    return queue.dead_letters(offset)[offset] is not None


def test_with_other_replicas_a_damaged_task_and_its_dead_letter_await_the_repair() -> None:
    queue = Queue((1, 2))
    for value in (b"a", b"damaged", b"b"):
        queue.send(value)
    queue.flip(place := queue.place_of(1, -2))
    assert queue.fetch() == [(0, 1), (2, 1)]
    for _ in range(2 * queue.settings.delivery_count_limit):
        queue.now += REPAIR_PAUSE
        assert queue.fetch() == []
    assert queue.dead_letters(0, 1, 2) == {0: b"a", 2: b"b"}
    queue.flip(place)
    queue.now += REPAIR_PAUSE
    assert (queue.fetch(), queue.dead_letters(1)) == ([(1, 1)], {1: b"damaged"})


def test_with_one_replica_tasks_outlast_a_disk_whose_reads_fail_for_a_while() -> None:
    queue = Queue()
    for value in (b"a", b"b", b"c"):
        queue.send(value)
    storage = queue.bench.brokers[1].host.storage
    storage.fail_reads(10**6, path=".log")
    for _ in range(4 * queue.settings.delivery_count_limit):
        queue.now += REPAIR_PAUSE
        assert queue.fetch() == []
    assert not list(queue.core.dead_records())
    assert queue.dead_letters(0) == {}
    storage.fail_reads(0)
    queue.now += REPAIR_PAUSE
    assert queue.fetch() == [(0, 1), (1, 1), (2, 1)]

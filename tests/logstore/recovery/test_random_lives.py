"""Whatever a log has gone through, all its answers follow from its batches alone.

A life mixes transactions, epochs, truncations and deletions with every kind of stop, lost files and repairs.
Snapshots and checkpoints are frequent, so that a short log has them. Each seed has another configuration.
"""

import contextlib
import random
from collections.abc import Callable

import msgspec
import pytest

from chaos.simulation.disk import PowerLossError
from kafkawire.records import ControlType, build_batch, build_control_batch, read_header, stamp
from logstore import content
from logstore.config import LogConfig
from logstore.disk.files import ABORTED_CHECKSUM, ENTRIES, LOG
from logstore.log import Log, LogAppendInfo, Origin
from logstore.recovery import checkpoint, recovery, summary
from tests.example_counts import stride
from tests.logstore.recovery.answers import Producer, Written, check_answers, replayed
from tests.power_losses import disk_with, take_luck
from tests.rotten_logs import DIRECTORY, NOW_MS, DoAll, Replica, repair_all, verify_all

LIVES = 48
STEPS = 40
IDEMPOTENT = 1
TRANSACTIONAL = (2, 3)


class Life:
    """A log, and the batches that it must have. The public methods are the steps."""

    def __init__(self, seed: int, do_all: DoAll) -> None:
        rng = random.Random(seed)
        self._rng = rng
        self._do_all = do_all
        is_current = seed % 4 > 0
        self._config = LogConfig(
            segment_bytes=rng.choice((400, 900, 5000)),
            index_interval_bytes=rng.choice((1, 200)),
            retention_ms=-1,
            flush_messages=rng.choice((1, 2**63 - 1, 2**63 - 1)),
            keeps_manifest=is_current,
            keeps_recovery_checkpoint=is_current,
            checksums_epochs=is_current,
            keeps_entries=is_current,
        )
        self._storage = disk_with(DIRECTORY, seed)
        if seed % 3 == 0:
            take_luck(self._storage)
        self._written: list[Written] = []
        self._start = 0
        self._synced = 0
        self._epoch = 0
        self._has_rotten_entries = False
        self._open()

    @property
    def _end(self) -> int:
        return self._written[-1].header.next_offset if self._written else self._start

    def _open(self, *, clean: bool = False) -> None:
        how = {"recovery_point": self._synced, "clean": clean, "log_start": self._start}
        self._log = Log.open(self._storage, DIRECTORY, self._config, now_ms=NOW_MS, **how)

    def check(self) -> None:
        check_answers(self._log, self._written, self._start)

    # Writing.

    def append(self) -> None:
        for _ in range(self._rng.randint(1, 6)):
            if self._rng.random() < 0.2:
                self._epoch += self._rng.randint(1, 2)
            producer_id = self._rng.choice((-1, IDEMPOTENT, *TRANSACTIONAL))
            state = replayed(self._written)[0].get(producer_id, Producer(epoch=0))
            if state.transaction_start is not None and self._rng.random() < 0.5:
                self._end_transaction(producer_id, state)
            else:
                self._produce(producer_id, state)

    def _produce(self, producer_id: int, state: Producer) -> None:
        rng = self._rng
        verifications = self._log.producers.verifications
        records = [(NOW_MS - rng.randrange(50), b"k", rng.randbytes(rng.randrange(60)))] * rng.randint(1, 3)
        if producer_id < 0:
            self._write(build_batch(records), Origin.CLIENT)
            return
        if state.transaction_start is None and rng.random() < 0.2:
            state = Producer(state.epoch + 1)
        if producer_id in TRANSACTIONAL:
            verifications.grant(verifications.start(producer_id, state.epoch))
        batch = build_batch(
            records,
            producer_id=producer_id,
            producer_epoch=state.epoch,
            base_sequence=state.last_sequence + 1,
            transactional=producer_id in TRANSACTIONAL,
        )
        self._write(batch, Origin.CLIENT)

    def _end_transaction(self, producer_id: int, state: Producer) -> None:
        outcome = self._rng.choice((ControlType.ABORT, ControlType.COMMIT))
        marker = build_control_batch(
            outcome,
            timestamp=NOW_MS - 50,
            producer_id=producer_id,
            producer_epoch=state.epoch + self._rng.randrange(2),
            coordinator_epoch=self._epoch,
        )
        self._write(marker, Origin.COORDINATOR, outcome)

    def _write(self, batch: bytes, origin: Origin, outcome: ControlType | None = None) -> None:
        """Append as a leader or as a follower. A power loss in the append may keep the batch."""
        stamped = bytearray(batch)
        stamp(stamped, 0, self._end, self._epoch)
        self._written.append(Written(bytes(stamped), read_header(stamped), outcome, self._epoch))
        if self._rng.random() < 0.5:
            self._log.append_as_leader(batch, self._epoch, NOW_MS, origin=origin)
        else:
            self._log.append_as_follower(bytes(stamped))

    def retry(self) -> None:
        """The last batch of each producer is a duplicate."""
        producers, _ = replayed(self._written)
        for data, header, *_ in self._written:
            if header.has_producer and producers[header.producer_id].last_offset == header.last_offset:
                unstamped = bytearray(data)
                stamp(unstamped, 0, 0, -1)
                again = self._log.append_as_leader(unstamped, self._epoch, NOW_MS)
                assert isinstance(again, LogAppendInfo)
                assert (again.duplicate, again.first_offset) == (True, header.base_offset)

    def sync(self) -> None:
        self._log.sync()
        self._synced = self._end
        assert self._log.recovery_point == self._end
        assert not self._log.prepare_periodic_sync()

    # Shrinking.

    def truncate(self) -> None:
        floor = next((h.next_offset for _, h, *_ in self._written if h.next_offset > self._start), self._end)
        offset = max(floor, self._end - self._rng.randrange(12))
        kept = [batch for batch in self._written if batch.header.next_offset <= offset]
        self._synced = min(self._synced, kept[-1].header.next_offset if kept else offset)
        self._log.truncate_to(offset)
        self._written = kept
        self._epoch += 1

    def delete_records(self) -> None:
        self.sync()
        self._start = self._rng.randint(self._start, (self._start + self._end) // 2)
        self._log.request_start(self._start)

    def empty(self) -> None:
        self._start = max(0, self._end + self._rng.randint(-9, 9))
        self._synced = self._start
        self._written = []
        self._log.reset_to(self._start)
        self.sync()

    # Stopping.

    def kill(self) -> None:
        self._storage.kill()
        self._open()
        assert self._log.recovered is None

    def stop(self) -> None:
        self._close()
        self._rng.choice((self._storage.kill, self._storage.crash))()
        self._open(clean=True)
        assert self._log.recovered is None

    def _close(self) -> None:
        self.sync()
        self._log.close()

    def stop_with_summary(self) -> None:
        """A start may use the summary, or ignore it."""
        for file in self._log.take_expired_files(NOW_MS, urgently=True):
            file.remove()
        self._log.prepare_summary()
        self.sync()
        summarized = self._log.close_with_summary()
        assert summarized is not None
        stored = msgspec.msgpack.decode(msgspec.msgpack.encode(summarized), type=summary.LogSummary)
        if self._rng.random() < 0.5:
            self._storage.crash()
            self._open(clean=self._rng.random() < 0.5)
            return
        log = Log.from_summary(self._storage, DIRECTORY, self._config, stored, NOW_MS, self._start)
        assert log is not None
        self._log = log

    def lose_power(self) -> None:
        """The power fails within a step. The log keeps a prefix, with all that was synced."""
        self._storage.lose_power_after(self._rng.randrange(12))
        with contextlib.suppress(PowerLossError):
            self._rng.choice((self.append, self.sync, self.truncate, self._close))()
        self._storage.crash()
        self._open()
        if (hole := self._log.torn_at) is not None:
            self._log.truncate_to(hole)
            self._do_all(self._log.lift_bar())
        assert self._log.end_offset >= self._synced
        self._written = [each for each in self._written if each.header.next_offset <= self._log.end_offset]
        self._epoch += 1

    # Damage.

    def lose_derived_files(self) -> None:
        """Only its checksum's file reveals that an index of aborted transactions is missing."""
        self._close()
        for name in self._storage.list(DIRECTORY):
            if not name.endswith((LOG, ENTRIES, ABORTED_CHECKSUM)) and self._rng.random() < 0.4:
                self._storage.remove_for_good(f"{DIRECTORY}/{name}")
        self._open(clean=self._rng.random() < 0.5)

    def rot(self) -> None:
        """Bits flip, or a segment loses its end, after a stop of any kind. A healthy replica helps."""
        if self._start == self._end or not self._config.keeps_entries:
            return
        rng = self._rng
        healthy = Replica(self._config)
        healthy.log.reset_to(self._written[0].header.base_offset)
        healthy.log.append_as_follower(b"".join(batch.data for batch in self._written))
        is_clean = rng.random() < 0.5
        self._close() if is_clean else self.sync()
        self._storage.crash()
        files = {path: data for path, data in self._storage.contents(DIRECTORY).items() if data}
        is_served = self._start == self._written[0].header.base_offset
        paths = [path for path in files if (is_served if path.endswith(LOG) else rng.random() < 0.2)]
        for path in rng.sample(paths, min(1, len(paths))):
            size = len(files[path])
            self._has_rotten_entries |= path.endswith(ENTRIES)  # only they know where a segment ended
            if path.endswith(LOG) and rng.random() < 0.3 and not self._has_rotten_entries:
                self._storage.open(path).truncate(rng.randrange(size))
                self._storage.open(path).sync()
                continue
            for bit in rng.sample(range(8 * size), rng.randint(1, 3)):
                self._storage.flip_bit(path, bit)
        self._open(clean=is_clean)
        repair_all(self._log, healthy.log, self._do_all)

    def scrub(self) -> None:
        self._log.integrity.end_freshness()
        self._log.integrity.mark_all_unchecked()
        verify_all(self._log, self._do_all)


WEIGHTS: dict[Callable[[Life], None], int] = {
    Life.append: 20,
    Life.retry: 2,
    Life.sync: 2,
    Life.truncate: 5,
    Life.delete_records: 1,
    Life.empty: 1,
    Life.kill: 4,
    Life.stop: 3,
    Life.stop_with_summary: 3,
    Life.lose_power: 6,
    Life.lose_derived_files: 2,
    Life.rot: 6,
    Life.scrub: 1,
}


@pytest.mark.parametrize("seed", range(0, LIVES, stride()))
def test_the_answers_of_a_log_follow_from_its_batches(
    seed: int, do_all: DoAll, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(checkpoint, "BATCHES_PER_CHECKPOINT", 3)
    monkeypatch.setattr(checkpoint, "LARGE_BATCH", rng.choice((150, 8192)))
    monkeypatch.setattr(summary, "SMALL_SEGMENT", rng.choice((0, 1 << 20)))
    for module in (content, recovery):
        monkeypatch.setattr(module, "BATCHES_PER_SNAPSHOT", 7)
    life = Life(seed, do_all)
    for step in rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS):
        print(step.__name__)
        step(life)
        life.check()

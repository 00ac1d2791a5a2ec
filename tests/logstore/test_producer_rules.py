"""Random requests of three producers, against Kafka's rules for sequences, epochs, markers and expiry."""

import random
from dataclasses import dataclass, field

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.records import ControlRecord, ControlType, build_batch, build_control_batch, read_header
from logstore.producers.expiry import ProducerExpiry
from logstore.producers.producers import ProducerStates
from logstore.producers.summaries import state_of, summary_of
from tests.example_counts import stride

SEQUENCES = 2**31
EXPIRATION_MS = 10


@dataclass
class Known:
    """A producer. Each of its `batches` has the first sequence, the record count and the first offset."""

    epoch: int
    batches: list[tuple[int, int, int]] = field(default_factory=list)
    open_at: int | None = None
    coordinator_epoch: int = -1
    active_ms: int = 0

    @property
    def next_sequence(self) -> int:
        return sum(self.batches[-1][:2]) % SEQUENCES if self.batches else 0

    def verdict(
        self, epoch: int, sequence: int, count: int, is_transactional: bool
    ) -> ErrorCode | int | None:
        """An error, the first offset of a duplicate's original, or None for a batch that may be written."""
        if epoch < self.epoch:
            return ErrorCode.INVALID_PRODUCER_EPOCH
        if sequence != (self.next_sequence if epoch == self.epoch else 0):
            recent = self.batches[-5:] if epoch == self.epoch else []
            originals = (offset for *sent, offset in recent if sent == [sequence, count])
            return next(originals, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        return ErrorCode.INVALID_TXN_STATE if self.open_at is not None and not is_transactional else None


class Partition:
    """The producers' state, beside the model. The public methods are the steps."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._states = ProducerStates()
        self._known: dict[int, Known] = {}
        self._granted: dict[int, int] = {}
        self._ended: list[tuple[int, int]] = []
        self._end = 0
        self._high_watermark = 0
        self._now_ms = 0

    def produce(self, producer_id: int) -> None:
        rng = self._rng
        known = self._known.get(producer_id)
        epoch = 1
        sequence = rng.choice((0, 7, SEQUENCES - 3))
        count = rng.randint(1, 2)
        if known is not None:
            epoch = max(0, known.epoch + rng.choice((-1, 1, *[0] * 12)))
            near = (0, known.next_sequence + 1, *(first for first, *_ in known.batches[-7:]))
            sequence = known.next_sequence if rng.random() < 0.6 else rng.choice(near) % SEQUENCES
        is_transactional = rng.random() < (0.8 if producer_id else 0.05)
        if is_transactional and producer_id not in self._granted and rng.random() < 0.7:
            assert self._states.verifications.grant(self._states.verifications.start(producer_id, epoch))
            self._granted[producer_id] = epoch
        expected = known and known.verdict(epoch, sequence, count, is_transactional)
        continues = known is not None and known.open_at is not None and known.epoch == epoch
        assert self._states.has_open(producer_id, epoch) == continues
        if (
            expected is None
            and is_transactional
            and not continues
            and self._granted.get(producer_id) != epoch
        ):
            expected = ErrorCode.INVALID_TXN_STATE
        sender = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": sequence}
        header = read_header(build_batch([(0, None, b"")] * count, **sender, transactional=is_transactional))
        try:
            original = self._states.check(header)
        except KafkaError as error:
            assert error.code is expected  # noqa: PT017 - most batches raise nothing
            return
        assert not isinstance(expected, ErrorCode)
        assert (original and original.first_offset) == expected
        if original is None:
            self._states.record(header, self._end, self._now_ms)
            known = self._enter(producer_id, epoch)
            known.batches.append((sequence, count, self._end))
            if is_transactional and known.open_at is None:
                known.open_at = self._end
                del self._granted[producer_id]
            self._end += count

    def _enter(self, producer_id: int, epoch: int) -> Known:
        known = self._known.setdefault(producer_id, Known(epoch))
        if epoch != known.epoch:
            known.epoch = epoch
            known.batches = []
        known.active_ms = self._now_ms
        return known

    def end(self, producer_id: int) -> None:
        rng = self._rng
        known = self._known.get(producer_id, Known(0))
        epoch = max(0, known.epoch + rng.choice((-1, 0, 0, 1)))
        coordinator = max(0, known.coordinator_epoch + rng.choice((-1, 0, 0, 1)))
        kind = rng.choice((ControlType.ABORT, ControlType.COMMIT))
        sender = {"producer_id": producer_id, "producer_epoch": epoch, "coordinator_epoch": coordinator}
        header = read_header(build_control_batch(kind, timestamp=self._now_ms, **sender))
        control = ControlRecord(kind, coordinator)
        if epoch < known.epoch or coordinator < known.coordinator_epoch:
            with pytest.raises(KafkaError) as refused:
                self._states.check_marker(header, control)
            fenced = "INVALID_PRODUCER_EPOCH" if epoch < known.epoch else "TRANSACTION_COORDINATOR_FENCED"
            assert refused.value.code.name == fenced
            return
        self._states.check_marker(header, control)
        known = self._enter(producer_id, epoch)
        start = known.open_at
        known.open_at = None
        known.coordinator_epoch = coordinator
        self._granted.pop(producer_id, None)
        entry = producer_id, start, self._end, min(self._open_starts(), default=self._end + 1)
        is_aborted = start is not None and kind is ControlType.ABORT
        assert self._states.finish(header, control, self._end) == (entry if is_aborted else None)
        if start is not None:
            self._ended.append((start, self._end))
        self._end += 1

    def _open_starts(self) -> list[int]:
        return [known.open_at for known in self._known.values() if known.open_at is not None]

    def replicate(self, _: int) -> None:
        self._high_watermark = self._rng.randint(self._high_watermark, self._end)

    def wait(self, _: int) -> None:
        self._now_ms += self._rng.choice((1, EXPIRATION_MS - 1, EXPIRATION_MS))
        idle = [
            producer_id
            for producer_id, known in self._known.items()
            if known.open_at is None and self._now_ms - known.active_ms >= EXPIRATION_MS
        ]
        assert self._states.expire(ProducerExpiry(self._now_ms, EXPIRATION_MS)) == len(idle)
        for producer_id in idle:
            del self._known[producer_id]

    def restart(self, _: int) -> None:
        self._states = ProducerStates([state_of(summary_of(state)) for state in self._states])
        self._granted = {}
        self._ended = []

    def check(self) -> None:
        assert {state.producer_id for state in self._states} == self._known.keys()
        unreplicated = [start for start, marker in self._ended if marker >= self._high_watermark]
        assert self._states.first_undecided() == min(self._open_starts(), default=None)
        unstable = min(self._open_starts() + unreplicated, default=None)
        assert self._states.first_unstable(self._high_watermark) == unstable


@pytest.mark.parametrize("seed", range(0, 10, stride()))
def test_each_request_gets_the_answer_of_the_rules(seed: int) -> None:
    partition = Partition(seed)
    rng = random.Random(seed)
    steps = partition.produce, partition.end, partition.replicate, partition.wait, partition.restart
    for step in rng.choices(steps, (30, 4, 3, 2, 1), k=1000):
        step(rng.randrange(3))
        partition.check()

"""Makes the batches of a history, and remembers each one that a leader has appended."""

import random
import struct
from dataclasses import dataclass, field

from kafkawire.records import BatchHeader, ControlType, build_batch, build_control_batch, read_header

IDEMPOTENT = (1, 2)
TRANSACTIONAL = (3, 4)
"""Producer ids."""
STEP_MS = 4000
"""The distance between the timestamps of two batches. It decides when segments roll and expire."""
KEYS = 8
TOMBSTONES = 0.25


@dataclass(slots=True)
class Transaction:
    """`marker` is the batch that has ended the transaction."""

    commits: bool = False
    marker: Written | None = None


@dataclass(slots=True, eq=False)
class Written:
    """A batch as its producer has sent it, and as the leader has stored it."""

    sent: bytes
    twin: bytes
    """The batch of a partition of the same shape, which differs only in its values."""
    transaction: Transaction | None = None
    stored: bytes = b""
    is_acknowledged: bool = False

    @property
    def header(self) -> BatchHeader:
        return read_header(self.stored or self.sent)


@dataclass(slots=True)
class Ledger:
    """`first_ms` is the timestamp of the first batch."""

    rng: random.Random
    first_ms: int
    batches: dict[tuple[int, int], Written] = field(default_factory=dict)
    """By base offset and leader epoch."""
    last_of: dict[int, Written] = field(default_factory=dict)
    """Each producer's last acknowledged batch with records."""
    open: dict[int, Transaction] = field(default_factory=dict)
    _made: int = 0

    def any_batch(self) -> Written:
        """A plain, idempotent or transactional batch, or a marker."""
        producer = self.rng.choice((-1, *IDEMPOTENT, *TRANSACTIONAL, *self.open))
        if producer in self.open and self.rng.random() < 0.6:
            return self.marker(producer, commits=self.rng.random() < 0.5)
        return self.batch(producer)

    def batch(self, producer: int = -1) -> Written:
        """The next batch of a producer, or a plain batch."""
        rng = self.rng
        timestamp = self._next_timestamp()
        last = self.last_of.get(producer)
        sequence = last.header.base_sequence + last.header.record_count if last else 0
        shapes = [
            (b"%d" % rng.randrange(KEYS), rng.random() < TOMBSTONES, rng.choice((5, 30, 200)))
            for _ in range(rng.choice((1, 1, 2, 3)))
        ]

        def build(filler: bytes) -> bytes:
            value = b"%d" % self._made
            return build_batch(
                [(timestamp, key, None if gone else value + filler * size) for key, gone, size in shapes],
                producer_id=producer,
                producer_epoch=min(0, producer),
                base_sequence=sequence if producer >= 0 else -1,
                transactional=producer in TRANSACTIONAL,
            )

        transaction = self.open.setdefault(producer, Transaction()) if producer in TRANSACTIONAL else None
        return Written(build(b"."), build(b"!"), transaction)

    def marker(self, producer: int, *, commits: bool) -> Written:
        """End a producer's transaction."""
        data = build_control_batch(
            ControlType.COMMIT if commits else ControlType.ABORT,
            timestamp=self._next_timestamp(),
            producer_id=producer,
            producer_epoch=0,
            coordinator_epoch=0,
        )
        transaction = self.open.pop(producer, Transaction())
        transaction.commits = commits
        transaction.marker = Written(data, data)
        return transaction.marker

    def _next_timestamp(self) -> int:
        self._made += 1
        return self.first_ms + STEP_MS * self._made

    def note_appended(self, batch: Written, offset: int, epoch: int) -> None:
        """A leader has given the batch its offset and epoch."""
        sent = batch.sent
        batch.stored = struct.pack(">q4si", offset, sent[8:12], epoch) + sent[16:]
        self.batches[offset, epoch] = batch

    def note_acknowledged(self, batch: Written) -> None:
        """The leader's high watermark has passed the batch."""
        batch.is_acknowledged = True
        if batch.header.base_sequence >= 0:
            self.last_of[batch.header.producer_id] = batch

    def acknowledged(self) -> list[Written]:
        """The acknowledged batches, in the order of their appends."""
        return [written for written in self.batches.values() if written.is_acknowledged]

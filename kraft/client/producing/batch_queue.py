"""The unacknowledged batches of one partition, in order, and their sequence numbers."""

from collections import deque
from collections.abc import Callable, Iterator, Mapping

from kafkawire.compression import Compression
from kafkawire.errors import KafkaError
from kraft.client.errors import OutcomeUnknownError
from kraft.client.producing.batches import MAX_RECORDS, PendingBatch, Producer


class BatchQueue:
    """Batches move from `waiting` to `sealed`, where their bytes and sequence numbers are fixed.

    `released` is called for every batch that leaves. `batch_size` shrinks when a batch was too large.
    """

    def __init__(
        self,
        batch_size: int,
        compression: Compression,
        released: Callable[[PendingBatch], None],
        *,
        transactional: bool,
    ) -> None:
        self.waiting: deque[PendingBatch] = deque()
        self.sealed: deque[PendingBatch] = deque()
        self.batch_size = batch_size
        self._compression = compression
        self._released = released
        self._transactional = transactional
        self._identity = Producer(-1, -1)
        self._next_sequence = 0

    def __iter__(self) -> Iterator[PendingBatch]:
        return iter((*self.sealed, *self.waiting))

    @property
    def room(self) -> int:
        """Bytes that the newest waiting batch can still take."""
        if not self.waiting or len(self.waiting[-1].records) >= MAX_RECORDS:
            return 0
        return self.batch_size - self.waiting[-1].size

    def identify(self, identity: Producer, sequence: int = 0) -> bool:
        """Seal later batches as `identity`. Returns True for a new identity, which starts at `sequence`."""
        if is_new := identity != self._identity:
            self._identity = identity
            self._next_sequence = sequence
        return is_new

    def seal(self) -> None:
        """Encode the oldest waiting batch."""
        self._next_sequence = self._encode(self.waiting[0], self._next_sequence)
        self.sealed.append(self.waiting.popleft())

    def _encode(self, batch: PendingBatch, sequence: int) -> int:
        return batch.encode(self._identity, sequence, self._compression, transactional=self._transactional)

    def unseal(self, sequence: int, error: KafkaError) -> None:
        """Move the sealed batches back to `waiting`, and continue at `sequence`.

        A batch that may be stored fails instead: under another sequence number it could be stored twice.
        """
        while self.sealed:
            if (batch := self.sealed.pop()).attempts:
                self._fail(batch, error)
            else:
                self.waiting.appendleft(batch)
        self._next_sequence = sequence

    def split_oldest(self) -> None:
        """Replace the oldest batch by smaller batches. Each record keeps its sequence number (KIP-126)."""
        batch = self.sealed.popleft()
        self.batch_size = min(self.batch_size, batch.size // 2)
        parts = batch.split(self.batch_size)
        self.sealed.extendleft(reversed(parts))
        sequence = batch.sequence
        for part in parts:
            sequence = self._encode(part, sequence)

    def refuse_oldest(self, error: KafkaError, reasons: Mapping[int, str]) -> None:
        """Fail the records of the oldest batch whose indexes have `reasons` (KIP-467). The rest waits again.

        The whole batch fails if no record is named, or if an earlier attempt may have stored the batch.
        """
        batch = self.sealed.popleft()
        indexes = range(len(batch.records))
        others = [index for index in indexes if index not in reasons]
        if batch.attempts or len(others) == len(indexes):
            self._fail(batch, error)
        else:
            boundaries = {index for index in indexes if reasons.get(index) != reasons.get(index - 1)}
            if others:  # a leader need not name all invalid records, so halving limits the resends
                boundaries.add(others[len(others) // 2])
            batch.split(batch.size, boundaries)
            self.sealed.extendleft(part for at, part in reversed(batch.parts.items()) if at not in reasons)
            for at, part in batch.parts.items():
                if at in reasons:
                    self._fail(part, KafkaError(error.code, reasons[at]))
        self.unseal(batch.sequence, error)

    def acknowledge_oldest(self, base_offset: int) -> PendingBatch:
        """Remove and return the oldest batch, which is stored at `base_offset`."""
        batch = self.sealed.popleft()
        batch.succeed(base_offset)
        self._released(batch)
        return batch

    def fail_oldest(self, error: KafkaError) -> None:
        """Fail the oldest sealed batch."""
        self._fail(self.sealed.popleft(), error)

    def fail_waiting(self, error: KafkaError) -> None:
        """Fail the batches that were not sent."""
        while self.waiting:
            self._fail(self.waiting.popleft(), error)

    def fail_all(self, error: KafkaError) -> None:
        """Fail all batches."""
        while self.sealed:
            self.fail_oldest(error)
        self.fail_waiting(error)

    def _fail(self, batch: PendingBatch, error: KafkaError) -> None:
        batch.fail(OutcomeUnknownError(error.code, error.message) if batch.attempts else error)
        self._released(batch)

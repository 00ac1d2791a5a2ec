"""Keeps a producer's batches in order after a retriable error, while later batches are in flight.

A partition accepts any first sequence from an unknown producer, whose state may have expired (KIP-360). If
batch 1 is rejected and the cause then vanishes, batch 2 would be stored first. Batch 1 would stay out of
order forever, an error that some clients treat as success. Later batches therefore get the same error until
the rejected batch is retried.
"""

from typing import Final, NamedTuple

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProducePartition
from kafkawire.records import BatchHeader, read_header
from logstore.producers.producers import ProducerState, ProducerStates
from metadata.controller.topics.topic_names import MAX_NAME_LENGTH

BLOCK_TIMEOUT: Final = 10.0
"""Seconds for which a rejection blocks later batches, enough for batches in flight to arrive.

This also bounds the wait of a client that has dropped the rejected batch.
"""
MAX_REMEMBERED: Final = 10_000
"""Number of refused batches at which all are forgotten."""

_SEQUENCES: Final = 2**31


class _Refused(NamedTuple):
    epoch: int
    sequence: int
    code: ErrorCode
    until: float

    def precedes(self, header: BatchHeader) -> bool:
        """Whether the batch comes later in the same epoch. Sequence numbers wrap around."""
        ahead = (header.base_sequence - self.sequence) % _SEQUENCES
        return header.producer_epoch == self.epoch and 0 < ahead < _SEQUENCES // 2

    def is_stored(self, state: ProducerState | None) -> bool:
        """Whether the log has the refused batch. The log's own check of sequences then keeps the order."""
        return (
            state is not None
            and state.epoch == self.epoch
            and bool(state.batches)
            and (state.last_sequence - self.sequence) % _SEQUENCES < _SEQUENCES // 2
        )


class RefusedBatches:
    """Recently rejected batches that their producers will retry. `now` is monotonic seconds."""

    def __init__(self) -> None:
        self.by_partition: dict[tuple[TopicRef, int], dict[int, _Refused]] = {}
        """Rejections by partition and producer id. Usually empty: test that before calling `check`."""
        self._count = 0
        self._until = 0.0

    def check(self, part: ProducePartition, known: ProducerStates, now: float) -> None:
        """Raise the KafkaError of an earlier batch that must be stored first.

        `known` are the partition's producers; another leader may have stored the earlier batch.
        """
        if now >= self._until:
            self._clear()
        producers = self.by_partition.get((part.topic, part.partition))
        header = None if producers is None else _header_of(part)
        if producers is None or header is None:
            return
        refused = producers.get(header.producer_id)
        if refused is None:
            return
        is_awaited = now < refused.until and not refused.is_stored(known.get(header.producer_id))
        if is_awaited and refused.precedes(header):
            raise KafkaError(refused.code, "an earlier batch of the producer was refused")
        del producers[header.producer_id]
        self._count -= 1
        if not producers:
            del self.by_partition[part.topic, part.partition]

    def note(self, part: ProducePartition, code: ErrorCode, now: float) -> None:
        """Remember a rejected batch, unless the error is fatal or an earlier batch is already awaited."""
        header = _header_of(part) if code.retriable and len(part.topic) <= MAX_NAME_LENGTH else None
        if header is None:
            return
        if self._count >= MAX_REMEMBERED:
            self._clear()
        producers = self.by_partition.setdefault((part.topic, part.partition), {})
        known = producers.get(header.producer_id)
        if known is not None and now < known.until and known.precedes(header):
            return
        self._count += known is None
        self._until = now + BLOCK_TIMEOUT
        producers[header.producer_id] = _Refused(
            header.producer_epoch, header.base_sequence, code, self._until
        )

    def _clear(self) -> None:
        self.by_partition.clear()
        self._count = 0


def _header_of(part: ProducePartition) -> BatchHeader | None:
    """The header of a batch with a sequence."""
    try:
        header = read_header(part.records or b"")
    except KafkaError:
        return None
    return header if header.producer_id >= 0 and header.base_sequence >= 0 else None

"""Keeps a producer's batches in order where one is refused for now and the next ones are on their way.

A partition that does not know a producer takes any sequence first, since the producer's state may have
expired (KIP-360). Where the first batch was refused, and the cause is gone when the second one arrives, the
second one would take its place. The first one would then be out of order for ever, and some clients take that
answer for a success. So a later batch is refused like the earlier one until that comes again.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.produce import ProducePartition
from kafkawire.records import BatchHeader, read_header
from logstore.producers.producers import ProducerStates
from metadata.controller.topics.topic_names import MAX_NAME_LENGTH

ON_THEIR_WAY: Final = 10.0
"""Seconds after a refusal in which batches may arrive that were sent before the client knew of it. A client
that gave the refused batch up, and goes on behind it, has to wait for no longer."""
MOST: Final = 10_000
"""Refused batches that are remembered."""

_SEQUENCES: Final = 2**31


class _Refused(NamedTuple):
    epoch: int
    sequence: int
    code: ErrorCode
    until: float

    def precedes(self, header: BatchHeader) -> bool:
        """Whether the batch comes later in the same epoch. Sequences begin anew after the largest one."""
        ahead = (header.base_sequence - self.sequence) % _SEQUENCES
        return header.producer_epoch == self.epoch and 0 < ahead < _SEQUENCES // 2


class RefusedBatches:
    """The batches that a broker refused a moment ago and that their producers send again. `now` is monotonic
    seconds."""

    def __init__(self) -> None:
        self.by_partition: dict[tuple[TopicRef, int], dict[int, _Refused]] = {}
        """By producer id. Mostly empty: look before you call `check`."""
        self._count = 0
        self._until = 0.0

    def check(self, part: ProducePartition, known: ProducerStates, now: float) -> None:
        """Raise KafkaError, with the code of the earlier batch, if that has to come first. `known` are the
        producers of the partition, which may have taken the earlier batch from another leader."""
        if now >= self._until:
            self._clear()
        producers = self.by_partition.get((part.topic, part.partition))
        header = None if producers is None else _header_of(part)
        if producers is None or header is None:
            return
        refused = producers.get(header.producer_id)
        if refused is None:
            return
        if now < refused.until and refused.precedes(header) and not _follows(header, known):
            raise KafkaError(refused.code, "an earlier batch of the producer was refused")
        del producers[header.producer_id]
        self._count -= 1
        if not producers:
            del self.by_partition[part.topic, part.partition]

    def note(self, part: ProducePartition, code: ErrorCode, now: float) -> None:
        """A batch was refused. Nothing is to be remembered if its producer does not send it again, or if an
        earlier one is waited for."""
        header = _header_of(part) if code.retriable and len(part.topic) <= MAX_NAME_LENGTH else None
        if header is None:
            return
        if self._count >= MOST:
            self._clear()
        producers = self.by_partition.setdefault((part.topic, part.partition), {})
        known = producers.get(header.producer_id)
        if known is not None and now < known.until and known.precedes(header):
            return
        self._count += known is None
        self._until = now + ON_THEIR_WAY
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


def _follows(header: BatchHeader, known: ProducerStates) -> bool:
    """Whether the batch comes right behind the last one that is stored."""
    state = known.get(header.producer_id)
    return (
        state is not None
        and state.epoch == header.producer_epoch
        and header.base_sequence == (state.last_sequence + 1) % _SEQUENCES
    )

"""Checks the acknowledgements of one partition, and turns them into ranges of one type."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final, Protocol, TypeAlias

from kafkawire.codec.primitives import invalid

GAP: Final = 0
ACCEPT: Final = 1
RELEASE: Final = 2
REJECT: Final = 3
RENEW: Final = 4

Acknowledged: TypeAlias = tuple[int, int, int]
"""First offset, end offset (exclusive) and acknowledgement type."""


class AcknowledgementBatch(Protocol):
    """A range of offsets, with one type for all offsets or one type for each offset."""

    @property
    def first_offset(self) -> int: ...

    @property
    def last_offset(self) -> int: ...

    @property
    def acknowledge_types(self) -> Sequence[int]: ...


def ranges_of(batches: Iterable[AcknowledgementBatch], *, may_renew: bool) -> list[Acknowledged]:
    """Ascending ranges without overlap. Raises KafkaError(INVALID_REQUEST)."""
    ranges: list[Acknowledged] = []
    end = 0
    for batch in batches:
        first, types = batch.first_offset, batch.acknowledge_types
        if not end <= first <= batch.last_offset:
            raise invalid("acknowledged ranges must ascend without overlap")
        end = batch.last_offset + 1
        if len(types) == 1:
            ranges.append((first, end, types[0]))
        elif len(types) == end - first:
            for kind, same in groupby(types):
                ranges.append((first, first + len(list(same)), kind))
                first = ranges[-1][1]
        else:
            raise invalid("a range needs one acknowledgement type, or one type for each offset")
    for _, _, kind in ranges:
        if not GAP <= kind <= RENEW:
            raise invalid(f"unknown acknowledgement type {kind}")
        if kind == RENEW and not may_renew:
            raise invalid("a renewal needs IsRenewAck")
    return ranges

"""Checks the acknowledgements of one partition, and turns them into ranges of one type."""

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from typing import Final, Protocol

from kafkawire.codec.primitives import invalid

GAP: Final = 0
ACCEPT: Final = 1
RELEASE: Final = 2
REJECT: Final = 3
RENEW: Final = 4
GIVE_BACK: Final = 5
"""A release that costs no delivery. On the wire, this type is RELEASE with a tag."""

Acknowledged = tuple[int, int, int]
"""First offset, end offset (exclusive) and acknowledgement type."""


class AcknowledgementBatch(Protocol):
    """A range of offsets, with one type for all offsets or one type for each offset."""

    @property
    def first_offset(self) -> int: ...

    @property
    def last_offset(self) -> int: ...

    @property
    def acknowledge_types(self) -> Sequence[int]: ...

    @property
    def delivery_count(self) -> int: ...

    @property
    def batch_epoch(self) -> int: ...

    @property
    def is_given_back(self) -> bool: ...

    @property
    def lock_epoch(self) -> int: ...

    @property
    def error(self) -> str: ...


def ranges_of(batches: Iterable[AcknowledgementBatch], *, may_renew: bool) -> list[Acknowledged]:
    """Ascending ranges without overlap. Raises KafkaError(INVALID_REQUEST)."""
    ranges: list[Acknowledged] = []
    end = 0
    for batch in batches:
        first = batch.first_offset
        types = batch.acknowledge_types
        if not end <= first <= batch.last_offset:
            raise invalid("acknowledged ranges must ascend without overlap")
        end = batch.last_offset + 1
        for kind in set(types):
            if not GAP <= kind <= RENEW:
                raise invalid(f"unknown acknowledgement type {kind}")
            if kind == RENEW and not may_renew:
                raise invalid("a renewal needs IsRenewAck")
        if len(types) == 1:
            ranges.append((first, end, GIVE_BACK if batch.is_given_back and RELEASE in types else types[0]))
        elif batch.delivery_count or batch.is_given_back:
            raise invalid("a range that is claimed or given back needs one acknowledgement type")
        elif len(types) == end - first:
            for kind, same in groupby(types):
                ranges.append((first, first + len(list(same)), kind))
                first = ranges[-1][1]
        else:
            raise invalid("a range needs one acknowledgement type, or one type for each offset")
    return ranges


def claims_of(
    batches: Iterable[AcknowledgementBatch], is_kept: Callable[[int, int], bool], stored_epoch: int
) -> dict[int, int]:
    """The delivery count of each claimed range, by its first offset.

    `is_kept` takes a leader epoch and an offset. Other records may have the offsets that a log has lost.
    `stored_epoch` is the epoch of the last leader before this one that has written the state. That leader may
    have given the records of a member that has missed its grace to another member, with the same count.
    """
    return {
        batch.first_offset: batch.delivery_count
        for batch in batches
        if batch.delivery_count > 0
        and not 0 <= batch.lock_epoch < stored_epoch
        and is_kept(batch.batch_epoch, batch.last_offset)
    }

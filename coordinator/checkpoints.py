"""Checkpoints, which list the records of a coordinator's log that a load still needs.

A checkpoint selects the records that a complete compaction would keep, so it needs no knowledge of a shard's
state. docs/design/coordinators.md has the design.

A checkpoint's value is a version (int16), the offset `end` (int64), and a zlib stream with the distance of
each listed offset from the previous one (int64 each, the first from 0).
"""

import struct
import zlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, count, islice, pairwise
from typing import Final, NamedTuple

from coordinator.decision import LogRecord, TransactionMarker
from kafkawire.records import ControlType

CHECKPOINT_KEY: Final = b"mode -1 kraft.checkpoint"
"""A key that other readers of the internal topics skip.

In Kafka's formats, its first two bytes are an unknown record type. To a mirror of the schema registry, also
one of release 0.12.0, it is a mode, and mirrors do not copy modes.
"""

BYTES_PER_RECORD: Final = 256
"""A large value counts as one further record for each time this many bytes."""

_VERSION: Final = 0
_HEADER: Final = struct.Struct(">hq")
_DISTANCE: Final = struct.Struct(">q")
_OFFSETS_PER_STEP: Final = 2048


class Checkpoint(NamedTuple):
    """Below the offset `end`, a load needs only the records and markers at the ascending `offsets`."""

    end: int
    offsets: Iterable[int]


class LiveRecords:
    """Follows a log, and knows the offsets of the records that make up its present state.

    These are each key's latest committed value, the marker that committed that value if it is transactional,
    and the values of open transactions.
    """

    def __init__(self) -> None:
        self.written = 0
        """The records and markers that this object has seen; see `BYTES_PER_RECORD`."""
        self.checkpointed = 0
        """The part of `written` that the log's latest checkpoint covers."""
        self._latest: dict[bytes, int] = {}
        """In the order of the updates, so that sorting the offsets takes linear time."""
        self._markers: dict[bytes, int] = {}
        self._open: dict[int, dict[bytes, int]] = {}

    def add(self, record: LogRecord) -> None:
        """Follow a record that has its offset."""
        key = record.key
        value = record.value
        self.written += 1 if value is None else 1 + len(value) // BYTES_PER_RECORD
        if value is not None and record.transactional:
            self._open.setdefault(record.producer_id, {})[key] = record.offset
            return
        self._latest.pop(key, None)
        if self._markers:
            self._markers.pop(key, None)
        if value is not None:
            self._latest[key] = record.offset
        else:
            for pending in self._open.values():
                pending.pop(key, None)

    def add_values(self, keys: Sequence[bytes], values: Sequence[bytes], first_offset: int) -> None:
        """As `add`, for consecutive records that have a value and belong to no transaction."""
        self.written += len(keys) + sum([len(value) // BYTES_PER_RECORD for value in values])
        forget = self._latest.pop
        for key in keys:
            forget(key, None)
        self._latest.update(zip(keys, count(first_offset)))
        if self._markers:
            for key in keys:
                self._markers.pop(key, None)

    def add_marker(self, marker: TransactionMarker, marker_offset: int) -> None:
        """Follow the end of a transaction. As in compaction, the value with the higher offset wins."""
        self.written += 1
        pending = self._open.pop(marker.producer_id, {})
        if marker.kind is not ControlType.COMMIT:
            return
        for key, offset in pending.items():
            if offset > self._latest.get(key, -1):
                self._latest.pop(key, None)
                self._latest[key] = offset
                self._markers[key] = marker_offset

    def needs_checkpoint(self, interval: int) -> bool:
        """Whether at least `interval` records follow the latest checkpoint.

        A larger state waits for as many records as it has, so the cost for each written record is constant.
        """
        uncovered = self.written - self.checkpointed
        return uncovered >= interval and uncovered >= len(self._latest)

    def offsets(self) -> list[int]:
        """The offsets of the live records and markers, in ascending order."""
        offsets = [*self._latest.values(), *set(self._markers.values())]
        for pending in self._open.values():
            offsets += pending.values()
        offsets.sort()
        return offsets


def encode_checkpoint(checkpoint: Checkpoint) -> Iterator[bytes]:
    """The parts of a checkpoint's value. Each part is one step of work."""
    yield _HEADER.pack(_VERSION, checkpoint.end)
    compressor = zlib.compressobj(1)
    offsets = iter(checkpoint.offsets)
    last = 0
    while chunk := list(islice(offsets, _OFFSETS_PER_STEP)):
        distances = (offset - previous for previous, offset in pairwise((last, *chunk)))
        yield compressor.compress(b"".join(map(_DISTANCE.pack, distances)))
        last = chunk[-1]
    yield compressor.flush()


def decode_checkpoint(value: bytes) -> Checkpoint | None:
    """A checkpoint whose offsets can be iterated once. None if the value has an unknown layout."""
    try:
        version, end = _HEADER.unpack_from(value)
        distances = _DISTANCE.iter_unpack(zlib.decompress(value[_HEADER.size :]))
    except struct.error, zlib.error:
        return None
    return Checkpoint(end, accumulate(distance for (distance,) in distances)) if version == _VERSION else None

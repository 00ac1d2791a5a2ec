"""The fetcher's state of one assigned partition: its position, and the records fetched ahead."""

import asyncio
from collections import deque

import msgspec

from kafkawire.errors import KafkaError
from kraft.client.cluster import Leader
from kraft.client.consuming.decoding import Decoded, Packed, unpack
from kraft.client.consuming.lazy_records import LazyRecords
from kraft.client.consuming.offset_lookup import NO_EPOCH, Found


class BufferedResponse(msgspec.Struct):
    """A partition's part of a response. `left` are the records that were not taken yet."""

    decoded: Decoded
    left: LazyRecords
    high_watermark: int
    inflated: int = 0
    """Bytes that decompression has produced."""


class PartitionBuffer(msgspec.Struct):
    """An assigned partition. `take` continues at `position`, the next fetch starts at `ahead`."""

    position: Found
    ahead: Found
    topic_id: bytes | None = None
    """The incarnation of the topic that the positions belong to. None follows the topic's name."""
    chunks: deque[BufferedResponse] = msgspec.field(default_factory=deque)
    asking: asyncio.Task[None] | None = None
    """Validates or resets the position at the leader. The partition is not fetched meanwhile."""
    checked_epoch: int = NO_EPOCH
    failed: Leader | None = None
    error: KafkaError | None = None
    size: int = 0
    """Decompressed bytes of `chunks`."""
    _reset: int | None = None
    cause: int | OSError | None = None
    """The error code or the connection's failure that has set `failed`."""
    high_watermark: int = -1
    packed: Packed | None = None
    """The batches of the last response that follow `ahead`. The partition is not fetched meanwhile."""
    inflated: int = 0
    """The part of `size` that decompression has produced."""
    replacements: int = 0
    """The cluster's `replacements` when the position was set."""

    @property
    def has_topic_id(self) -> bool:
        """Whether a fetch can name the topic by its id. Old brokers give an id of zeros."""
        return any(self.topic_id or b"")

    def go_to(self, position: Found) -> None:
        """Discard buffered records and continue at `position`."""
        if position.offset != self.position.offset:
            self._reset = position.offset
        self.position = position
        self.ahead = position
        self.chunks.clear()
        self.size = 0
        self.inflated = 0
        self.packed = None

    def take_reset(self) -> int | None:
        """The offset to which `go_to` has moved the position since the previous call, if any."""
        offset = self._reset
        self._reset = None
        return offset

    def unpack(self, limit: int, *, committed_only: bool, lazy: bool) -> None:
        """Move batches from `packed` to `chunks` until `limit` bytes are decompressed; raises KafkaError."""
        assert self.packed is not None
        packed = self.packed
        self.packed = None
        decoded, inflated, self.packed = unpack(
            packed, self.ahead.offset, limit, committed_only=committed_only, lazy=lazy
        )
        self.add(decoded, self.high_watermark, inflated)

    def detach(self) -> None:
        """Copy `packed` out of a much larger response, which would otherwise stay in memory."""
        if self.packed is not None and 2 * len(data := self.packed.data) < memoryview(data.obj).nbytes:
            self.packed = self.packed._replace(data=memoryview(bytes(data)), position=0)

    def add(self, decoded: Decoded, high_watermark: int, inflated: int = 0) -> None:
        """Buffer the records that follow `ahead`."""
        assert isinstance(decoded.records, LazyRecords)
        if decoded.next_offset > self.ahead.offset:
            self.ahead = decoded.end
            self.chunks.append(BufferedResponse(decoded, decoded.records, high_watermark, inflated))
            self.inflated += inflated
            self.size += decoded.records.size

    def take(self, most: int | None) -> tuple[LazyRecords, int]:
        """Take up to `most` records of the oldest response, and return them with the high watermark."""
        chunk = self.chunks[0]
        records = chunk.left
        if most is None or most >= len(records):
            self.chunks.popleft()
            self.size -= records.size
            self.inflated -= chunk.inflated
            self.position = chunk.decoded.end
        else:
            chunk.left = records.part(most)
            records = records.part(0, most)
            self.position = chunk.decoded.after(records.offset(-1))
        return records, chunk.high_watermark

"""Remembers the codecs of the source's batches, because the consumers may be unable to read another codec."""

from collections import deque

from kafkawire.compression import Compression
from kraft.admin.operations.records.scanning.range_reader import RangePart, ReadTrail


class CodecTrail(ReadTrail):
    """The trail of a forward scan, with the offsets at which a partition's codec changes."""

    def __init__(self) -> None:
        super().__init__()
        self._changes: dict[int, deque[tuple[int, Compression]]] = {}

    def add_part(self, part: RangePart) -> None:
        """See `ReadTrail`."""
        changes = self._changes.setdefault(part.partition, deque())
        for records in part.responses:
            for batch, _ in records.spans():
                if not changes or changes[-1][1] is not batch.header.compression:
                    changes.append((batch.header.base_offset, batch.header.compression))

    def advance(self, partition: int, offset: int) -> Compression:
        """Return the codec at an offset, and forget the codecs before that offset."""
        changes = self._changes.get(partition)
        while changes and len(changes) > 1 and changes[1][0] <= offset:
            changes.popleft()
        return changes[0][1] if changes else Compression.NONE

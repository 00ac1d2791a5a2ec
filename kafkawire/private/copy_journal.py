"""The entries of `__kraft_copy`, the journal of `kraft copy` on the receiving cluster.

The copy writes the entries. A promoted mirror reads them at its source, to tell the way back's records from
late records. Earlier releases ignore the fields that they do not know.
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

JOURNAL_TOPIC: Final = "__kraft_copy"
ID_PREFIX: Final = "kraft-copy-"
NO_FILTER: Final[Sequence[object]] = (None, None, (), (), ())


class OffsetRun(NamedTuple):
    """Records with consecutive offsets in both topics."""

    source: int
    destination: int
    length: int


class CopyCheckpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """A journal's entry: by partition, the next offset to read, and the records since the previous entry."""

    positions: dict[int, int]
    runs: dict[int, list[OffsetRun]]
    epochs: dict[int, int] = msgspec.field(default_factory=dict)
    """The source's leader epochs. An epoch that ends before its position reveals a truncated source."""
    announced: dict[int, list[OffsetRun]] = msgspec.field(default_factory=dict)
    """Records that the way back is about to write. Such an entry has no positions and no runs."""
    producer: tuple[int, int] | None = None
    """The producer id and epoch with which the announced records are written."""
    sequences: dict[int, int] = msgspec.field(default_factory=dict)
    """The sequence number of each partition's first announced record."""
    carried: dict[int, list[OffsetRun]] = msgspec.field(default_factory=dict)
    """Records that the way back has left out, since the destination has them as late records.

    In an announcement they count only once the next run has stated them again.
    """
    from_ms: int | None = None
    """In the first entry, the time before which the copy leaves out records."""
    passed_from_ms: int | None = None
    """The time from which a run has left out records that lie before its positions."""


def journal_key(
    source: tuple[str, bytes],
    destination: tuple[str, bytes],
    promoted: Mapping[int, int] | None,
    conditions: Sequence[object] = NO_FILTER,
) -> str:
    """The key of a copy's entries. Each topic is given by its name and id. Journals store this value."""
    topics = [(name, topic_id.hex()) for name, topic_id in (source, destination)]
    identity = msgspec.json.encode([topics, *conditions])
    if promoted:
        identity += msgspec.json.encode(sorted(promoted.items()))
    return f"{ID_PREFIX}{hashlib.sha256(identity).hexdigest()[:24]}"


class OffsetSet:
    """Offsets of one partition, as sorted ranges."""

    def __init__(self) -> None:
        self._ranges: list[range] = []

    def add(self, runs: Sequence[OffsetRun]) -> None:
        """Add the offsets that these records have in the destination."""
        for run in runs:
            new = range(run.destination, run.destination + run.length)
            if self._ranges and self._ranges[-1].stop == new.start:
                self._ranges[-1] = range(self._ranges[-1].start, new.stop)
            else:
                self._ranges.append(new)

    def missing_in(self, offsets: range) -> list[range]:
        """The parts of `offsets` that the set lacks."""
        self._ranges.sort(key=lambda known: known.start)
        missing = []
        start = offsets.start
        for known in self._ranges:
            missing.append(range(start, min(known.start, offsets.stop)))
            start = max(start, known.stop)
        missing.append(range(start, offsets.stop))
        return [part for part in missing if part]

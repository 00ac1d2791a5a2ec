"""The damaged ranges of a segment."""

from bisect import insort
from typing import Final, NamedTuple

UNKNOWN_TIMESTAMP: Final = 2**63 - 1
_NOWHERE: Final = -1


class Damage(NamedTuple):
    """The offsets [`start`, `end`) cannot be read. Their bytes were those from `position` to `end_position`.

    `largest_timestamp` (ms) is known only from entries. An empty range asks for a new file of the segment.
    """

    start: int
    end: int
    position: int = _NOWHERE
    end_position: int = _NOWHERE
    largest_timestamp: int = UNKNOWN_TIMESTAMP

    @property
    def is_located(self) -> bool:
        """False if only a failed read has marked the offset. The cause may lie nearby, or be gone."""
        return self.position != _NOWHERE

    def overlaps(self, other: Damage) -> bool:
        return self.start < other.end and other.start < self.end


def add_damage(ranges: list[Damage], found: Damage) -> None:
    """Insert `found` into the ascending `ranges`. Located ranges that touch each other become one."""
    touching = [old for old in ranges if old.start <= found.end and found.start <= old.end]
    if not found.is_located:
        if not any(map(found.overlaps, touching)):
            insort(ranges, found)
        return
    joined = [found, *(old for old in touching if old.is_located)]
    for old in touching:
        if old.is_located or old.overlaps(found):
            ranges.remove(old)
    starts, ends, positions, end_positions, timestamps = zip(*joined, strict=True)
    insort(ranges, Damage(min(starts), max(ends), min(positions), max(end_positions), max(timestamps)))

"""Finds the positions of moved groups that the source has overtaken.

A group that has moved is usually ahead of its last position at the source, and that is right. But a trial
here also makes a group count as moved, while the real consumers work on at the source. The position here is
then *stale*: it is lower than the source's, or the source's position has changed more recently.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kafkawire.aliases import PartitionName


class Positions(NamedTuple):
    """A moved group's offsets in one partition. `here` is -1 without an offset."""

    here: int
    source: int
    is_source_newer: bool = False

    @property
    def is_stale(self) -> bool:
        """Whether the group would repeat records here, or skip records that its consumers have not read."""
        return self.here < self.source or (self.is_source_newer and self.here != self.source)


def compare_positions(
    found: Mapping[PartitionName, Positions], earlier: Mapping[PartitionName, Positions]
) -> dict[PartitionName, Positions]:
    """Note which side has changed last, by the result of the `earlier` comparison. No clock is trusted."""
    compared = {}
    for key, positions in found.items():
        before = earlier.get(key, positions)
        has_source_changed = before.is_source_newer or positions.source != before.source
        compared[key] = positions._replace(
            is_source_newer=has_source_changed and positions.here == before.here
        )
    return compared

"""Judges the counts of a soak: nothing grows with age, and no restart or copy brings anything back."""

from collections.abc import Mapping, Sequence
from typing import Final

from chaos.soak.simulated.census import Counts

Census = Mapping[str, Counts]
"""The counts of one moment, by their holder: a node, or the modules."""

FEW: Final = 8
"""Objects, entries or files by which a count may rise without a leak."""
FEW_BYTES: Final = 1024
NOISE: Final = 0.1
"""The share by which a count may rise besides. For example, later names and offsets have more digits."""

FEW_AFTER_A_START: Final = 3 * FEW
"""Objects of one class that a node may need for its start, such as one for each segment."""

UNCOUNTED: Final = frozenset({"_Encodings", "Grants", "_Varints", "EpochCache", "EpochStart"})
"""Classes that may grow: three caches with limits of some thousand entries, and a log's leader epochs."""


def grown(censuses: Sequence[Census]) -> list[str]:
    """A line for each count that rises through three equal parts of the censuses.

    A leak raises even the lowest count of each part. A single step does not, such as a coordinator's move,
    and neither does a table that is trimmed now and then.
    """
    size = len(censuses) // 3
    parts = (censuses[:size], censuses[size:-size], censuses[-size:])
    lines = []
    for holder, counts in censuses[-1].items():
        for name in sorted(counts):
            first, middle, last = ([census[holder][name] for census in part] for part in parts)
            rises_steadily = min(first) < min(middle) < min(last)
            if rises_steadily and min(last) > _with_margin(name, max(first)):
                lines.append(f"{name} of {holder} grew from {first[0]} to {last[-1]}")
    return lines


def revived(holder: str, counts: Counts, earlier: Sequence[Census]) -> list[str]:
    """A line for each class of which a restarted node has far more objects than any node had at rest."""
    lines = []
    for name, count in sorted(counts.items()):
        most = max(at_rest[name] for census in earlier for at_rest in census.values())
        if name.endswith(" objects") and count > 2 * most + FEW_AFTER_A_START:
            lines.append(f"{name} of {holder} rose to {count}, and no node had more than {most} before")
    return lines


def _with_margin(name: str, count: int) -> float:
    return count * (1 + NOISE) + (FEW_BYTES if name.endswith(" bytes") else FEW)

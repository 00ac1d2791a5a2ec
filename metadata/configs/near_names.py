"""Suggests the key that a misspelled name stands for.

Names are compared by their pairs of letters. difflib is too slow here: the controller looks for suggestions
while it validates thousands of topics.
"""

from collections.abc import Iterable
from functools import lru_cache
from itertools import pairwise
from typing import Final

_MIN_SIMILARITY: Final = 0.7
_MAX_LENGTH: Final = 100


def near_name(name: str, known: Iterable[str]) -> str | None:
    """The known name that is most like `name`, or None if none is close."""
    ours = _pairs(name[:_MAX_LENGTH].lower().replace("_", ".").replace("-", "."))

    def similarity(other: str) -> float:
        theirs = _pairs(other)
        return 2 * len(ours & theirs) / (len(ours) + len(theirs))

    best = max(known, key=similarity)
    return best if similarity(best) >= _MIN_SIMILARITY else None


@lru_cache(maxsize=64)  # room for all topic keys
def _pairs(name: str) -> frozenset[str]:
    return frozenset(first + second for first, second in pairwise(f"^{name}$"))

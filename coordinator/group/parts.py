"""Splits large housekeeping, such as expired offsets, into decisions that each fit into one batch."""

from collections.abc import Callable, Iterable
from typing import Final

BYTES_AT_ONCE: Final = 100_000
"""Limit of the tombstone bytes in one decision, unless the topic allows less."""


def tombstone_size(*names: str) -> int:
    """Upper bound of the bytes of a tombstone whose key has these names."""
    # A character takes up to four bytes. The rest is the record's overhead.
    return 4 * sum(map(len, names)) + 64


def first_part[T](items: Iterable[T], size: Callable[[T], int], largest: int) -> tuple[list[T], bool]:
    """The first items that fit into `largest` bytes (at least one item), and whether more remain."""
    part: list[T] = []
    taken = 0
    for item in items:
        taken += size(item)
        if part and taken > largest:
            return part, True
        part.append(item)
    return part, False

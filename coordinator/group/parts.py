"""Splits large housekeeping, such as expired offsets, into decisions that each fit into one batch."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeVar

T = TypeVar("T")

BYTES_AT_ONCE: Final = 100_000
"""Bytes of keys that one decision takes back at most, if the topic has so much room."""


def tombstone_size(*names: str) -> int:
    """Bytes, at most, of a record that takes back what was said of a key with these names in it."""
    # A character takes up to four bytes, a record some more.
    return 4 * sum(map(len, names)) + 64


def first_part(items: Iterable[T], size: Callable[[T], int], largest: int) -> tuple[list[T], bool]:
    """The first items that have up to `largest` bytes together, or one that is larger; and whether there are
    more."""
    part: list[T] = []
    taken = 0
    for each in items:
        taken += size(each)
        if part and taken > largest:
            return part, True
        part.append(each)
    return part, False

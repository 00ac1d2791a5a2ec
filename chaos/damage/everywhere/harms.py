"""What a failing disk does to one file."""

import random
from collections.abc import Sequence

from chaos.damage.files import FLIP, REMOVE, SHORTEN, whole_batches

HEADER_BIT = "header-bit"
BLOCK = "block"
ZEROS = "zeros"
MISPLACED = "misplaced"
FOREIGN = "foreign"
IN_PLACE = (FLIP, HEADER_BIT, BLOCK, ZEROS, MISPLACED, FOREIGN)
"""The harms that keep a file's size."""
HARMS = (*IN_PLACE, SHORTEN, REMOVE)
PAGE = 512
"""Bytes. A page covers a few of the simulation's batches."""
_UNCHECKED = (7, 7, 7, 6, 0, 11, 10, 15, 15, 15, 12)
"""Bytes of a batch's base offset, length and leader epoch. The lowest bytes give plausible values."""


def harmed(content: bytes, harm: str, others: Sequence[bytes], rng: random.Random) -> bytes:
    """A file's content after any harm but REMOVE. A misplaced page comes from one of the `others`.

    A FOREIGN page keeps its position, as between two partitions of the same shape.
    """
    starts = [start for start, _ in whole_batches(content)]
    position = rng.randrange(len(content))
    page = position - position % PAGE
    if harm == SHORTEN:
        return content[: rng.choice(starts) if starts and rng.random() < 0.5 else position]
    if harm == BLOCK:
        return _overwritten(content, position, rng.randbytes(rng.choice((4, 60, 300, 1000))))
    if harm == ZEROS:
        return _overwritten(content, page, bytes(PAGE))
    if harm in (MISPLACED, FOREIGN):
        source = rng.choice(others)
        start = page if harm == FOREIGN else rng.randrange(0, len(source) + 1, PAGE)
        return _overwritten(content, page, source[start : start + PAGE].ljust(PAGE, b"\0"))
    if harm == HEADER_BIT and starts:
        position = rng.choice((starts[-1], rng.choice(starts), rng.choice(starts))) + rng.choice(_UNCHECKED)
    return _overwritten(content, position, bytes([content[position] ^ 1 << rng.randrange(8)]))


def _overwritten(content: bytes, position: int, data: bytes) -> bytes:
    return (content[:position] + data + content[position + len(data) :])[: len(content)]

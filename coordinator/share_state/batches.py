"""Packs and merges the state batches of a share partition."""

from collections.abc import Iterable
from heapq import heappop, heappush
from itertools import pairwise
from struct import Struct
from typing import Final

from coordinator.share_state.values import ACKNOWLEDGED, ARCHIVED, ARCHIVING, StateBatch

_BATCH: Final = Struct(">qqbhx")
BATCH_SIZE: Final = _BATCH.size
_STATE_AT: Final = 16
MAX_DETAILED: Final = 20_000
"""Batches above which adjacent finished batches are joined, whatever their states and counts."""
_FINISHED: Final = 2
_PROGRESS: Final = {ARCHIVING: 1, ACKNOWLEDGED: _FINISHED, ARCHIVED: _FINISHED}


def pack(batches: Iterable[StateBatch]) -> bytes:
    """The batches as the items of a record's array."""
    return b"".join([_BATCH.pack(*batch) for batch in batches])


def unpack(packed: bytes) -> list[StateBatch]:
    """The inverse of `pack`."""
    return list(_BATCH.iter_unpack(packed))


def has_archiving(packed: bytes) -> bool:
    """Whether a batch awaits dead letters."""
    return ARCHIVING in packed[_STATE_AT::BATCH_SIZE]


def merge(batches: Iterable[StateBatch], start_offset: int) -> list[StateBatch]:
    """The batches from `start_offset` on, ascending and without overlap.

    Where batches overlap, the state nearest to the end wins, and then the higher delivery count. The order
    of writes therefore does not matter: a repeated or late write cannot revive a finished record.
    """
    waiting = sorted(
        (
            (max(first, start_offset), last, state, count)
            for first, last, state, count in batches
            if last >= start_offset
        ),
        reverse=True,
    )
    edges = sorted({edge for first, last, _, _ in waiting for edge in (first, last + 1)})
    covering: list[tuple[int, int, int, int]] = []
    pieces: list[StateBatch] = []
    for begin, end in pairwise(edges):
        while waiting and waiting[-1][0] <= begin:
            _, last, state, count = waiting.pop()
            heappush(covering, (-_PROGRESS.get(state, 0), -count, -state, last))
        while covering and covering[0][3] < begin:
            heappop(covering)
        if covering:
            pieces.append((begin, end - 1, -covering[0][2], -covering[0][1]))
    joined = _joined(pieces, any_finished=False)
    return joined if len(joined) <= MAX_DETAILED else _joined(joined, any_finished=True)


def _joined(pieces: list[StateBatch], *, any_finished: bool) -> list[StateBatch]:
    joined = pieces[:1]
    for piece in pieces[1:]:
        first, last, state, count = joined[-1]
        is_alike = piece[2:] == (state, count) or (
            any_finished and _PROGRESS.get(state) == _PROGRESS.get(piece[2]) == _FINISHED
        )
        if is_alike and piece[0] == last + 1:
            joined[-1] = (first, piece[1], state, count)
        else:
            joined.append(piece)
    return joined

"""Keeps the records that a wrapper collects unfinished, although the wrapper has asked for more.

`itertools.batched(records, 10)` makes the same calls as `enumerate(records)`. But after `enumerate` has asked
for more, the application lets go of the earlier record, while a batch keeps its records until they are
processed. So a record that a wrapper has taken stays unfinished for as long as the application refers to it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, Generic, TypeVar
from weakref import ref

from kraft.sdk.reading.holders import RecordHolder, is_running

T = TypeVar("T")

MOST_COLLECTED: Final = 10_000
"""Older records count as finished, so that a program that keeps its records for good still commits."""


class CollectedRecords(Generic[T]):
    """The records or batches that wrappers have passed. The latest one is still `in_hand`."""

    def __init__(self, in_hand: dict[RecordHolder, Sequence[T]]) -> None:
        self._in_hand = in_hand
        self._passed: deque[ref[T]] = deque(maxlen=MOST_COLLECTED)
        self._holder: RecordHolder | None = None

    def add(self, holder: RecordHolder) -> None:
        """Note that a wrapper is about to ask for more."""
        self._holder = holder
        self._passed.extend(map(ref, self._in_hand.get(holder, ())))

    def unfinished(self) -> list[T]:
        """The records that are still in use. While any loop waits, its variable has the previous record."""
        kept = [record for each in self._passed.copy() if (record := each()) is not None]
        return kept if len(kept) > 1 or self._holder in self._in_hand else []

    def take_in_hand(self) -> None:
        """Let the records share the fate of the latest one, even if the application now drops them."""
        if self._holder is not None and (latest := self._in_hand.get(self._holder)):
            if earlier := self.unfinished():
                self._in_hand[self._holder] = (*earlier, *latest)
            self._passed.clear()

    def finish(self, caller: RecordHolder) -> None:
        """Count the records as handled, unless another running task or thread has collected them."""
        if self._holder is None or self._holder is caller or not is_running(self._holder):
            self._passed.clear()

    def forget(self, is_settled: Callable[[T], bool]) -> None:
        """Let some records hold back no commit any more."""
        kept = (each for each in self._passed.copy() if (it := each()) is not None and not is_settled(it))
        self._passed = deque(kept, MOST_COLLECTED)

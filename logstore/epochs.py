"""The start offset of each leader epoch, by which replicas detect divergence.

A follower truncates to the leader's end of the follower's last epoch (KIP-101). For an unknown epoch the
leader returns the largest earlier epoch, and the follower asks again (KIP-279). Source:
`org.apache.kafka.storage.internals.epoch.LeaderEpochFileCache`.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple

NO_EPOCH = -1


class EpochStart(NamedTuple):
    """The first offset that a leader of `epoch` wrote, or would have written."""

    epoch: int
    start_offset: int


class EpochEnd(NamedTuple):
    """The end offset of `epoch`: its last offset plus one."""

    epoch: int
    end_offset: int


UNDEFINED_EPOCH_END = EpochEnd(NO_EPOCH, -1)


class EpochCache:
    """Epochs and their first offsets, both strictly ascending. `latest` is -1 while there are none.

    `is_guessed` means that the checkpoint is lost, and a hole hides the start of an epoch. Such epochs are
    never saved, and bar their log.
    """

    __slots__ = ("_epochs", "_starts", "is_guessed", "latest")

    def __init__(self, entries: Iterable[EpochStart] = ()) -> None:
        self._epochs: list[int] = []
        self._starts: list[int] = []
        self.latest = NO_EPOCH
        self.is_guessed = False
        for epoch, start_offset in entries:
            self.assign(epoch, start_offset)

    @property
    def entries(self) -> list[EpochStart]:
        return list(map(EpochStart, self._epochs, self._starts, strict=False))

    def is_new(self, epoch: int, start_offset: int) -> bool:
        """Whether `assign` would keep all present entries, and add one."""
        return epoch > self.latest and (not self._starts or start_offset > self._starts[-1])

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Record that `epoch` began at `start_offset`; True if the cache changed.

        Drops conflicting entries with later epochs or offsets. An epoch without records thus disappears once
        the next epoch begins at the same offset.
        """
        if epoch < 0 or start_offset < 0:
            raise ValueError(f"epoch {epoch} at offset {start_offset}")
        if epoch == self.latest and start_offset >= self._starts[-1]:
            return False
        while self._epochs and (self._epochs[-1] >= epoch or self._starts[-1] >= start_offset):
            self._epochs.pop()
            self._starts.pop()
        self._epochs.append(epoch)
        self._starts.append(start_offset)
        self.latest = epoch
        return True

    def assign_copied(self, epoch: int, end: int, base_offset: int, starts: Sequence[EpochStart]) -> bool:
        """Start the newer epoch of a copied batch at `base_offset`, whose predecessor ends at `end`.

        Compaction keeps the last batch of each epoch, so the next epoch usually begins at `end`. Releases
        before 0.6.0 have removed such batches. For example, epoch 1 ended at 20, but its last remaining batch
        ends at 10, and the next batch has epoch 2 and offset 25. Only the leader's `starts` show that epoch 2
        begins at 20. The result is True if such a start was taken.
        """
        in_gap = [start for start in starts if end <= start.start_offset <= base_offset]
        begins_inside_gap = bool(in_gap) and in_gap[-1].epoch == epoch and in_gap[-1].start_offset > end
        if not begins_inside_gap:
            self.assign(epoch, end)
            return False
        for start in in_gap:
            if self.latest < start.epoch <= epoch:
                self.assign(start.epoch, start.start_offset)
        return True

    def end_offset_for(self, epoch: int, log_end: int) -> EpochEnd:
        """The end of `epoch` in a log that ends at `log_end`.

        The latest epoch ends at `log_end`. An unknown epoch resolves to the largest earlier epoch. An epoch
        older than all ends at the log start. An epoch newer than all gives (-1, -1).
        """
        if epoch == NO_EPOCH or epoch > self.latest:
            return UNDEFINED_EPOCH_END
        if epoch == self.latest:
            return EpochEnd(epoch, log_end)
        later = bisect_right(self._epochs, epoch)
        end = self._starts[later]
        return EpochEnd(self._epochs[later - 1] if later else epoch, end)

    def epoch_at(self, offset: int) -> int:
        """The epoch in which `offset` was, or will be, written; -1 before the first known epoch."""
        number = bisect_right(self._starts, offset)
        return self._epochs[number - 1] if number else NO_EPOCH

    def contradict(self, offset: int, epoch: int) -> bool:
        """Whether `offset` is known to belong to another epoch."""
        return self.epoch_at(offset) not in (epoch, NO_EPOCH)

    def starts_within(self, start: int, end: int, most: int) -> list[EpochStart]:
        """The first `most` epochs that begin in [start, end)."""
        first = bisect_left(self._starts, start)
        stop = min(bisect_left(self._starts, end), first + most)
        return list(map(EpochStart, self._epochs[first:stop], self._starts[first:stop], strict=False))

    def truncate_end(self, offset: int) -> bool:
        """Forget the epochs that began at or past `offset`; True if there were any."""
        keep = bisect_left(self._starts, offset)
        if keep == len(self._starts):
            return False
        del self._epochs[keep:]
        del self._starts[keep:]
        self.latest = self._epochs[-1] if self._epochs else NO_EPOCH
        return True

    def truncate_start(self, offset: int) -> bool:
        """Drop the epochs before `offset`, and let the epoch that contains `offset` start there."""
        number = bisect_right(self._starts, offset) - 1
        if number < 0 or (number == 0 and self._starts[0] == offset):
            return False
        del self._epochs[:number]
        del self._starts[:number]
        self._starts[0] = offset
        return True

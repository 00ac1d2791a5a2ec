"""What a replica of a leaderless partition reports of its log, and how two such logs compare."""

from typing import Final, NamedTuple
from uuid import UUID

REPORTED_EPOCHS: Final = 8
"""The last leader epochs of a log that a report lists."""


class EpochStart(NamedTuple):
    """The first offset that a log has of a leader epoch."""

    epoch: int
    offset: int


class LogEnd(NamedTuple):
    """The end of a replica's log, which stays as it is during the leaderless `leader_epoch`.

    `epochs` are the last leader epochs with records, the latest first. The replica has `waited` that many
    seconds for a leader, since the partition lost its leader or its last eligible replica.
    """

    topic_id: UUID
    partition: int
    leader_epoch: int
    end_offset: int = 0
    high_watermark: int = 0
    epochs: tuple[EpochStart, ...] = ()
    waited: float = 0.0

    def is_ahead_of(self, other: LogEnd) -> bool:
        """Whether this log has the higher (epoch, log end). A log without records has no epoch to compare."""
        if self.epochs and other.epochs and self.epochs[0].epoch != other.epochs[0].epoch:
            return self.epochs[0].epoch > other.epochs[0].epoch
        return self.end_offset > other.end_offset

    def shares(self, other: LogEnd, end_offset: int) -> bool:
        """Whether this log has the records of `other` below `end_offset`, as far as the epochs tell."""
        ours = self._epoch_at(end_offset - 1)
        theirs = other._epoch_at(end_offset - 1)
        return end_offset <= self.end_offset and (ours is None or theirs is None or ours == theirs)

    def _epoch_at(self, offset: int) -> int | None:
        return next((start.epoch for start in self.epochs if start.offset <= offset), None)

"""Checks the leader epochs that a follower's recovery has read from its batches against the leader's.

No checksum covers a batch's epoch, so recovery accepts the epochs 3, 4, 4 for batches that were written with
3, 3, 4. Fetches compare only the last epoch, and would never notice. Once the leader has confirmed the last
batch (see `reused_epochs`), both logs have the same records, and the follower takes the leader's epochs.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from logstore.epochs import EpochStart
from replication.leader import LeaderRole
from replication.partition import LocalReplica

COMPARED_EPOCHS: Final = 16
"""Earlier epochs were synced long ago, and the epoch checkpoint confirms them."""


class ComparedRange(NamedTuple):
    """Offsets of a follower's log. `leader_epoch` is from the follower's metadata."""

    topic_id: bytes
    partition: int
    leader_epoch: int
    start: int
    end: int


def range_to_compare(follower: LocalReplica) -> ComparedRange | None:
    """The offsets of the last epochs; None if the log was not recovered, or the leader may be too old."""
    log = follower.log
    is_wanted = log.recovered_end is not None and log.config.checksums_epochs
    if not is_wanted or not (epochs := log.view.epochs[-COMPARED_EPOCHS:]):
        return None
    start = max(epochs[0].start_offset, log.local_start_offset)
    return ComparedRange(*follower.key, follower.leader_epoch, start, log.end_offset)


def leader_epochs(leader: LocalReplica | None, asked: ComparedRange) -> list[EpochStart]:
    """The epochs of those offsets that the leader has. Empty if it cannot tell."""
    if leader is None or not isinstance(leader.role, LeaderRole) or leader.leader_epoch != asked.leader_epoch:
        return []
    log = leader.log
    start = max(asked.start, log.start_offset)
    if not start < asked.end <= log.end_offset or log.epoch_at(start) < 0:
        return []
    later = (entry for entry in log.view.epochs if start < entry.start_offset < asked.end)
    return [EpochStart(log.epoch_at(start), start), *later]


def take_epochs(follower: LocalReplica, epochs: list[EpochStart]) -> bool:
    """Apply the result of `leader_epochs` after the comparison. Returns whether an epoch was corrected."""
    is_confirmed = not follower.needs_comparison and follower.log.recovered_end is not None
    return is_confirmed and bool(epochs) and follower.log.correct_epochs(epochs)

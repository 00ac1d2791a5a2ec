"""The controllers of a quorum, as the active controller sees them at one moment."""

from typing import Final
from uuid import UUID

import msgspec

ALIVE_WITHIN: Final = 2.0
"""Seconds of silence after which a controller no longer counts as alive."""


class RosterEntry(msgspec.Struct, frozen=True):
    """A voter or a learner."""

    node_id: int
    directory_id: UUID
    host: str
    port: int
    silent_for: float = 0.0
    """Seconds since its last Raft reply, or since this controller's election if there was no reply."""
    is_caught_up: bool = True
    """Whether it is alive, and has lately had all committed entries."""
    was_removed: bool = False
    """Whether an administrator removed this learner from the voters. Nothing promotes it unasked."""
    is_returning: bool = False
    """Whether this learner was a voter before it lost its disk. It gets its vote back by itself."""

    @property
    def is_alive(self) -> bool:
        return self.silent_for < ALIVE_WITHIN


class Roster(msgspec.Struct, frozen=True):
    """Voters and learners, each by ascending id. A voter that has lost its disk is in both for a moment."""

    leader_id: int
    voters: tuple[RosterEntry, ...]
    learners: tuple[RosterEntry, ...] = ()
    is_dynamic: bool = True
    """Whether the voters can change."""
    is_changing: bool = False
    """Whether a change of the voters is under way, or due. Another change would have to wait."""

    def voter(self, node_id: int) -> RosterEntry | None:
        return next((voter for voter in self.voters if voter.node_id == node_id), None)

    def learner(self, node_id: int) -> RosterEntry | None:
        return next((learner for learner in self.learners if learner.node_id == node_id), None)

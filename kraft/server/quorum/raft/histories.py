"""Notices a node whose machine went back to an earlier image, and whose log has gone its own way since.

Raft assumes that no node forgets. A reverted leader uses indexes and terms again for other entries, and a
reverted only voter needs nobody's vote for that. So each message of a dynamic quorum names an entry that its
sender knows to be committed. The entry's digest tells it from another entry with the same index and term.
"""

from kraft.server.quorum.identity import IdentityKeeper, RevertedError
from kraft.server.quorum.members import Members
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.messages import CommittedEntry
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.storage.journal import Journal


def own_commitment(journal: Journal, committed: int, members: Members) -> CommittedEntry:
    """The last entry that this node knows to be committed. `committed` is Raft's commit index."""
    index = journal.surely_committed(committed)
    alone_since = journal.voters_index if members.is_alone else None
    return CommittedEntry(index, journal.term_at(index), journal.digest_at(index), alone_since)


class Histories:
    """Compares the senders' commitments with the local log, which has the same origin and generation."""

    def __init__(self, raft: Raft, journal: Journal, members: Members, identity: IdentityKeeper) -> None:
        self._raft = raft
        self._journal = journal
        self._members = members
        self._identity = identity

    def admits(self, peer: int, theirs: CommittedEntry) -> bool:
        """Whether a message with this commitment is handled. Raises RevertedError."""
        raft = self._raft
        journal = self._journal
        if not guard.lacks(journal, theirs):
            return True
        own = own_commitment(journal, raft.commit_index, self._members)
        if guard.has_forgotten(own, theirs, raft.term if raft.is_leader else None):
            raise RevertedError(peer, theirs.index)
        if guard.may_lag(own, theirs):
            return True
        self._identity.refuse(peer, f"it has committed another entry {theirs.index} than this controller")
        return False

"""Holds the Raft log, term and vote in memory, and tracks which changes are durable.

pysyncobj changes the journal while it handles a message. Afterwards the driver passes the recorded changes to
the disk (`stored.py`), where they share one sync. An outgoing message waits for a position in this sequence
of changes.

The commit index is not stored; a leader resends or recomputes it. A stored commit index could cover stale
entries whose replacement was lost in a power loss.
"""

from typing import overload
from uuid import UUID

import msgspec
from crc32c import crc32c
from pysyncobj.journal import Journal as PysyncobjJournal

from kraft.server.quorum.commands import NO_OP, decode_voters_entry
from kraft.server.quorum.raft.messages import Entry
from kraft.server.quorum.storage.snapshots import Snapshot
from kraft.server.quorum.voter_set import VoterSet
from logstore.invariants import violated


class Append(msgspec.Struct, frozen=True):
    """Entries to append, with consecutive indexes."""

    entries: list[Entry]


class Truncate(msgspec.Struct, frozen=True):
    """Remove the entries from `index` on. Must be durable before replacements are written."""

    index: int


class Reset(msgspec.Struct, frozen=True):
    """Replace all entries with the last two entries of a snapshot."""

    entries: list[Entry]


class Discard(msgspec.Struct, frozen=True):
    """Entries below `index` are not needed any more."""

    index: int


class Vote(msgspec.Struct, frozen=True):
    """A term, and the candidate that this node voted for in that term."""

    term: int
    voted_for: int | None


class Seat(msgspec.Struct, frozen=True):
    """A node's place in a dynamic quorum."""

    directory_id: UUID
    """The identity under which this log and this vote count."""
    generation: int = 0
    """Rises with each recovery of the quorum."""
    is_only_voter: bool = False
    superseded_by: int = 0
    """The later generation that this node has met, if any. The next start sets the log aside."""


class QuorumIdentity(msgspec.Struct, frozen=True):
    """The ids of the static voters, and the origin of the committed log. Each is empty or None if unknown."""

    voters: tuple[int, ...]
    origin: str | None
    seat: Seat | None = None


JournalChange = Append | Truncate | Reset | Discard | Vote | QuorumIdentity


class Journal(PysyncobjJournal):  # type: ignore[misc]  # pysyncobj has no types
    """The in-memory Raft log. In pysyncobj's interface, positions count from the first retained entry.

    `snapshot` precedes the entries. A set of voters is in force while its entry is in the log.
    """

    def __init__(self, entries: list[Entry], vote: Vote, snapshot: Snapshot | None = None) -> None:
        self._entries = entries
        self._voter_sets: list[tuple[int, VoterSet]] = []
        """The sets of a dynamic quorum with their indexes, oldest first."""
        self._find_voters(snapshot)
        self._digests: list[int | None] = []
        """The digest of each entry."""
        self._add_digests()
        self.anchor: tuple[int, int] | None = None
        """See `QuorumConfig.anchor`."""
        self._vote = vote
        self._vote_at = 0
        self._changes: list[JournalChange] = []
        self._flight: int | None = None
        self._writing_index: int | None = None
        self.written = 0
        """The number of changes so far."""
        self.synced = 0
        """The number of durable changes."""
        self.synced_index = self._entries[-1][1] if self._entries else 0
        """The last entry that is durable, and still in the log."""

    # pysyncobj's interface.

    def add(self, command: bytes, idx: int, term: int) -> None:
        if self._entries and idx != self.last_index + 1:
            violated("entries have consecutive indexes", index=idx, last_index=self.last_index)
        entry = (command, idx, term)
        self._entries.append(entry)
        self._add_digests()
        if (voters := decode_voters_entry(command)) is not None:
            self._voter_sets.append((idx, voters))
        last = self._changes[-1] if self._changes else None
        if isinstance(last, Append):
            last.entries.append(entry)
            self.written += 1
        else:
            self._note(Append([entry]))

    def deleteEntriesFrom(self, entryFrom: int) -> None:  # noqa: N802, N803
        if entryFrom < len(self._entries):
            index = self._entries[entryFrom][1]
            del self._entries[entryFrom:], self._digests[entryFrom:]
            self._voter_sets = [entry for entry in self._voter_sets if entry[0] < index]
            self.synced_index = min(self.synced_index, index - 1)
            if self._writing_index is not None:
                self._writing_index = min(self._writing_index, index - 1)
            self._note(Truncate(index))

    @overload
    def __getitem__(self, item: int) -> Entry: ...
    @overload
    def __getitem__(self, item: slice) -> list[Entry]: ...
    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def setCurrentTerm(self, term: int, votedForNodeId: int | None) -> None:  # noqa: N802, N803
        vote = Vote(term, votedForNodeId)
        if vote != self._vote:
            self._vote = vote
            self._note(vote)
            self._vote_at = self.written

    def getCurrentTerm(self) -> int:  # noqa: N802
        return self._vote.term

    def getVotedForNodeId(self) -> int | None:  # noqa: N802
        return self._vote.voted_for

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:  # noqa: N802, N803
        """Ignored: the commit index is not stored."""

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        return 1

    def _destroy(self) -> None:
        """There are no resources to release."""

    # Our own interface, which uses Raft indexes.

    @property
    def first_index(self) -> int:
        return self._entries[0][1]

    @property
    def last_index(self) -> int:
        return self._entries[-1][1]

    @property
    def last_term(self) -> int:
        return self._entries[-1][2]

    @property
    def term_is_durable(self) -> bool:
        """Whether the current term, and the vote in it, would survive a power loss."""
        return self._vote_at <= self.synced

    def entry(self, index: int) -> Entry:
        """The entry at `index`, which must be in the journal."""
        position = index - self._entries[0][1]
        if position < 0:
            raise IndexError(f"entry {index} is below {self.first_index}")
        return self._entries[position]

    def term_at(self, index: int) -> int:
        """The term of the entry at `index`, which must be in the journal."""
        return self.entry(index)[2]

    def digest_at(self, index: int) -> int | None:
        """A checksum of the entries of one term, up to the entry at `index`, which must be in the journal.

        None if the term began before the snapshot from which this journal was opened or installed.
        """
        return self._digests[index - self.first_index]

    def _add_digests(self) -> None:
        entries = self._entries
        digests = self._digests
        for position in range(len(digests), len(entries)):
            command, _, term = entries[position]
            before = digests[-1] if position else None
            if position and term != entries[position - 1][2]:
                before = 0 if command == NO_OP else None  # a leader's first entry
            digests.append(None if before is None else crc32c(command, before))

    def surely_committed(self, committed: int) -> int:
        """The last entry that is committed, given Raft's commit index, which a restart resets.

        A leader appends a set of voters only when the previous set is committed.
        """
        sets = self._voter_sets
        known = max(committed, self.first_index, sets[-2][0] if len(sets) > 1 else 0)
        index, term = self.anchor or (0, 0)
        return index if known < index <= self.last_index and self.term_at(index) == term else known

    @property
    def voters(self) -> VoterSet | None:
        """The newest set of voters, committed or not; None if the log has no set."""
        return self._voter_sets[-1][1] if self._voter_sets else None

    @property
    def voters_index(self) -> int:
        """The index of the newest set of voters, or of the snapshot that has the set; 0 without a set."""
        return self._voter_sets[-1][0] if self._voter_sets else 0

    def voters_at(self, index: int) -> VoterSet | None:
        """The set in force at the entry `index`, which must not precede the snapshot."""
        return next((voters for at, voters in reversed(self._voter_sets) if at <= index), None)

    def _find_voters(self, snapshot: Snapshot | None) -> None:
        covered = 0 if snapshot is None else snapshot.id.last_index
        self._voter_sets = [] if snapshot is None or snapshot.voters is None else [(covered, snapshot.voters)]
        for command, index, _ in self._entries:
            if index > covered and (voters := decode_voters_entry(command)) is not None:
                self._voter_sets.append((index, voters))

    def install(self, snapshot: Snapshot) -> None:
        """Replace everything by the last two entries of a snapshot that is durable already."""
        self._entries = list(snapshot.entries)
        self._digests = []
        self._add_digests()
        self._find_voters(snapshot)
        self.synced_index = snapshot.id.last_index
        self._writing_index = None
        self._note(Reset(list(snapshot.entries)))

    def discard_below(self, index: int) -> None:
        """Drop the entries before `index`, which a durable snapshot covers."""
        count = index - self.first_index
        if count > 0:
            self._entries = self._entries[count:]
            self._digests = self._digests[count:]
            while len(self._voter_sets) > 1 and self._voter_sets[1][0] <= index:
                del self._voter_sets[0]
            self._note(Discard(index))

    def remember(self, identity: QuorumIdentity) -> None:
        """Store the quorum's identity beside the vote."""
        self._note(identity)

    # Persistence.

    @property
    def is_writing(self) -> bool:
        """Whether changes are being written to disk."""
        return self._flight is not None

    def take(self) -> list[JournalChange]:
        """Take the unwritten changes. Call `mark_synced` before the next `take`."""
        changes = self._changes
        self._changes = []
        self._flight = self.written
        self._writing_index = self.last_index
        return changes

    def mark_synced(self) -> None:
        """Mark the changes from `take` as durable."""
        if self._flight is None:
            raise AssertionError("nothing was taken")
        self.synced = self._flight
        self._flight = None
        if self._writing_index is not None:
            self.synced_index = self._writing_index
            self._writing_index = None

    @property
    def has_changes(self) -> bool:
        """Whether unwritten changes exist."""
        return bool(self._changes)

    def _note(self, change: JournalChange) -> None:
        self._changes.append(change)
        self.written += 1

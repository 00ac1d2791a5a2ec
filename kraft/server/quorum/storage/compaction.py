"""Takes and sends this node's snapshots, and installs snapshots from the leader."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import msgspec

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.raft import guard
from kraft.server.quorum.raft.guarded import GuardedTransport
from kraft.server.quorum.raft.messages import Entry, SnapshotPiece
from kraft.server.quorum.raft.raft import Raft
from kraft.server.quorum.status import Counters
from kraft.server.quorum.storage.entry_offsets import EntryOffsets
from kraft.server.quorum.storage.journal import Journal
from kraft.server.quorum.storage.snapshots import (
    CorruptMetadataSnapshotError,
    IncomingSnapshot,
    OutgoingSnapshots,
    Snapshot,
    SnapshotId,
    decode,
)
from kraft.server.quorum.storage.stored import QuorumStore
from kraft.server.quorum.voter_set import VoterSet
from metadata.log import MetadataLogListener


class Job(NamedTuple):
    """Blocking `work` for the disk thread, or for the compute thread if it only `computes`.

    `finished` runs afterwards on the driver's thread.
    """

    work: Callable[[], None]
    finished: Callable[[], None]
    computes: bool = False


class _Taking:
    """A local snapshot of the state after `entries`, during and after its encoding."""

    def __init__(
        self,
        entries: tuple[Entry, Entry],
        next_offset: int,
        state: Callable[[], bytes],
        voters: VoterSet | None,
    ) -> None:
        self._voters = voters
        self._entries = entries
        self._next_offset = next_offset
        self._state = state
        self.snapshot: Snapshot | None = None

    def encode(self) -> None:
        """Encode the state. Slow with thousands of partitions."""
        self.snapshot = Snapshot(self._entries, self._next_offset, self._state(), self._voters)


class _Received(msgspec.Struct):
    """A complete snapshot that waits to be decoded and stored, with its sender and term."""

    snapshot: Snapshot
    peer: int
    term: int
    replace_state: Callable[[], None] | None = None

    def decode(self, listener: MetadataLogListener) -> None:
        """Decode the state. Slow with thousands of topics."""
        self.replace_state = listener.load_snapshot(self.snapshot.state, self.snapshot.next_offset)


class RaftLogCompaction:
    """Decides when a snapshot is due; at most one snapshot is being encoded or written."""

    def __init__(
        self,
        config: QuorumConfig,
        journal: Journal,
        store: QuorumStore,
        listener: MetadataLogListener,
        counters: Counters,
    ) -> None:
        self._config = config
        self._journal = journal
        self._store = store
        self._listener = listener
        self._counters = counters
        self._incoming = IncomingSnapshot(config.max_snapshot_bytes)
        self._received: _Received | None = None
        self._taken: Snapshot | None = None
        self._busy = False
        self._records = 0
        self._bytes = 0
        self.outgoing = OutgoingSnapshots(config, store)
        self._offsets = EntryOffsets()
        self.next_offset = 0
        """The offset of the first metadata record that the state machine does not have."""
        self._raft: Raft
        self._transport: GuardedTransport

    def start(self, raft: Raft, transport: GuardedTransport) -> None:
        """Deliver the stored snapshot. Raft sends this object's snapshots, and this object advances Raft."""
        self._raft = raft
        self._transport = transport
        snapshot = self._store.snapshot
        self._store.snapshot = None
        if snapshot is not None:
            self.outgoing.newest = snapshot.id
            self._moved_to(snapshot)
            raft.start_from(snapshot.id.last_index)
            self._listener.load_snapshot(snapshot.state, snapshot.next_offset)()

    @property
    def installs(self) -> bool:
        """Whether a leader's snapshot is being stored. Later entries cannot be appended yet."""
        return self._received is not None

    def applied(self, index: int, records: int, size: int) -> None:
        """Count the records and bytes that entry `index` delivers."""
        self.next_offset += records
        self._offsets.applied(index, self.next_offset)
        self._records += records
        self._bytes += size

    def log_end_of(self, next_offset: int) -> int:
        """Convert the metadata offset `next_offset` to a log end in Raft entries; -1 if unknown."""
        if next_offset >= self.next_offset:  # entries without records may follow the last one
            return self._raft.commit_index + 1
        entry = self._offsets.last_entry(next_offset)
        return -1 if entry is None else entry + 1

    def receive(self, peer: int, piece: SnapshotPiece, term: int) -> None:
        """Accept a snapshot piece that passed the guard."""
        whole = self._incoming.add(peer, piece)
        if whole is None or self.installs:
            return
        try:
            snapshot = decode(whole)
        except CorruptMetadataSnapshotError:
            self._counters.malformed_messages += 1
            return
        if snapshot.id == (piece.last_index, piece.last_term):
            self._received = _Received(snapshot, peer, term)

    def forget_pieces(self) -> None:
        """Discard a partly received snapshot."""
        self._incoming.clear()

    def next_job(self) -> Job | None:
        """The next disk job, if any. May request the listener's state."""
        if self._busy:
            return None
        if self._received is not None:
            self._busy = True
            received = self._received
            if received.replace_state is None:
                return Job(partial(received.decode, self._listener), self._decoded, computes=True)
            work = partial(self._store.publish, received.snapshot)
            return Job(work, partial(self._install, received, received.replace_state))
        if self._taken is not None:
            self._busy = True
            taken = self._taken
            self._taken = None
            return Job(partial(self._store.publish, taken), partial(self._published, taken.id))
        return self._begin_if_due()

    def _begin_if_due(self) -> Job | None:
        due = (
            self._records >= self._config.snapshot_interval_records
            or self._bytes >= self._config.snapshot_interval_bytes
            or self.outgoing.needs_new_snapshot
        )
        last_applied = self._raft.last_applied
        if not due or last_applied <= self._journal.first_index:
            return None
        self._busy = True
        self._records = 0
        self._bytes = 0
        entries = (self._journal.entry(last_applied - 1), self._journal.entry(last_applied))
        voters = self._journal.voters_at(last_applied)
        taking = _Taking(entries, self.next_offset, self._listener.take_snapshot(), voters)
        return Job(taking.encode, partial(self._encoded, taking), computes=True)

    def _encoded(self, taking: _Taking) -> None:
        self._busy = False
        self._taken = taking.snapshot

    def _decoded(self) -> None:
        self._busy = False

    def _published(self, snapshot: SnapshotId) -> None:
        self._busy = False
        self._counters.snapshots_taken += 1
        self.outgoing.needs_new_snapshot = False
        if self.outgoing.newest is None or snapshot > self.outgoing.newest:
            self.outgoing.newest = snapshot
            self._journal.discard_below(snapshot.last_index - 1)

    def _install(self, received: _Received, replace_state: Callable[[], None]) -> None:
        raft = self._raft
        self._busy = False
        self._received = None
        snapshot = received.snapshot
        index = received.snapshot.id.last_index
        if guard.admit_snapshot(self._journal, raft.commit_index, index, snapshot.id.last_term):
            self._counters.snapshots_installed += 1
            self._taken = None  # the local snapshot is older
            self._records = 0
            self._bytes = 0
            raft.install(index)
            self._journal.install(snapshot)
            self.outgoing.newest = snapshot.id
            self._moved_to(snapshot)
            replace_state()
        if raft.term == received.term and raft.leader_id == received.peer:
            self._transport.reply(received.peer, raft.commit_index + 1, success=True, reset=True)

    def _moved_to(self, snapshot: Snapshot) -> None:
        self.next_offset = snapshot.next_offset
        self._offsets.restart(snapshot.id.last_index, snapshot.next_offset)

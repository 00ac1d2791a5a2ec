"""The journal on disk: a Kafka log, Kafka's `quorum-state` beside it, and the snapshots.

A Raft index is the offset in the log and a term is its leader epoch, so Kafka's own tools can read the
journal. A batch holds one entry: its value is the command. Everything here blocks and runs on the disk's
worker, one call at a time.

A member of a dynamic quorum keeps two more files: the mark of `synced_mark`, and a copy of its identity
outside the journal's directory. With these, `inspection` tells damage from a power loss and from a new disk.
A voter of a static quorum keeps only the mark, and only from `cluster.version` 7 on.
"""

from collections.abc import Sequence

from kafkawire.records import build_batch, headers, records
from kraft.server.quorum.raft.messages import Entry
from kraft.server.quorum.storage import snapshots
from kraft.server.quorum.storage.journal import (
    Append,
    Discard,
    JournalChange,
    QuorumIdentity,
    Reset,
    Truncate,
    Vote,
)
from kraft.server.quorum.storage.snapshots import CorruptMetadataSnapshotError, Snapshot, SnapshotId
from kraft.server.quorum.storage.state_file import decode_state, encode_state
from kraft.server.quorum.storage.synced_mark import MARK_FILE, SyncedMark
from logstore.config import UNLIMITED, LogConfig
from logstore.disk.storage import Storage, StorageError
from logstore.log import Log

LOG_DIRECTORY = "__cluster_metadata-0"
"""The partition's name in Kafka."""
STATE_FILE = "quorum-state"
MEMBER_FILE = "quorum-member"
"""The copy of the identity, beside `meta.properties`."""
_SEGMENT_BYTES = 8 * 1024 * 1024
_READ_BYTES = 1024 * 1024


def _has_seat(identity: QuorumIdentity | None) -> bool:
    """Whether the identity is that of a dynamic quorum's member."""
    return identity is not None and identity.seat is not None


class QuorumStore:
    """Holds the state recovered at startup, and writes changes. All methods may raise StorageError."""

    def __init__(self, storage: Storage, directory: str, log: Log) -> None:
        self._storage = storage
        self.directory = directory
        self._log = log
        self._mark = SyncedMark(storage, directory)
        self.keeps_mark = storage.exists(f"{directory}/{MARK_FILE}")
        """Whether each sync writes the mark. Any thread may set this, once the cluster's level allows it."""
        self.entries: list[Entry] = []
        self.vote = Vote(0, None)
        self.identity: QuorumIdentity | None = None
        self.snapshot: Snapshot | None = None

    @classmethod
    def open(cls, storage: Storage, directory: str, *, max_entry_bytes: int, now_ms: int) -> QuorumStore:
        """Recover the stored state from `directory`, one of `log.dirs`. Creates it if needed.

        Entries after a torn write are truncated. They were never synced, and so never acknowledged.
        """
        path = f"{directory}/{LOG_DIRECTORY}"
        storage.make_directory(path)
        storage.sync_directory(directory)  # otherwise a power loss can lose the whole synced log
        text = storage.read_text(f"{path}/{STATE_FILE}")
        state = (Vote(0, None), None) if text is None else decode_state(text, f"{path}/{STATE_FILE}")
        snapshot = snapshots.newest(storage, path)
        start = 1 if snapshot is None else snapshot.id.last_index - 1
        config = LogConfig(
            segment_bytes=_SEGMENT_BYTES,
            max_message_bytes=max_entry_bytes + 1024,
            retention_ms=UNLIMITED,
            retention_bytes=UNLIMITED,
            file_delete_delay_ms=0,
            flush_messages=1,
        )
        log = Log.open(storage, path, config, now_ms=now_ms, log_start=start)
        store = cls(storage, path, log)
        store.vote, store.identity = state
        store._keep_member_file()
        store.keeps_mark |= _has_seat(store.identity)
        if store.keeps_mark:
            store._mark.open()  # the recovery may lower the mark
        store.entries = store._recover(snapshot, start)
        # After a kill, the recovered bytes may exist only in the page cache.
        store._sync()
        store.snapshot = snapshot
        return store

    def _recover(self, snapshot: Snapshot | None, start: int) -> list[Entry]:
        """Read the entries from `start`. If they do not continue the snapshot, use its entries instead."""
        if self._log.end_offset < start or (self._log.end_offset == start and snapshot is None):
            self._log.reset_to(start)
        entries = self._read(start)
        if snapshot is None:
            return entries
        if len(entries) >= 2 and entries[1][1:] == snapshot.id and entries[0][2] == snapshot.entries[0][2]:
            return entries
        self._reset(snapshot.entries)
        return list(snapshot.entries)

    def _read(self, start: int) -> list[Entry]:
        entries: list[Entry] = []
        offset = max(start, self._log.start_offset)
        while offset < self._log.end_offset:
            data = self._log.read(offset, _READ_BYTES, up_to=self._log.end_offset).bytes()
            for position, header in headers(data):
                if header.base_offset >= start:
                    term = header.partition_leader_epoch
                    entries += [(r.value or b"", r.offset, term) for r in records(data, position)]
                offset = header.next_offset
        if entries and entries[0][1] != start:
            raise StorageError(self.directory, f"entries before {entries[0][1]} are missing")
        return entries

    def apply(self, changes: Sequence[JournalChange]) -> None:
        """Make `changes` durable, in their order. The state goes first, so no entry lacks its identity."""
        vote = next((change for change in reversed(changes) if isinstance(change, Vote)), self.vote)
        identity = next(
            (change for change in reversed(changes) if isinstance(change, QuorumIdentity)), self.identity
        )
        if (vote, identity) != (self.vote, self.identity):
            self._write_state(vote, identity)
        for change in changes:
            match change:
                case Append(entries):
                    self._append(entries)
                case Truncate(index):
                    # The truncation must be durable first, or a power loss could mix old and new entries.
                    self._mark.lower(index - 1)
                    self._log.truncate_to(index)
                    # No power loss needs this sync: the log syncs its truncation too.
                    self._sync()
                case Reset(entries):
                    self._reset(entries)
                case Discard(index):
                    self._discard(index)
        self._sync()

    def close(self) -> None:
        """Close the store. No operation may be running."""
        self._mark.close()
        self._log.close(clean=True)

    def publish(self, snapshot: Snapshot) -> None:
        """Store a snapshot durably, and remove obsolete snapshots."""
        snapshots.publish(self._storage, self.directory, snapshot)

    def read_snapshot(self, snapshot: SnapshotId) -> bytes | None:
        """Read a snapshot's bytes for sending; None if the file is missing or corrupt."""
        try:
            data = snapshots.read(self._storage, self.directory, snapshot)
            snapshots.decode(data)
        except FileNotFoundError, CorruptMetadataSnapshotError:
            return None
        return data

    def _append(self, entries: Sequence[Entry]) -> None:
        batches = [
            build_batch([(0, None, command)], base_offset=index, leader_epoch=term)
            for command, index, term in entries
        ]
        self._log.append_as_follower(b"".join(batches), gaps=False)

    def _reset(self, entries: Sequence[Entry]) -> None:
        self._mark.lower(0)  # the snapshot has all that counts
        self._log.reset_to(entries[0][1])
        self._append(entries)

    def _discard(self, index: int) -> None:
        self._log.request_start(index)
        self._log.apply_retention(0, index)
        self._log.delete_expired_files(0)

    def _sync(self) -> None:
        end = self._log.end_offset
        self._log.sync()
        if self.keeps_mark:
            self._mark.open()
        self._mark.advance(end - 1, self._log.latest_epoch)

    def _write_state(self, vote: Vote, identity: QuorumIdentity | None) -> None:
        if _has_seat(identity) and not _has_seat(self.identity):
            # The mark goes first. A member without one would take rot in its journal for a torn write.
            self.keeps_mark = True
            # No power loss needs this sync: the entries are synced, and the call only writes the mark.
            self._sync()
        self._storage.write_text_atomically(f"{self.directory}/{STATE_FILE}", encode_state(vote, identity))
        is_news = identity != self.identity
        self.vote = vote
        self.identity = identity
        if is_news:
            self._keep_member_file()

    def _keep_member_file(self) -> None:
        if not _has_seat(self.identity):
            return
        path = f"{self.directory.removesuffix(LOG_DIRECTORY)}{MEMBER_FILE}"
        text = encode_state(Vote(0, None), self.identity)
        if self._storage.read_text(path) != text:
            self._storage.write_text_atomically(path, text)

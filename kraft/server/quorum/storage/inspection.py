"""Reads a stopped controller's files without changing them, and finds the part that is intact."""

import contextlib
from collections.abc import Iterator

import msgspec

from kafkawire.records import records
from kraft.server.quorum.commands import NO_OP
from kraft.server.quorum.raft.messages import MAX_TERM, Entry
from kraft.server.quorum.storage import snapshots
from kraft.server.quorum.storage.journal import QuorumIdentity, Vote
from kraft.server.quorum.storage.snapshots import CorruptMetadataSnapshotError, Snapshot
from kraft.server.quorum.storage.state_file import decode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, MEMBER_FILE, STATE_FILE
from kraft.server.quorum.storage.synced_mark import UNKNOWN_TERM, SyncedEntry, read_mark
from logstore.disk.files import LOG, offset_in_name
from logstore.disk.storage import Storage, StorageError
from logstore.segments.scan import scan_valid


class IntactContents(msgspec.Struct, frozen=True):
    """The intact part of a controller's files."""

    vote: Vote | None
    """None if `quorum-state` is missing or damaged."""
    identity: QuorumIdentity | None
    snapshot: Snapshot | None
    entries: list[Entry]
    """The entries from 1 on, or from the snapshot's last two entries on."""
    damage: str | None
    """The first damage that was found, in a few words."""
    is_complete: bool
    """Whether `snapshot` and `entries` have every entry that was synced."""


def inspect(storage: Storage, directory: str) -> IntactContents:
    """Read the journal in the data directory `directory`. Raises StorageError if the disk fails."""
    path = f"{directory}/{LOG_DIRECTORY}"
    vote, identity = _read_state(storage, f"{path}/{STATE_FILE}")
    damage = [f"{STATE_FILE} is missing or damaged"] if vote is None else []
    if vote is None:
        _, identity = _read_state(storage, f"{directory}/{MEMBER_FILE}")
    names = snapshots.names(storage, path)
    snapshot = _newest_intact(storage, path, names)
    if names and (snapshot is None or snapshot.id.file_name != names[-1]):
        damage.append(f"{names[-1]} is damaged")
    mark = read_mark(storage, path)
    covered, covered_term = (0, 0) if snapshot is None else snapshot.id
    found, is_orderly = _read_entries(
        storage, path, MAX_TERM if vote is None else max(vote.term, covered_term)
    )
    is_whole = is_orderly and (mark.last_index <= covered or _reaches(found, max(1, covered - 1), mark))
    if not is_whole:
        if found and found[-1][0] == NO_OP:
            found.pop()  # no later entry confirms its term
        damage.append(f"the journal is damaged after entry {found[-1][1] if found else 0}")
    entries = _continuing(snapshot, found)
    required = max(1, mark.last_index, int(names[-1].partition("-")[0]) if names else 0)
    is_complete = is_whole and bool(entries) and entries[-1][1] >= required
    return IntactContents(vote, identity, snapshot, entries, damage[0] if damage else None, is_complete)


def _read_state(storage: Storage, path: str) -> tuple[Vote | None, QuorumIdentity | None]:
    text = storage.read_text(path)
    try:
        return (None, None) if text is None else decode_state(text, path)
    except StorageError:
        return None, None


def _newest_intact(storage: Storage, path: str, names: list[str]) -> Snapshot | None:
    for name in reversed(names):
        with contextlib.suppress(CorruptMetadataSnapshotError):
            return snapshots.load(storage, f"{path}/{name}")
    return None


def _read_entries(storage: Storage, path: str, highest_term: int) -> tuple[list[Entry], bool]:
    """The entries up to the first bad batch, and False if that batch is neither torn nor missing.

    A batch's checksum covers neither index nor term. But indexes are consecutive, and a term begins with a
    no-op.
    """
    entries: list[Entry] = []
    for expected, entry in _stored_entries(storage, path):
        command, index, term = entry
        _, last_index, last_term = entries[-1] if entries else (b"", expected - 1, term)
        if index <= last_index or expected != last_index + 1:
            break
        is_in_term = term == last_term or (term > last_term and command == NO_OP)
        if index != expected or not is_in_term or not 0 <= term <= highest_term:
            return entries, False
        entries.append(entry)
    return entries, True


def _stored_entries(storage: Storage, path: str) -> Iterator[tuple[int, Entry]]:
    """Each segment's entries up to its first bad batch, with the index that follows from their position."""
    for name in storage.list(path):
        if (base := offset_in_name(name, LOG)) is None:
            continue
        with contextlib.closing(storage.open(f"{path}/{name}")) as file:
            for index, (position, header) in enumerate(scan_valid(file, 0, file.size()), base):
                command = b"".join(
                    record.value or b"" for record in records(file.read_at(position, header.size), 0)
                )
                yield index, (command, header.base_offset, header.partition_leader_epoch)


def _reaches(entries: list[Entry], first: int, mark: SyncedEntry) -> bool:
    """Whether `entries` has every index from `first` to the mark, and the marked term there."""
    if not entries or not entries[0][1] <= first <= mark.last_index <= entries[-1][1]:
        return False
    return mark.term in (UNKNOWN_TERM, entries[mark.last_index - entries[0][1]][2])


def _continuing(snapshot: Snapshot | None, entries: list[Entry]) -> list[Entry]:
    if snapshot is None:
        return entries if entries and entries[0][1] == 1 else []
    rest = [entry for entry in entries if entry[1] >= snapshot.entries[0][1]]
    return rest if rest[:2] == list(snapshot.entries) else list(snapshot.entries)

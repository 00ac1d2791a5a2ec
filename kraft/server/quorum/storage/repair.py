"""Opens a controller's files, and repairs the files of a member of a dynamic quorum.

A node that may have lost a vote or a synced entry takes a new directory id. The quorum then knows the node as
a learner, and credits it with nothing. The node keeps the intact part of its log. The damaged files are set
aside, since they may be the last copy of an entry.
"""

from random import Random
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.raft.messages import Entry
from kraft.server.quorum.storage.inspection import IntactContents, inspect
from kraft.server.quorum.storage.journal import Append, JournalChange, QuorumIdentity, Seat, Vote
from kraft.server.quorum.storage.snapshots import Snapshot
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, MEMBER_FILE, STATE_FILE, QuorumStore
from kraft.server.quorum.storage.synced_mark import read_mark
from logstore.disk.storage import Storage, StorageError

ASIDE = f"{LOG_DIRECTORY}.aside-"
"""The name of files that were set aside, before their number."""
KEPT_ASIDE = 3
"""The first and the latest copies are kept, up to this number."""
_STAGING = f"{LOG_DIRECTORY}.new"
_LARGEST_ENTRY = 64 * 1024 * 1024
_SKIPPED_TERMS = 100
"""A lone voter that has lost its vote skips the terms that it may have voted in."""


class JournalRepair(NamedTuple):
    """A repair, for the operator. `aside` is the path of the earlier files, if there were any."""

    reason: str
    aside: str | None
    has_new_identity: bool


class QuorumContents(NamedTuple):
    """All that a controller stores. With a snapshot, `entries` begins with the snapshot's two entries."""

    vote: Vote
    identity: QuorumIdentity
    snapshot: Snapshot | None
    entries: list[Entry]


def open_store(
    storage: Storage, directory: str, config: QuorumConfig, now_ms: int, rng: Random
) -> tuple[QuorumStore, JournalRepair | None]:
    """`QuorumStore.open`, after a repair if one is needed. Raises StorageError."""
    _finish_replacement(storage, directory)
    repair = None
    is_member = storage.exists(f"{directory}/{MEMBER_FILE}")
    if is_member or read_mark(storage, f"{directory}/{LOG_DIRECTORY}").last_index:
        findings = inspect(storage, directory)
        seat = None if findings.identity is None else findings.identity.seat
        if seat is None and not is_member:
            _check_fixed_voter(directory, findings, config)
        elif seat is not None and seat.superseded_by:
            repair = _start_over(storage, directory, findings, seat.superseded_by, rng)
        elif findings.damage is not None:
            repair = _repair(storage, directory, findings, config.node_id, rng)
    store = QuorumStore.open(storage, directory, max_entry_bytes=config.max_entry_bytes, now_ms=now_ms)
    appended = store.entries[0 if store.snapshot is None else len(store.snapshot.entries) :]
    had_term = any(term for _, _, term in appended)  # a term is stored before its entries
    state = f"{store.directory}/{STATE_FILE}"
    if had_term and len(config.voters) > 1 and not storage.exists(state):
        store.close()
        raise StorageError(
            state, "the file is missing, so this controller could vote twice. Replace its disk"
        )
    return store, repair


def _check_fixed_voter(directory: str, findings: IntactContents, config: QuorumConfig) -> None:
    """Refuse a journal that has lost a synced entry. A static voter cannot return as a learner."""
    if findings.is_complete:
        return
    if len(config.voters) > 1:
        raise StorageError(
            f"{directory}/{LOG_DIRECTORY}", f"{findings.damage}. Replace this controller's disk"
        )
    raise _only_voter_is_damaged(directory, findings)


def _only_voter_is_damaged(directory: str, findings: IntactContents) -> StorageError:
    return StorageError(
        f"{directory}/{LOG_DIRECTORY}",
        f"{findings.damage}, and this controller is the only voter. Restore a backup, or see what "
        "`kraft-node recover` can save",
    )


def _new_directory_id(rng: Random) -> UUID:
    return UUID(int=rng.getrandbits(128), version=4)


def _start_over(
    storage: Storage, directory: str, findings: IntactContents, generation: int, rng: Random
) -> JournalRepair:
    """Keep no entry: the recovered quorum may have committed others."""
    origin = None if findings.identity is None else findings.identity.origin
    identity = QuorumIdentity((), origin, Seat(_new_directory_id(rng), generation))
    aside = replace_files(storage, directory, QuorumContents(Vote(0, None), identity, None, []))
    return JournalRepair("the quorum was recovered without this controller", aside, has_new_identity=True)


def _repair(
    storage: Storage, directory: str, findings: IntactContents, node_id: int, rng: Random
) -> JournalRepair:
    identity = findings.identity or QuorumIdentity((), None)
    seat = identity.seat
    vote = findings.vote
    term = findings.entries[-1][2] if findings.entries else 0
    if seat is not None and seat.is_only_voter:
        if not findings.is_complete:
            raise _only_voter_is_damaged(directory, findings)
        vote = vote or Vote(term + _SKIPPED_TERMS, node_id)
    is_stranger = seat is None or vote is None or not findings.is_complete
    if is_stranger:
        new_seat = Seat(_new_directory_id(rng), 0 if seat is None else seat.generation)
        identity = replace(identity, voters=(), seat=new_seat)
    contents = QuorumContents(vote or Vote(term, None), identity, findings.snapshot, findings.entries)
    return JournalRepair(str(findings.damage), replace_files(storage, directory, contents), is_stranger)


def replace_files(storage: Storage, directory: str, contents: QuorumContents) -> str | None:
    """Set the journal aside, and put `contents` in its place. Returns the path of the earlier journal.

    1. Write the new journal into a staging directory.
    2. Rename the earlier journal. After a stop here, the next start continues with step 3.
    3. Move the new journal into place.
    """
    staging = f"{directory}/{_STAGING}"
    path = f"{directory}/{LOG_DIRECTORY}"
    storage.remove_directory(staging)
    _write(storage, staging, contents)
    aside = None
    if storage.exists(path):
        numbers = (name.removeprefix(ASIDE) for name in storage.list(directory) if name.startswith(ASIDE))
        earlier = sorted(int(number) for number in numbers if number.isdecimal())
        aside = f"{directory}/{ASIDE}{max(earlier, default=0) + 1}"
        storage.rename(path, aside)
        for number in earlier[1 : 2 - KEPT_ASIDE]:
            storage.remove_directory(f"{directory}/{ASIDE}{number}")
    _finish_replacement(storage, directory)
    return aside


def _write(storage: Storage, directory: str, contents: QuorumContents) -> None:
    entries = contents.entries
    store = QuorumStore.open(storage, directory, max_entry_bytes=_LARGEST_ENTRY, now_ms=0)
    if contents.snapshot is not None:
        store.publish(contents.snapshot)
        store.close()
        store = QuorumStore.open(storage, directory, max_entry_bytes=_LARGEST_ENTRY, now_ms=0)
        entries = entries[2:]  # the store has taken these from the snapshot
    changes: list[JournalChange] = [contents.vote, contents.identity]
    store.apply([*changes, Append(entries)] if entries else changes)
    store.close()


def _finish_replacement(storage: Storage, directory: str) -> None:
    """Complete or undo a `replace_files` that was interrupted."""
    staging = f"{directory}/{_STAGING}"
    path = f"{directory}/{LOG_DIRECTORY}"
    if not storage.exists(staging):
        return
    if storage.exists(f"{staging}/{LOG_DIRECTORY}") and not storage.exists(path):
        storage.rename(f"{staging}/{LOG_DIRECTORY}", path)
        storage.sync_directory(directory)
    storage.remove_directory(staging)

"""Snapshots: the serialized state machine and the last two entries that it includes.

pysyncobj needs both entries at the head of a compacted log.

The file is named `<last index>-<last term>.checkpoint`, as in KIP-630. Followers are sent the file unchanged.
"""

import math
from struct import Struct
from typing import NamedTuple, Protocol

import msgspec
from crc32c import crc32c

from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.raft.messages import Entry, SnapshotPiece
from kraft.server.quorum.voter_set import VoterSet, decode_voters, encode_voters
from logstore.disk.storage import Storage, StorageError

_MAGIC = b"KSNP"
_HEAD = Struct(">4sHI")
"""Magic, version, CRC-32C of all following bytes."""
_BODY = Struct(">QQQQII")
"""Last index, last term, term before, next offset, sizes of the last two commands."""
_VOTERS_SIZE = Struct(">I")
"""In version 2, the voters and their size precede the state."""
_FIXED = 1
_DYNAMIC = 2
"""The versions. A static quorum writes version 1, which earlier releases read."""
_SUFFIX = ".checkpoint"
_KEPT = 2
"""Snapshot files to keep: the newest, and its predecessor, which a follower may be reading."""


class SnapshotId(NamedTuple):
    """Index and term of the last entry that a snapshot includes."""

    last_index: int
    last_term: int

    @property
    def file_name(self) -> str:
        """The snapshot's file name. Names sort by index."""
        return f"{self.last_index:020d}-{self.last_term:010d}{_SUFFIX}"


class Snapshot(msgspec.Struct, frozen=True):
    """The state after `entries[1]`, the last of the two; records before `next_offset` are in `state`."""

    entries: tuple[Entry, Entry]
    next_offset: int
    state: bytes
    voters: VoterSet | None = None
    """The voters of a dynamic quorum, as of the last entry."""

    @property
    def id(self) -> SnapshotId:
        return SnapshotId(self.entries[1][1], self.entries[1][2])


class CorruptMetadataSnapshotError(Exception):
    """These bytes are not a snapshot."""


def encode(snapshot: Snapshot) -> bytes:
    """Encode a snapshot file. This module's constants define the layout."""
    (before, _, term_before), (command, index, term) = snapshot.entries
    head = _BODY.pack(index, term, term_before, snapshot.next_offset, len(before), len(command))
    version = _FIXED
    voters = b""
    if snapshot.voters is not None:
        encoded = encode_voters(snapshot.voters)
        version = _DYNAMIC
        voters = _VOTERS_SIZE.pack(len(encoded)) + encoded
    body = b"".join((head, before, command, voters, snapshot.state))
    return _HEAD.pack(_MAGIC, version, crc32c(body)) + body


def decode(data: bytes) -> Snapshot:
    """Decode a snapshot file. Raises CorruptMetadataSnapshotError."""
    if len(data) < _HEAD.size + _BODY.size:
        raise CorruptMetadataSnapshotError(f"{len(data)} bytes are too few")
    magic, version, checksum = _HEAD.unpack_from(data)
    if magic != _MAGIC or version not in (_FIXED, _DYNAMIC):
        raise CorruptMetadataSnapshotError(f"magic {magic!r}, version {version}")
    if crc32c(memoryview(data)[_HEAD.size :]) != checksum:
        raise CorruptMetadataSnapshotError("the checksum does not match")
    index, term, term_before, next_offset, before_size, size = _BODY.unpack_from(data, _HEAD.size)
    commands_at = _HEAD.size + _BODY.size
    command_at = commands_at + before_size
    state_at = commands_at + before_size + size
    if state_at > len(data) or index < 2 or term < term_before:
        raise CorruptMetadataSnapshotError("impossible sizes or positions")
    before = (data[commands_at:command_at], index - 1, term_before)
    last = (data[command_at:state_at], index, term)
    if version == _FIXED:
        return Snapshot((before, last), next_offset, data[state_at:])
    voters_at = state_at + _VOTERS_SIZE.size
    state_at = voters_at + int.from_bytes(data[state_at:voters_at])
    try:
        voters = decode_voters(data[voters_at:state_at])
    except ValueError as error:
        raise CorruptMetadataSnapshotError(str(error)) from None
    return Snapshot((before, last), next_offset, data[state_at:], voters)


def publish(storage: Storage, directory: str, snapshot: Snapshot) -> None:
    """Store a snapshot durably, and remove obsolete snapshots. Raises StorageError."""
    name = snapshot.id.file_name
    temporary = f"{directory}/{name}.part"
    file = storage.open(temporary, create=True)
    try:
        file.truncate(0)
        file.write_at(0, encode(snapshot))
        file.sync()
    finally:
        file.close()
    storage.rename(temporary, f"{directory}/{name}")
    storage.sync_directory(directory)
    for old in names(storage, directory)[:-_KEPT]:
        storage.remove(f"{directory}/{old}")


def read(storage: Storage, directory: str, snapshot: SnapshotId) -> bytes:
    """Read a whole snapshot file. Raises FileNotFoundError, StorageError."""
    return _read(storage, f"{directory}/{snapshot.file_name}")


def _read(storage: Storage, path: str) -> bytes:
    file = storage.open(path)
    try:
        return file.read_at(0, file.size())
    finally:
        file.close()


def newest(storage: Storage, directory: str) -> Snapshot | None:
    """Load the newest snapshot, and remove partial files. Raises StorageError if it is corrupt."""
    for name in storage.list(directory):
        if name.endswith(f"{_SUFFIX}.part"):
            storage.remove(f"{directory}/{name}")
    stored = names(storage, directory)
    if not stored:
        return None
    try:
        return load(storage, f"{directory}/{stored[-1]}")
    except CorruptMetadataSnapshotError as error:
        raise StorageError(f"{directory}/{stored[-1]}", str(error)) from error


def load(storage: Storage, path: str) -> Snapshot:
    """Read and decode a snapshot file. Raises CorruptMetadataSnapshotError, StorageError."""
    return decode(_read(storage, path))


def names(storage: Storage, directory: str) -> list[str]:
    """The names of the snapshot files, oldest first."""
    return sorted(name for name in storage.list(directory) if name.endswith(_SUFFIX))


class IncomingSnapshot:
    """Reassembles a snapshot of at most `limit` bytes. A gap restarts the transfer."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._pieces: list[bytes] = []
        self._size = 0
        self._of: tuple[int, int, int] | None = None

    def add(self, peer: int, piece: SnapshotPiece) -> bytes | None:
        """Add a piece from `peer`. Returns the snapshot once it is complete, else None."""
        of = (peer, piece.last_index, piece.last_term)
        if piece.first:
            self._pieces = []
            self._size = 0
            self._of = of
        size = self._size + len(piece.data)
        if self._of != of or piece.position != self._size or size > self._limit:
            self.clear()
            return None
        self._pieces.append(piece.data)
        self._size = size
        if not piece.last:
            return None
        whole = b"".join(self._pieces)
        self.clear()
        return whole

    def clear(self) -> None:
        """Discard the received pieces."""
        self._pieces = []
        self._size = 0
        self._of = None


class SnapshotReader(Protocol):
    """Reads the bytes of stored snapshots."""

    def read_snapshot(self, snapshot: SnapshotId) -> bytes | None: ...


class OutgoingSnapshots:
    """Splits the newest snapshot into pieces for each follower.

    The pieces per round are limited, so that a large snapshot does not saturate the link.
    """

    def __init__(self, config: QuorumConfig, reader: SnapshotReader) -> None:
        self._config = config
        self._reader = reader
        self._under_way: dict[object, tuple[SnapshotId, bytes, int]] = {}
        self._sent: dict[object, int] = {}
        self._next_round = -math.inf
        self.newest: SnapshotId | None = None
        self.needs_new_snapshot = False
        """Whether the file of the newest snapshot was found missing or corrupt."""

    def allow_round(self, now: float) -> None:
        """Renew each follower's allowance of pieces, if a new round is due."""
        if now >= self._next_round:
            self._next_round = now + self._config.heartbeat_interval
            self._sent.clear()

    def next_piece(self, node: object) -> SnapshotPiece | None:
        """The next piece for `node`; None while there is none to send."""
        sent = self._sent.get(node, 0)
        if sent >= self._config.snapshot_pieces_per_round:
            return None
        under_way = self._under_way.get(node) or self._open()
        if under_way is None:
            return None
        snapshot, data, position = under_way
        piece = data[position : position + self._config.snapshot_piece_bytes]
        end = position + len(piece)
        last = end == len(data)
        self._sent[node] = sent + 1
        if last:
            self._under_way.pop(node, None)
        else:
            self._under_way[node] = (snapshot, data, end)
        return SnapshotPiece(piece, position == 0, last, snapshot.last_index, snapshot.last_term, position)

    def cancel(self, node: object) -> None:
        """Cancel a transfer that lost a piece. The next transfer starts from the beginning."""
        self._under_way.pop(node, None)

    def _open(self) -> tuple[SnapshotId, bytes, int] | None:
        if self.newest is None or self.needs_new_snapshot:
            return None
        data = self._reader.read_snapshot(self.newest)
        self.needs_new_snapshot = data is None
        return None if data is None else (self.newest, data, 0)

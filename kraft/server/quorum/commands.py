"""The payload of a Raft entry: a batch of metadata records, or a whole set of voters.

Bytes, big endian: kind (uint8, pysyncobj's command type), then for a batch term (int64), expected offset
(int64), count (uint32) and for each record its size (uint32) and bytes. For the voters see `voter_set`. No
entry holds pickled data.
"""

from collections.abc import Sequence
from enum import IntEnum
from struct import Struct

import msgspec

from kraft.server.quorum.voter_set import VoterSet, decode_voters, encode_voters

_BATCH = Struct(">BqqI")
_SIZE = Struct(">I")


class CommandKind(IntEnum):
    """An entry's first byte. pysyncobj's membership and version kinds hold pickles, and are rejected."""

    BATCH = 0
    NO_OP = 1
    VOTERS = 4


NO_OP = bytes([CommandKind.NO_OP])
_VOTERS = bytes([CommandKind.VOTERS])


class ProposedBatch(msgspec.Struct, frozen=True):
    """Records with their proposer's term and their expected offset."""

    term: int
    expected_offset: int
    records: tuple[bytes, ...]


def encode_batch(term: int, expected_offset: int, records: Sequence[bytes]) -> bytes:
    """The bytes of an entry."""
    parts = [_BATCH.pack(CommandKind.BATCH, term, expected_offset, len(records))]
    for record in records:
        parts.append(_SIZE.pack(len(record)))
        parts.append(record)
    return b"".join(parts)


def decode_batch(command: bytes) -> ProposedBatch | None:
    """The batch in an entry; None for a no-op and for anything that is not exactly a batch.

    The result depends on the bytes alone, so that all nodes skip the same entries.
    """
    if len(command) < _BATCH.size or command[0] != CommandKind.BATCH:
        return None
    _, term, expected_offset, count = _BATCH.unpack_from(command)
    position = _BATCH.size
    if count > (len(command) - position) // _SIZE.size:
        return None
    records: list[bytes] = []
    for _ in range(count):
        if position + _SIZE.size > len(command):
            return None
        (size,) = _SIZE.unpack_from(command, position)
        position += _SIZE.size
        if size > len(command) - position:
            return None
        records.append(command[position : position + size])
        position += size
    if position != len(command):
        return None
    return ProposedBatch(term, expected_offset, tuple(records))


def encode_voters_entry(voters: VoterSet) -> bytes:
    """The bytes of an entry that replaces the voters."""
    return _VOTERS + encode_voters(voters)


def decode_voters_entry(command: bytes) -> VoterSet | None:
    """The voters in an entry; None for anything that is not exactly a set of voters."""
    if command[:1] != _VOTERS:
        return None
    try:
        return decode_voters(command[1:])
    except ValueError:
        return None

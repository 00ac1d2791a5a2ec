"""Validates every incoming Raft message before it is used.

`append_entries`, `next_node_idx`, `request_vote`, `response_vote` and `timeout_now` use pysyncobj's names and
fields, with a term added to every reply. `pre_vote`, `pre_vote_reply`, `stale_term` and `hello` are ours. A
`hello` only introduces its sender, and no static quorum sends one.
"""

from collections.abc import Callable
from typing import Any, NamedTuple
from uuid import UUID

from kraft.server.quorum.commands import CommandKind
from kraft.server.quorum.config import MAX_CARRIED_BYTES
from kraft.server.quorum.links import RaftMessage
from kraft.server.quorum.voter_set import Voter

MAX_TERM = 2**31 - 1
"""A term is stored as a leader epoch, which Kafka's batch header gives 32 bits."""
MAX_INDEX = 2**62
_MAX_HOST = 255
PREVIOUS_DIGEST = "prevLogDigest"
"""In an `append_entries` of a dynamic quorum: the digest of the entry `prevLogIdx`, if the leader has it."""

Entry = tuple[bytes, int, int]
"""Command, index and term, in pysyncobj's format."""


class SnapshotPiece(NamedTuple):
    """A piece of an encoded snapshot that ends at the entry (`last_index`, `last_term`)."""

    data: bytes
    first: bool
    last: bool
    last_index: int
    last_term: int
    position: int


class CommittedEntry(NamedTuple):
    """An entry that a sender knows to be committed. See `Journal.digest_at` for `digest`."""

    index: int  # type: ignore[assignment]  # hides the tuple's method
    term: int
    digest: int | None
    alone_since: int | None
    """If the sender is the only voter of its log: the index of that set of voters."""


_KINDS = frozenset(bytes([kind]) for kind in CommandKind)


class MalformedMessageError(Exception):
    """A peer sent an invalid message."""


def parse(message: object) -> RaftMessage:
    """Return the message with only its known fields, checked for type and range.

    Raises MalformedMessageError.
    """
    if not isinstance(message, dict):
        raise MalformedMessageError("not a map")
    kind = message.get("type")
    fields = _FIELDS.get(kind) if isinstance(kind, str) else None
    if fields is None:
        raise MalformedMessageError(f"type {kind!r:.40}")
    parsed: RaftMessage = {"type": kind, "term": _integer(message, "term", MAX_TERM)}
    for name, read in fields.items():
        parsed[name] = read(message, name)
    if kind == "append_entries":
        _parse_append(message, parsed)
    return parsed


def introduction_of(member: Voter, generation: int | None) -> list[Any]:
    """A sender's description of itself. A sender with an empty log belongs to no generation."""
    return [generation, member.directory_id.bytes, member.host, member.port]


def parse_introduction(peer: int, introduction: object) -> tuple[int | None, Voter]:
    """The inverse of `introduction_of`. Raises MalformedMessageError."""
    match introduction:
        case [int() | None as generation, bytes() as directory, str() as host, int() as port] if (
            0 <= (generation or 0) <= MAX_INDEX
            and len(directory) == 16
            and len(host) <= _MAX_HOST
            and 0 <= port < 2**16
            and peer >= 0
        ):
            return generation, Voter(peer, UUID(bytes=directory), host, int(port))
        case _:
            raise MalformedMessageError("the sender is not described")


def parse_commitment(value: object) -> CommittedEntry | None:
    """The commitment in a message; None for anything else, as from an earlier release."""
    match value:
        case [int() as index, int() as term, int() | None as digest, int() | None as alone_since]:
            return CommittedEntry(index, term, digest, alone_since)
        case _:
            return None


def _integer(message: RaftMessage, name: str, limit: int = MAX_INDEX) -> int:
    value = message.get(name)
    if type(value) is not int or not 0 <= value <= limit:
        raise MalformedMessageError(f"{name} is {value!r:.40}")
    return value


def _term(message: RaftMessage, name: str) -> int:
    return _integer(message, name, MAX_TERM)


def _boolean(message: RaftMessage, name: str) -> bool:
    value = message.get(name)
    if type(value) is not bool:
        raise MalformedMessageError(f"{name} is {value!r:.40}")
    return value


_FIELDS: dict[str, dict[str, Callable[[RaftMessage, str], Any]]] = {
    "append_entries": {"commit_index": _integer},
    "next_node_idx": {"next_node_idx": _integer, "reset": _boolean, "success": _boolean},
    "request_vote": {"last_log_index": _integer, "last_log_term": _term},
    "response_vote": {},
    "timeout_now": {},
    "pre_vote": {"round": _integer, "last_log_index": _integer, "last_log_term": _term},
    "pre_vote_reply": {"round": _integer, "granted": _boolean},
    "stale_term": {},
    "hello": {},
}


def _parse_append(message: RaftMessage, parsed: RaftMessage) -> None:
    if "transmission" in message:
        raise MalformedMessageError("an entry in pieces")  # pysyncobj would unpickle it
    if "serialized" in message:
        piece = message["serialized"]
        parsed["serialized"] = None if piece is None else _piece(piece)
        return
    parsed["prevLogIdx"] = _integer(message, "prevLogIdx")
    parsed["prevLogTerm"] = _term(message, "prevLogTerm")
    if message.get(PREVIOUS_DIGEST) is not None:
        parsed[PREVIOUS_DIGEST] = _integer(message, PREVIOUS_DIGEST)
    parsed["entries"] = _entries(message.get("entries"), parsed)


def _piece(piece: object) -> SnapshotPiece:
    match piece:
        case [
            bytes() as data,
            bool() as first,
            bool() as last,
            int() as index,
            int() as term,
            int() as position,
        ] if (
            len(data) <= MAX_CARRIED_BYTES
            and 0 < index <= MAX_INDEX
            and 0 <= term <= MAX_TERM
            and 0 <= position <= MAX_INDEX
            and first == (position == 0)
        ):
            return SnapshotPiece(data, first, last, index, term, position)
        case _:
            raise MalformedMessageError("serialized is not a piece of a snapshot")


def _entries(value: object, parsed: RaftMessage) -> list[Entry]:
    if not isinstance(value, list | tuple):
        raise MalformedMessageError("entries is not a list")
    entries: list[Entry] = []
    index = parsed["prevLogIdx"]
    term = parsed["prevLogTerm"]
    size = 0
    for item in value:
        match item:
            case [bytes() as command, int() as at, int() as in_term] if (
                at == index + 1 and term <= in_term <= parsed["term"] and command[:1] in _KINDS
            ):
                index = at
                term = in_term
                size = size + len(command)
                entries.append((command, at, in_term))
            case _:
                raise MalformedMessageError(f"entry after index {index}")
    if size > MAX_CARRIED_BYTES:
        raise MalformedMessageError(f"{size} bytes of entries")
    return entries

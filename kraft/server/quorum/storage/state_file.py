"""The text of `quorum-state`: the term, the vote, the voters and the origin of the log.

Term and vote have Kafka's names, and a checksum. The identity is under `quorum`, with its own checksum, so
that earlier releases still read the file. Only a member of a dynamic quorum has a `seat` there.
"""

import json
from typing import Any

import msgspec
from crc32c import crc32c

from kraft.server.quorum.storage.journal import QuorumIdentity, Seat, Vote
from logstore.disk.storage import StorageError

_KEYS = frozenset({"leaderEpoch", "votedId", "data_version", "checksum"})


def encode_state(vote: Vote, identity: QuorumIdentity | None) -> str:
    """The file's text."""
    fields = {"leaderEpoch": vote.term, "votedId": -1 if vote.voted_for is None else vote.voted_for}
    state: dict[str, Any] = fields | {"data_version": 1, "checksum": _checksum(fields)}
    if identity is not None:
        voters = [{"voterId": voter} for voter in identity.voters]
        quorum: dict[str, Any] = {"voters": voters, "metadataId": identity.origin}
        if identity.seat is not None:
            quorum["seat"] = msgspec.to_builtins(identity.seat)
        state["quorum"] = quorum | {"checksum": _checksum(quorum)}
    return json.dumps(state)


def decode_state(text: str, path: str) -> tuple[Vote, QuorumIdentity | None]:
    """Read the text of the file at `path`. Raises StorageError for any damage."""
    try:
        state = json.loads(text)
        fields = {"leaderEpoch": int(state["leaderEpoch"]), "votedId": int(state["votedId"])}
        intact = state["checksum"] == _checksum(fields)
        identity = None
        if state.keys() - _KEYS:  # a damaged key must not pass for a file of an earlier release
            quorum = dict(state["quorum"])
            intact &= quorum.pop("checksum") == _checksum(quorum)
            seat = msgspec.convert(quorum.get("seat"), Seat | None)
            identity = QuorumIdentity(
                tuple(voter["voterId"] for voter in quorum["voters"]), quorum["metadataId"], seat
            )
    except (ValueError, KeyError, TypeError, OverflowError, msgspec.ValidationError) as error:
        raise StorageError(path, "not a quorum state") from error
    if not intact:
        raise StorageError(path, "the checksum does not match")
    return Vote(fields["leaderEpoch"], None if fields["votedId"] < 0 else fields["votedId"]), identity


def _checksum(fields: dict[str, Any]) -> int:
    return int(crc32c(json.dumps(fields, sort_keys=True).encode()))

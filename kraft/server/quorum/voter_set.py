"""The voters of a quorum (KIP-853), and their bytes in Raft entries and snapshots."""

from collections.abc import Iterable
from typing import Final
from uuid import UUID

import msgspec

NO_DIRECTORY: Final = UUID(int=0)
"""The directory id of a voter in a static quorum, which knows its voters by node id alone."""


class Voter(msgspec.Struct, frozen=True):
    """A voter or a learner. With another directory id, the same node id is another member."""

    node_id: int
    directory_id: UUID = NO_DIRECTORY
    host: str = ""
    port: int = 0

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port


class VoterSet(msgspec.Struct, frozen=True):
    """All voters, in the order of their ids. Empty on a node that has not learned its voters yet."""

    voters: tuple[Voter, ...] = ()
    is_dynamic: bool = False
    former: tuple[Voter, ...] = ()
    """The voters that a recovery dropped. The quorum keeps dialling them, to stop them if they return."""

    @classmethod
    def fixed(cls, node_ids: Iterable[int]) -> VoterSet:
        """The voters of `controller.quorum.voters`."""
        return cls(tuple(Voter(node_id) for node_id in sorted(node_ids)))

    @classmethod
    def dynamic(cls, voters: Iterable[Voter], former: Iterable[Voter] = ()) -> VoterSet:
        """A set that the log stores."""
        by_id = {voter.node_id: voter for voter in voters}
        gone = {voter.node_id: voter for voter in former if voter.node_id not in by_id}
        return cls(tuple(by_id[node_id] for node_id in sorted(by_id)), True, tuple(gone.values()))

    @property
    def ids(self) -> tuple[int, ...]:
        return tuple(voter.node_id for voter in self.voters)

    @property
    def majority(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    def get(self, node_id: int) -> Voter | None:
        """The voter with this node id, whatever its directory."""
        return next((voter for voter in self.voters if voter.node_id == node_id), None)

    def with_voter(self, voter: Voter) -> VoterSet:
        """This set with `voter`, which replaces a voter with the same node id."""
        return VoterSet.dynamic((*self.voters, voter), self.former)

    def without(self, node_id: int) -> VoterSet:
        """This set without the voter `node_id`."""
        return VoterSet.dynamic((voter for voter in self.voters if voter.node_id != node_id), self.former)


def encode_voters(voters: VoterSet) -> bytes:
    """The bytes of a dynamic set, as JSON."""
    return msgspec.json.encode(voters)


def decode_voters(data: bytes) -> VoterSet:
    """The inverse of `encode_voters`. Raises ValueError."""
    try:
        voters = msgspec.json.decode(data, type=VoterSet)
    except msgspec.DecodeError as error:
        raise ValueError(f"not a set of voters: {error}") from None
    if not voters.voters or voters.ids[0] < 0 or voters != VoterSet.dynamic(voters.voters, voters.former):
        raise ValueError(f"impossible voters {voters.ids}")
    return voters

"""A node's view of its quorum, for DescribeQuorum and the status page."""

from collections.abc import Container
from uuid import UUID

import msgspec

from kraft.server.quorum.voter_set import NO_DIRECTORY, Voter


def reachable_leader(leader: int | None, own: int, connected: Container[int]) -> int | None:
    """The leader, if it is this node or a connected peer.

    A disconnected leader may be long dead, with no successor elected.
    """
    return leader if leader is not None and (leader == own or leader in connected) else None


class VoterStatus(msgspec.Struct, frozen=True):
    """One voter or learner as the leader sees it. Other nodes know only their own status.

    `log_end_offset` counts Raft entries, like `QuorumStatus.high_watermark`. Times are seconds on the
    driver's clock, or None before any contact. Caught up means having all committed entries.
    """

    node_id: int
    log_end_offset: int
    last_response: float | None
    last_caught_up: float | None
    directory_id: UUID = NO_DIRECTORY
    host: str = ""
    port: int = 0
    is_live: bool = False
    """Whether the member is linked, and was caught up a moment ago."""
    is_linked: bool = False
    """Whether the leader can send to the member. The leader may hear a member that it cannot reach."""

    @classmethod
    def of(
        cls,
        member: Voter,
        log_end_offset: int = 0,
        last_response: float | None = None,
        last_caught_up: float | None = None,
        *,
        is_live: bool = False,
        is_linked: bool = False,
    ) -> VoterStatus:
        """The status of `member`."""
        identity = (member.directory_id, member.host, member.port)
        return cls(
            member.node_id, log_end_offset, last_response, last_caught_up, *identity, is_live, is_linked
        )


class QuorumStatus(msgspec.Struct, frozen=True):
    """`next_offset` counts locally committed metadata records, not Raft entries."""

    node_id: int
    leader_id: int | None
    term: int
    high_watermark: int
    next_offset: int
    log_start_offset: int
    voters: tuple[VoterStatus, ...]
    learners: tuple[VoterStatus, ...] = ()


class Counters(msgspec.Struct):
    """Counts of failures and rejections since the start."""

    malformed_messages: int = 0
    refused_messages: int = 0
    stale_replies: int = 0
    skipped_entries: int = 0
    elections: int = 0
    snapshots_taken: int = 0
    snapshots_installed: int = 0

"""The quorum's settings: one frozen value, validated once."""

from uuid import UUID

import msgspec
from msgspec.structs import replace

from kraft.server.quorum.voter_set import NO_DIRECTORY

MIB = 1024 * 1024

MAX_CARRIED_BYTES = 4 * MIB
"""Limit of the entry or snapshot bytes in one message. Equal on all nodes, regardless of settings."""

MAX_LEARNERS = 64
"""Controllers without a vote that a quorum takes."""


class QuorumConfig(msgspec.Struct, frozen=True):
    """Times are seconds, sizes are bytes. Raises ValueError for conflicting settings.

    Timeouts never affect safety. They trade failover speed against needless elections on a busy machine.
    """

    node_id: int
    voters: tuple[int, ...]
    """The static voters. Empty for a node that learns its voters. Ignored once the quorum is dynamic."""
    directory_id: UUID = NO_DIRECTORY
    """The id in `meta.properties`. A directory id in `quorum-state` takes precedence."""
    host: str = ""
    """The address at which the other members reach this node."""
    port: int = 0
    anchor: tuple[int, int] | None = None
    """The index and term of an entry that an earlier process of this node knew to be committed."""

    election_timeout_min: float = 0.3
    """A follower requests votes after a silence between this and `election_timeout_max`."""
    election_timeout_max: float = 0.6
    heartbeat_interval: float = 0.075
    check_quorum_timeout: float = 0.25
    """A leader steps down after this time without a majority. Below the election timeout."""
    link_grace_min: float = 0.05
    """After losing the leader's link, wait between this and `link_grace_max` to request votes."""
    link_grace_max: float = 0.15
    resend_interval: float = 0.02
    """Minimum time between immediate retries to a follower that rejected entries."""
    disk_stall_timeout: float = 1.0
    """A leader resigns when a disk write takes this long, since it cannot commit."""
    lone_voter_delay: float = 0.0
    """An only voter waits this long before it elects itself. A caller may show that it is reverted."""
    learner_timeout: float = 60.0
    """A learner is forgotten after a silence of this length."""

    max_learners: int = MAX_LEARNERS
    max_entry_bytes: int = MIB
    """The largest proposal, encoded."""
    max_append_bytes: int = MIB
    """Limit of the entry bytes in one message. The last entry may exceed it."""
    max_pending_proposals: int = 10_000
    """Limit of uncommitted proposals. Further proposals are rejected."""
    max_pending_bytes: int = 16 * MIB
    snapshot_interval_records: int = 10_000
    """Records after which a snapshot is taken."""
    snapshot_interval_bytes: int = 20 * MIB
    """Bytes after which a snapshot is taken: `metadata.log.max.record.bytes.between.snapshots`."""
    max_snapshot_bytes: int = 256 * MIB
    snapshot_piece_bytes: int = 256 * 1024
    snapshot_pieces_per_round: int = 8
    """Pieces that one round of messages carries to a follower; a round starts every `heartbeat_interval`."""

    def __post_init__(self) -> None:
        problems = {
            "node.id is not among the voters": bool(self.voters) and self.node_id not in self.voters,
            "a voter is listed twice": len(set(self.voters)) != len(self.voters),
            "the election timeout has no range": not 0
            < self.election_timeout_min
            < self.election_timeout_max,
            "three heartbeats must fit into an election timeout": not (
                0 < self.heartbeat_interval * 3 < self.election_timeout_min
            ),
            "the check-quorum timeout must be between a heartbeat and the election timeout": not (
                self.heartbeat_interval < self.check_quorum_timeout <= self.election_timeout_min
            ),
            "the link grace has no range": not 0 <= self.link_grace_min <= self.link_grace_max,
            "a message would carry too much": (
                max(self.max_append_bytes + self.max_entry_bytes, self.snapshot_piece_bytes)
                > MAX_CARRIED_BYTES
            ),
            "a size or count is not positive": min(
                self.max_learners,
                self.max_entry_bytes,
                self.max_append_bytes,
                self.max_pending_proposals,
                self.max_pending_bytes,
                self.snapshot_interval_records,
                self.snapshot_interval_bytes,
                self.max_snapshot_bytes,
                self.snapshot_piece_bytes,
                self.snapshot_pieces_per_round,
            )
            < 1,
        }
        for problem, holds in problems.items():
            if holds:
                raise ValueError(problem)

    @classmethod
    def tuned(
        cls,
        node_id: int,
        voters: tuple[int, ...],
        *,
        election_timeout: float,
        majority_timeout: float,
        **limits: int,
    ) -> QuorumConfig:
        """A config with these times.

        Other times keep their defaults, or are shortened to fit. `majority_timeout` limits how long a leader
        continues without a majority. It can grow only in proportion to `election_timeout`, so that an
        isolated leader resigns before the others elect its successor.
        """
        usual = replace(cls(node_id, voters), **limits)
        longest = usual.check_quorum_timeout * max(1.0, election_timeout / usual.election_timeout_min)
        check_quorum = min(longest, majority_timeout, election_timeout)
        return replace(
            usual,
            election_timeout_min=election_timeout,
            election_timeout_max=2 * election_timeout,
            heartbeat_interval=min(usual.heartbeat_interval, election_timeout / 4, check_quorum / 2),
            check_quorum_timeout=check_quorum,
        )

    @property
    def live_within(self) -> float:
        """A member is live if it has had all committed entries within this time."""
        return 2 * self.election_timeout_max

    @property
    def peers(self) -> tuple[int, ...]:
        """The other static voters."""
        return tuple(voter for voter in self.voters if voter != self.node_id)

    @property
    def majority(self) -> int:
        """The number of static voters that form a majority."""
        return len(self.voters) // 2 + 1

"""Decides the next set of voters. Each function raises KafkaError, with one line for the user.

A change adds or removes one voter, so that every majority of the new set overlaps every majority of the old
set (chapter 4 of Ongaro's thesis). REQUEST_TIMED_OUT means that the change may succeed a moment later.
"""

from collections.abc import Mapping
from uuid import UUID

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.quorum.identity import listed
from kraft.server.quorum.raft import guard
from kraft.server.quorum.voter_set import Voter, VoterSet

MAX_VOTERS = 9


class LeaderView(msgspec.Struct, frozen=True):
    """The leader's view of its quorum."""

    voters: VoterSet
    live: Mapping[int, Voter]
    """The leader, and the voters and learners that are linked and caught up, by node id."""
    is_new_leader: bool
    """Whether a live voter may not have replied to this leader yet."""


def adding(situation: LeaderView, node_id: int, directory_id: UUID) -> VoterSet:
    """The set with a learner that has caught up."""
    voters = _dynamic(situation)
    if (known := voters.get(node_id)) is not None:
        advice = "" if known.directory_id == directory_id else " with another directory. Remove that first"
        raise KafkaError(ErrorCode.DUPLICATE_VOTER, f"Controller {node_id} is already a voter{advice}.")
    if len(voters.voters) >= MAX_VOTERS:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"A quorum can have at most {MAX_VOTERS} voters. Remove a voter first."
        )
    learner = situation.live.get(node_id)
    if learner is None or learner.directory_id != directory_id:
        raise KafkaError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"Controller {node_id} has not caught up with the quorum, or has another directory id. "
            "Check that it is running, and that the active controller can reach it.",
        )
    return _with_live_majority(situation, voters.with_voter(learner), f"Adding controller {node_id}")


def removing(situation: LeaderView, node_id: int, directory_id: UUID) -> VoterSet:
    """The set without one voter."""
    voters = _dynamic(situation)
    known = voters.get(node_id)
    if known is None or known.directory_id != directory_id:
        detail = "" if known is None else " with this directory id"
        raise KafkaError(
            ErrorCode.VOTER_NOT_FOUND,
            f"Controller {node_id} is not a voter{detail}. The voters are {listed(voters.ids)}.",
        )
    if len(voters.voters) == 1:
        raise KafkaError(
            ErrorCode.VOTER_NOT_FOUND, f"Controller {node_id} is the last voter. Add another voter first."
        )
    return _with_live_majority(situation, voters.without(node_id), f"Removing controller {node_id}")


def made_dynamic(situation: LeaderView) -> VoterSet:
    """The static voters, with their directory ids and addresses."""
    if situation.voters.is_dynamic:
        return situation.voters
    ids = situation.voters.ids
    if missing := [node_id for node_id in ids if node_id not in situation.live]:
        raise KafkaError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"The quorum becomes dynamic when all its voters have caught up. It waits for {listed(missing)}.",
        )
    return VoterSet.dynamic(situation.live[node_id] for node_id in ids)


def _dynamic(situation: LeaderView) -> VoterSet:
    if not situation.voters.is_dynamic:
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "This quorum is static. Raise kraft.version to 1.")
    return situation.voters


def _with_live_majority(situation: LeaderView, voters: VoterSet, change: str) -> VoterSet:
    live = {node_id for node_id, member in situation.live.items() if guard.is_voter(voters, member)}
    if len(live) < voters.majority:
        raise KafkaError(
            ErrorCode.REQUEST_TIMED_OUT if situation.is_new_leader else ErrorCode.INVALID_REQUEST,
            f"{change} would leave no live majority: {len(live)} of {len(voters.voters)} voters. "
            f"Start or remove {listed(set(voters.ids) - live)} first.",
        )
    return voters

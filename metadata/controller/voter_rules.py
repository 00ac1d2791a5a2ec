"""Decides which changes of the voters the active controller makes unasked, and which controller is meant.

The quorum itself refuses unsafe changes. The errors are those of Kafka's requests (KIP-853, KIP-1312).
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final
from uuid import UUID

import msgspec

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.shell_words import shell_safe
from metadata.autopilot.votes import quorum_size
from metadata.levels import KRAFT_VERSION
from metadata.records import ControllerMark, ControllerMarkRecord
from metadata.roster import Roster, RosterEntry

Marks = Mapping[int, ControllerMarkRecord]
LEFT_AFTER: Final = 5.0
"""Seconds of silence after which a voter loses its vote to a learner that waits for one."""


class Promote(msgspec.Struct, frozen=True):
    """Make a learner a voter."""

    learner: RosterEntry


class RemoveLostVoter(msgspec.Struct, frozen=True):
    """Remove the voter of a lost directory, or one that has left."""

    voter: RosterEntry


VoterRepair = Promote | RemoveLostVoter | ControllerMarkRecord


def was_removed(marks: Marks, node_id: int, directory_id: UUID) -> bool:
    """Whether an administrator removed this controller. With another directory it is another controller."""
    record = marks.get(node_id)
    return record is not None and record.directory_id == directory_id and not is_returning(marks, node_id)


def is_returning(marks: Marks, node_id: int) -> bool:
    """Whether this controller must get back the vote that it lost with its disk."""
    return node_id in marks and marks[node_id].mark is ControllerMark.RETURNING


def find_learner(roster: Roster, node_id: int, directory_id: UUID | None) -> RosterEntry:
    """The learner to add; None stands for any directory. Raises KafkaError.

    REQUEST_TIMED_OUT means that a later roster may have the learner.
    """
    _check_dynamic(roster)
    if roster.voter(node_id) is not None:
        raise KafkaError(ErrorCode.DUPLICATE_VOTER, f"Controller {node_id} is already a voter.")
    learner = roster.learner(node_id)
    if learner is None:
        raise KafkaError(
            ErrorCode.REQUEST_TIMED_OUT,
            f"Controller {node_id} has not contacted the quorum. Start it with the controller role and "
            "controller.quorum.bootstrap.servers.",
        )
    if directory_id not in (None, learner.directory_id):
        raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"Controller {node_id} has another directory id.")
    return learner


def find_voter(roster: Roster, node_id: int, directory_id: UUID | None) -> RosterEntry:
    """The voter to remove; None stands for any directory. Raises KafkaError."""
    _check_dynamic(roster)
    voter = roster.voter(node_id)
    if voter is None:
        voters = ",".join(str(entry.node_id) for entry in roster.voters)
        raise KafkaError(
            ErrorCode.VOTER_NOT_FOUND, f"Controller {node_id} is not one of the voters {voters}."
        )
    if directory_id not in (None, voter.directory_id):
        raise KafkaError(ErrorCode.VOTER_NOT_FOUND, f"Voter {node_id} has another directory id.")
    return voter


def unregistration(roster: Roster, marks: Marks, node_id: int) -> ControllerMarkRecord | None:
    """The record that unregisters a controller, if one is needed. Raises KafkaError."""
    if roster.voter(node_id) is not None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Controller {node_id} is a voter. Remove it first.")
    record = marks.get(node_id)
    if record is not None and record.mark is not ControllerMark.UNREGISTERED:
        return ControllerMarkRecord(node_id, record.directory_id, ControllerMark.UNREGISTERED)
    if roster.learner(node_id) is None:
        raise KafkaError(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"Controller {node_id} is not registered.")
    return None


def due_repairs(roster: Roster, marks: Marks, applicants: Collection[int] = ()) -> Iterator[VoterRepair]:
    """The steps that are due, the most urgent first. `applicants` are the learners that ask to become voters.

    A voter that returns with another directory gets its vote back in four steps:

    1. It is marked as returning, so that the next active controller can continue.
    2. The voter of its lost directory is removed.
    3. It is promoted when it has caught up.
    4. The mark is cleared, like any mark of a voter.
    """
    ready = [
        learner
        for learner in roster.learners
        if learner.is_caught_up and roster.voter(learner.node_id) is None
    ]
    yield from (Promote(learner) for learner in ready if learner.is_returning)
    for voter in roster.voters:
        successor = roster.learner(voter.node_id)
        is_replaced = not voter.is_alive and successor is not None and successor.is_caught_up
        if is_replaced and is_returning(marks, voter.node_id):
            yield RemoveLostVoter(voter)
        elif is_replaced:
            yield ControllerMarkRecord(voter.node_id, voter.directory_id, ControllerMark.RETURNING)
        elif voter.node_id in marks:
            yield ControllerMarkRecord(voter.node_id, voter.directory_id, ControllerMark.NONE)
    for learner in ready:
        if learner.node_id in applicants and not learner.is_returning and not learner.was_removed:
            yield Promote(learner)


def next_odd_repair(roster: Roster, marks: Marks, applicants: Collection[int]) -> VoterRepair | None:
    """The next step of a quorum that keeps one, three or five voters.

    A voter that has left is removed once an applicant is ready to take its vote. The quorum then lacks a
    voter, and promotes the applicant. If the removed voter returns, it applies like any other learner.
    """
    voters = {voter.node_id for voter in roster.voters}
    left = [
        voter
        for voter in roster.voters
        if voter.silent_for >= LEFT_AFTER and voter.node_id != roster.leader_id
    ]
    is_even = len(voters) % 2 == 0
    has_room = len(voters) < quorum_size(len({*voters, *applicants}))
    promotions = [due for due in due_repairs(roster, marks, applicants) if isinstance(due, Promote)]
    if repair := next(due_repairs(roster, marks), None):
        return repair
    if promotions and left and not is_even:
        return RemoveLostVoter(left[0])
    return promotions[0] if promotions and has_room else None


def _check_dynamic(roster: Roster) -> None:
    if not roster.is_dynamic:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION,
            shell_safe(
                t"The quorum is static while {KRAFT_VERSION} is 0. "
                t"Run `kraft features upgrade {KRAFT_VERSION}`."
            ),
        )

"""The changes of the voters that the active controller makes unasked, and the errors of requests."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller import voter_rules
from metadata.controller.voter_rules import Promote, RemoveLostVoter, due_repairs
from metadata.image import EMPTY_IMAGE
from metadata.records import ControllerMark, ControllerMarkRecord
from metadata.replay import replay
from metadata.roster import Roster, RosterEntry
from metadata.snapshot import decode_snapshot, encode_snapshot

OLD = UUID(int=1)
NEW = UUID(int=2)
ONE, TWO, THREE = (RosterEntry(node_id, OLD, "host", node_id) for node_id in (1, 2, 3))
SILENT = replace(THREE, silent_for=60.0, is_caught_up=False)
EMPTIED = replace(THREE, directory_id=NEW)


def marked(mark: ControllerMark) -> dict[int, ControllerMarkRecord]:
    return {3: ControllerMarkRecord(3, OLD, mark)}


def test_a_voter_with_another_directory_gets_its_seat_back_in_four_steps() -> None:
    marks = marked(ControllerMark.RETURNING)
    returning = replace(EMPTIED, is_returning=True)
    assert list(due_repairs(Roster(1, (ONE, TWO, SILENT), (EMPTIED,)), {})) == [marks[3]]
    assert list(due_repairs(Roster(1, (ONE, TWO, SILENT), (returning,)), marks)) == [RemoveLostVoter(SILENT)]
    assert list(due_repairs(Roster(1, (ONE, TWO), (returning,)), marks)) == [Promote(returning)]
    assert list(due_repairs(Roster(1, (ONE, TWO, EMPTIED)), marks)) == [
        ControllerMarkRecord(3, NEW, ControllerMark.NONE)
    ]


@pytest.mark.parametrize(
    "roster",
    [
        Roster(1, (ONE, TWO, SILENT)),
        Roster(1, (ONE, TWO, THREE), (EMPTIED,)),
        Roster(1, (ONE, TWO, SILENT), (replace(EMPTIED, is_caught_up=False),)),
        Roster(1, (ONE, TWO), (replace(THREE, was_removed=True),)),
        Roster(1, (ONE, TWO), (replace(THREE, is_caught_up=False),)),
        Roster(1, (ONE,), (TWO,)),
    ],
    ids=["dead", "namesake of a live voter", "successor behind", "removed", "behind", "has not asked"],
)
def test_nothing_is_due(roster: Roster) -> None:
    assert list(due_repairs(roster, {}, applicants=[3])) == []


def test_a_learner_that_asks_is_promoted() -> None:
    assert list(due_repairs(Roster(1, (ONE,), (TWO, THREE)), {}, applicants=[3])) == [Promote(THREE)]


def test_an_odd_quorum_gives_the_vote_of_one_that_has_left_to_an_applicant() -> None:
    four = replace(THREE, node_id=4)

    def next_step(voters: tuple[RosterEntry, ...], learner: RosterEntry) -> object:
        return voter_rules.next_odd_repair(Roster(1, voters, (learner,)), {}, applicants=[4])

    assert next_step((ONE, TWO, SILENT), four) == RemoveLostVoter(SILENT)
    assert next_step((ONE, TWO), four) == Promote(four)
    assert next_step((ONE, TWO, SILENT), replace(four, is_caught_up=False)) is None
    assert next_step((ONE, TWO, replace(SILENT, silent_for=3.0)), four) is None
    assert next_step((ONE, TWO, THREE), four) is None
    assert next_step((ONE,), four) is None


def test_a_removal_outlasts_its_unregistration_and_a_snapshot_but_not_the_directory() -> None:
    removed = marked(ControllerMark.REMOVED)
    record = voter_rules.unregistration(Roster(1, (ONE,)), removed, 3)
    assert record is not None
    marks = decode_snapshot(encode_snapshot(replay(EMPTY_IMAGE, [removed[3], record], 0))).controller_marks
    assert [voter_rules.was_removed(marks, 3, each) for each in (OLD, NEW)] == [True, False]
    with pytest.raises(KafkaError) as caught:
        voter_rules.unregistration(Roster(1, (ONE,)), marks, 3)
    assert caught.value.code is ErrorCode.CONTROLLER_ID_NOT_REGISTERED

"""The autopilot's timers go on through the controllers' elections."""

from uuid import UUID

from metadata.autopilot.memory import AutopilotMemory
from metadata.roster import ALIVE_WITHIN, Roster, RosterEntry
from tests.metadata.autopilot.cluster import AutopilotCluster


def roster(term_age: float, *, is_third_up: bool = False) -> Roster:
    """Voter 3 is dead, which shows only as the term ages. Learner 4 catches up after the term's start."""
    voters = (
        RosterEntry(1, UUID(int=1), "", 0),
        RosterEntry(3, UUID(int=3), "", 0, 0.0 if is_third_up else term_age, is_third_up),
    )
    return Roster(1, voters, (RosterEntry(4, UUID(int=4), "", 0, 0.0, term_age > 0),))


def test_short_terms_add_up_to_a_lost_voter_and_a_steady_learner() -> None:
    memory = AutopilotMemory()
    settings = AutopilotCluster(1).situation().settings
    for began in range(0, 901, 3):
        memory.note_leadership(began, has_leader=True, is_active=True)
        assert not memory.standing(roster(0), settings, began).lost_controllers
        standing = memory.standing(roster(ALIVE_WITHIN), settings, began + ALIVE_WITHIN)
        assert standing.lost_controllers == ({3} if began == 900 else set())
        assert standing.steady_learners == ({4} if began >= 6 else set())
    memory.standing(roster(3, is_third_up=True), settings, 903)
    assert not memory.standing(roster(ALIVE_WITHIN), settings, 906).lost_controllers


def test_the_time_without_an_active_controller_does_not_count() -> None:
    cluster = AutopilotCluster(1, 2)
    memory = AutopilotMemory()
    cluster.fence(2)
    memory.observe(cluster.image, 0.0)
    memory.note_leadership(100, has_leader=False, is_active=False)
    memory.note_leadership(2000, has_leader=False, is_active=False)
    memory.note_leadership(5000, has_leader=True, is_active=True)
    assert memory.down_for(2, 5010) == 110


def test_a_standby_begins_again_after_what_may_have_been_an_outage() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    memory = AutopilotMemory()
    memory.note_leadership(0, has_leader=True, is_active=False)
    cluster.fence(2, 3)
    memory.observe(cluster.image, 0.0)
    cluster.heartbeat(3)
    memory.observe(cluster.image, 5000.0)
    assert memory.down_for(2, 5010) == 10

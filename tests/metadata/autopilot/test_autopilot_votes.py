"""The voters that the autopilot keeps, and the clocks by which nodes count as settled or lost."""

from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kafkawire.steps import run_to_end
from metadata.autopilot.decide import decide
from metadata.autopilot.memory import PROGRESS_INTERVAL, AutopilotMemory
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.situation import NodeStates
from metadata.autopilot.votes import is_promotion_due, next_vote_change, quorum_size
from metadata.controller.commands.autopilot_commands import SetDrain
from metadata.roster import Roster, RosterEntry
from tests.example_counts import scaled
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster


def seat(cluster: AutopilotCluster, voters: list[int]) -> None:
    """Make `voters` the voters, and all other live nodes learners."""

    def entry(node_id: int) -> RosterEntry:
        is_up = cluster.image.is_active(node_id)
        return RosterEntry(node_id, UUID(int=node_id), "", 0, 0.0 if is_up else 1000.0, is_up)

    learners = [each.broker_id for each in cluster.image.active_brokers() if each.broker_id not in voters]
    cluster.roster = Roster(voters[0], tuple(map(entry, voters)), tuple(map(entry, learners)))


def settle(cluster: AutopilotCluster, voters: list[int]) -> list[int]:
    """Change `voters` until the autopilot rests. Returns the promoted ids, and the demoted ids negated."""
    changes: list[int] = []
    seat(cluster, voters)
    while (change := cluster.plan().vote) is not None:
        assert len(changes) < 20
        changes.append(change.node_id if change.promotes else -change.node_id)
        (voters.append if change.promotes else voters.remove)(change.node_id)
        assert 2 * sum(map(cluster.image.is_active, voters)) > len(voters)
        seat(cluster, voters)
    return changes


@settings(max_examples=scaled(40))
@given(st.lists(st.sampled_from("abc"), min_size=1, max_size=8), st.integers(1, 7))
def test_any_quorum_ends_with_the_right_size_in_the_most_racks(racks: list[str], first: int) -> None:
    cluster = AutopilotCluster(*range(1, len(racks) + 1), racks=dict(enumerate(racks, 1)))
    voters = list(range(1, min(first, len(racks)) + 1))
    settle(cluster, voters)
    assert len(voters) == quorum_size(len(racks))
    assert len({racks[each - 1] for each in voters}) == min(len(voters), len(set(racks)))


@pytest.mark.parametrize(
    ("nodes", "seats", "changes"), [(4, 3, [-3, 4]), (5, 5, [-3, -5]), (6, 5, [-3, 6]), (3, 3, [])]
)
def test_a_lost_voter_goes_before_its_successor_comes(nodes: int, seats: int, changes: list[int]) -> None:
    cluster = AutopilotCluster(*range(1, nodes + 1))
    cluster.lose(3)
    assert settle(cluster, list(range(1, seats + 1))) == changes


@pytest.mark.parametrize("brokers", [(1, 2, 3, 4), (11,)], ids=["combined", "dedicated"])
def test_two_voters_stay_two_if_the_successor_of_the_third_dies(brokers: tuple[int, ...]) -> None:
    cluster = AutopilotCluster(*brokers)
    cluster.lose(*brokers[2:3])
    cluster.fence(*brokers[3:])
    cluster.roster = Roster(1, tuple(RosterEntry(each, UUID(int=each), "", 0) for each in (1, 2)))
    assert next_vote_change(cluster.situation()) is None


@pytest.mark.parametrize(("nodes", "is_due"), [(2, False), (3, True)])
@pytest.mark.parametrize("has_topic", [False, True])
def test_new_learners_get_their_votes_at_once_only_in_a_forming_cluster(
    nodes: int, is_due: bool, has_topic: bool
) -> None:
    cluster = AutopilotCluster(*range(1, nodes + 1))
    if has_topic:
        cluster.topic("t", 1)
    seat(cluster, [1])
    just_started = replace(cluster.situation(), standing=NodeStates())
    assert is_promotion_due(just_started) == is_due
    assert (next_vote_change(just_started) is not None) == (is_due and not has_topic)
    paused = replace(just_started.settings, is_paused=True)
    assert not is_promotion_due(replace(just_started, settings=paused))


def test_a_drain_takes_three_voters_to_one() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.ask(SetDrain(3))
    assert settle(cluster, [1, 2, 3]) == [-3, -2]


@pytest.mark.parametrize("enabled", ["true", "false"])
def test_a_drained_voter_goes_after_its_successor_has_come(enabled: str) -> None:
    cluster = AutopilotCluster(1, 2, 3, 4, autopilot_enable=enabled)
    cluster.ask(SetDrain(1))
    assert settle(cluster, [1, 2, 3]) == [4, -1]


def test_a_drained_voter_stays_where_it_is_needed() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.fence(3)
    cluster.ask(SetDrain(1))
    assert settle(cluster, [1, 2, 3]) == []
    assert [each.kind for each in cluster.plan().obstacles] == [ObstacleKind.NO_MAJORITY]
    cluster.roster = replace(cluster.roster, is_dynamic=False)
    assert [each.kind for each in cluster.plan().obstacles] == [ObstacleKind.FIXED_QUORUM]


def test_a_learner_that_an_operator_has_removed_gets_no_vote() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    seat(cluster, [1])
    second, third = cluster.roster.learners
    cluster.roster = replace(cluster.roster, learners=(second, replace(third, was_removed=True)))
    assert cluster.plan().vote is None


def test_a_lost_voter_does_not_count_while_it_lingers_as_a_learner() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4, 5)
    cluster.fence(5)
    seat(cluster, [1, 2, 3, 4, 5])
    *voters, dead = cluster.roster.voters
    cluster.roster = Roster(1, tuple(voters), (dead,))
    situation = cluster.situation()
    standing = AutopilotMemory().standing(cluster.roster, situation.settings, 0.0)
    change = run_to_end(decide(replace(situation, standing=standing)))[0].vote
    assert (change.node_id, change.promotes) == (4, False)


def test_a_broker_is_lost_after_its_time_outside_an_outage() -> None:
    cluster = AutopilotCluster(1, 2)
    memory = AutopilotMemory()
    cluster.fence(2)
    memory.observe(cluster.image, 0.0)
    situation = cluster.situation()
    survey = run_to_end(decide(situation))[1]

    def at(now: float) -> tuple[frozenset[int], frozenset[int]]:
        standing = memory.standing(None, situation.settings, now)
        return standing.settled, standing.lost

    assert [at(4), at(899), at(900)] == [(set(), set()), ({1}, set()), ({1}, {2})]
    memory.note_survey(survey, 900, has_outage=True)
    assert at(2000) == ({1}, set())
    memory.note_survey(survey, 2000, has_outage=False)
    assert [at(2899), at(2900)] == [({1}, set()), ({1}, {2})]


def test_the_rate_doubles_while_a_move_gets_no_nearer() -> None:
    cluster = AutopilotCluster(1)
    memory = AutopilotMemory()
    cluster.topic("t", 1, size=GIB)
    cluster.start(2, 3)
    cluster.steer()
    hastes = []
    for number, copied in enumerate([0, 100, 100, 100, 200]):
        sizes = {1: cluster.sizes, 2: {"t": {0: copied}}, 3: {}}
        survey = run_to_end(decide(replace(cluster.situation(), sizes=sizes)))[1]
        memory.note_survey(survey, number * PROGRESS_INTERVAL, has_outage=False)
        hastes.append(memory.haste)
    cluster.copy()
    memory.note_survey(run_to_end(decide(cluster.situation()))[1], 1000.0, has_outage=False)
    assert [*hastes, memory.haste] == [1, 1, 2, 4, 4, 1]

"""No acknowledged record with an intact copy is lost, and writes resume."""

import pytest

from chaos.cluster.simulation import ClusterResult
from chaos.damage import scenarios
from chaos.simulation.layers import run_seeds

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize(
    ("name", "harm"),
    [
        ("LOST_SEGMENTS", "remove a stopped broker's .log"),
        ("LOST_MANIFESTS", "harms mended"),
        ("RUNNING_ROT", "flip a running broker's .log"),
        ("FAILING_REPAIRS", "harms mended"),
        ("REVERTS", "a machine was reverted"),
        ("REVERTED_FOUNDERS", "the founder was reverted"),
        ("CLONES", "a machine was cloned"),
        ("WRONG_CLOCKS", "a machine started with a wrong clock"),
        ("JUMPING_CLOCKS", "a clock jumped ahead"),
    ],
)
def test_each_harm_takes_place_and_costs_no_record(name: str, harm: str) -> None:
    (outcome,) = run_seeds("damage", 0, 1, jobs=1, scenario=getattr(scenarios, name))
    assert isinstance(outcome, ClusterResult)
    assert outcome.problem is None
    assert harm in dict(outcome.exercised)


@pytest.mark.parametrize(
    ("first", "count"),
    [
        *(pytest.param(first, 40, marks=pytest.mark.simulation) for first in range(0, 120, 40)),
        *(pytest.param(first, 120, marks=pytest.mark.histories) for first in range(120, 1200, 120)),
    ],
)
def test_damage_on_every_replica_costs_no_record_with_an_intact_copy(first: int, count: int) -> None:
    outcomes = run_seeds("damage", first, count, jobs=1, scenario=scenarios.ALL_REPLICAS)
    assert [(each.seed, each.problem) for each in outcomes if each.problem is not None] == []


def test_a_clock_that_is_right_only_for_the_registration_expires_nothing() -> None:
    """In this history a broker starts with a wrong clock, which jumps ahead again after 0.15 s."""
    (outcome,) = run_seeds("damage", 270, 1, jobs=1)
    assert outcome.problem is None


def test_a_log_with_a_corrupt_epoch_and_no_repair_is_copied_anew() -> None:
    """In this history a follower's last batch and its epoch checkpoint are both flipped."""
    (outcome,) = run_seeds("damage", 219, 1, jobs=1)
    assert outcome.problem is None

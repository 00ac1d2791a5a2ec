"""While a majority of a partition's copies is intact, no acknowledged record is lost, and writes resume."""

from __future__ import annotations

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


def test_a_clock_that_is_right_only_for_the_registration_expires_nothing() -> None:
    """In this history a broker starts with a wrong clock, which jumps ahead again after 0.15 s."""
    (outcome,) = run_seeds("damage", 270, 1, jobs=1)
    assert outcome.problem is None


def test_a_log_with_a_corrupt_epoch_and_no_repair_is_copied_anew() -> None:
    """In this history a follower's last batch and its epoch checkpoint are both flipped."""
    (outcome,) = run_seeds("damage", 219, 1, jobs=1)
    assert outcome.problem is None

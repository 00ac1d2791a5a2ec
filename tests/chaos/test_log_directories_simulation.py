"""Histories in which brokers have two log directories, which fail and between which replicas move."""

import pytest

from chaos.cluster.plan import Plan
from chaos.cluster.scenarios import FAILING_DIRECTORIES, MOVING_LOGS
from chaos.simulation.layers import run_plan_in_worker

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.simulation)])
def test_directories_fail_and_return_and_nothing_is_lost(seed: int) -> None:
    result = run_plan_in_worker(Plan(seed, scenario=FAILING_DIRECTORIES))
    assert result.problem is None
    assert dict(result.exercised)["a failed directory returned"] > 0


def test_replicas_move_between_directories_and_nothing_is_lost() -> None:
    assert run_plan_in_worker(Plan(1, scenario=MOVING_LOGS)).problem is None

"""Histories in which disks fill up while nodes are killed and restarted."""

import pytest

from chaos.cluster.plan import Plan
from chaos.cluster.scenarios import FULL_DISKS
from chaos.simulation.layers import run_plan_in_worker

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.simulation)])
def test_nodes_run_on_full_disks_and_lose_nothing(seed: int) -> None:
    result = run_plan_in_worker(Plan(seed, scenario=FULL_DISKS))
    assert result.problem is None
    assert dict(result.exercised)["nodes that ran on a full disk"] > 0

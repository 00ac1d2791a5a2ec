"""Operator actions, such as restoring controllers and replacing disks, must lose no record."""

from __future__ import annotations

import pytest

from chaos.operations.history import HUGE_TOPIC
from chaos.simulation.layers import run_seeds
from chaos.simulation.scenario import Scenario

pytestmark = pytest.mark.cluster


@pytest.mark.simulation
def test_thousands_of_partitions_do_not_hold_up_a_writer() -> None:
    scenario = Scenario(
        {"controllers": 3, "brokers": 3, "partitions": 3, "flush": False}, operation=HUGE_TOPIC
    )
    (outcome,) = run_seeds("operations", 1, 1, jobs=1, scenario=scenario)
    assert outcome.problem is None


def test_one_seed_is_one_history() -> None:
    assert list(run_seeds("operations", 1, 1, jobs=1)) == list(run_seeds("operations", 1, 1, jobs=1))

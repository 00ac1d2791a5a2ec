"""Operator actions, such as restoring controllers and replacing disks, must lose no record."""

from __future__ import annotations

import pytest

from chaos.operations.history import HUGE_TOPIC, OPERATIONS
from chaos.simulation.layers import run_seeds
from chaos.simulation.scenario import Scenario

pytestmark = pytest.mark.cluster

HISTORIES = 3
"""Histories per operation."""


@pytest.mark.parametrize("number", range(len(OPERATIONS)), ids=OPERATIONS)
def test_no_record_is_lost(number: int) -> None:
    seeds = range(number, HISTORIES * len(OPERATIONS), len(OPERATIONS))
    outcomes = [next(run_seeds("operations", seed, 1, jobs=1)) for seed in seeds]
    assert [outcome for outcome in outcomes if outcome.problem is not None] == []


@pytest.mark.long
def test_thousands_of_partitions_do_not_hold_up_a_writer() -> None:
    scenario = Scenario(
        {"controllers": 3, "brokers": 3, "partitions": 3, "flush": False}, operation=HUGE_TOPIC
    )
    (outcome,) = run_seeds("operations", 1, 1, jobs=1, scenario=scenario)
    assert outcome.problem is None


def test_one_seed_is_one_history() -> None:
    assert list(run_seeds("operations", 1, 1, jobs=1)) == list(run_seeds("operations", 1, 1, jobs=1))

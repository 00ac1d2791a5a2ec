"""Operator actions, such as restoring controllers and replacing disks, must lose no record."""

from __future__ import annotations

import pytest

from chaos.operations.history import OPERATIONS
from chaos.simulation.layers import run_seeds

pytestmark = pytest.mark.cluster

HISTORIES = 3
"""Histories per operation."""


@pytest.mark.parametrize("number", range(len(OPERATIONS)), ids=OPERATIONS)
def test_no_record_is_lost(number: int) -> None:
    seeds = range(number, HISTORIES * len(OPERATIONS), len(OPERATIONS))
    outcomes = [next(run_seeds("operations", seed, 1, jobs=1)) for seed in seeds]
    assert [outcome for outcome in outcomes if outcome.problem is not None] == []


def test_one_seed_is_one_history() -> None:
    assert list(run_seeds("operations", 1, 1, jobs=1)) == list(run_seeds("operations", 1, 1, jobs=1))

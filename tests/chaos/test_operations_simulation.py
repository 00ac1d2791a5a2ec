"""Operator actions, such as restoring controllers and replacing disks, must lose no record."""

import pytest

from chaos.operations import costly_work
from chaos.operations.history import HUGE_TOPIC, LARGE_TOPIC, operation_of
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


@pytest.mark.simulation
def test_a_broker_that_sees_each_reply_late_keeps_its_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(costly_work, "FREE", 0)
    assert operation_of(7) == LARGE_TOPIC
    (outcome,) = run_seeds("operations", 7, 1, jobs=1)
    assert outcome.problem is None


@pytest.mark.simulation
def test_a_history_that_counts_its_calls_is_the_same_after_other_histories() -> None:
    assert operation_of(3) == LARGE_TOPIC
    *_, after_others = run_seeds("operations", 1, 3, jobs=1)
    assert list(run_seeds("operations", 3, 1, jobs=1)) == [after_others]


def test_one_seed_is_one_history() -> None:
    assert list(run_seeds("operations", 1, 1, jobs=1)) == list(run_seeds("operations", 1, 1, jobs=1))

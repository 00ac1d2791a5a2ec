"""Two simulated clusters, of which one mirrors the other."""

import pytest

from chaos.simulation.layers import run_seeds
from chaos.simulation.scenario import Scenario

pytestmark = pytest.mark.cluster


def test_one_seed_is_one_history_up_to_a_reversal() -> None:
    scenario = Scenario(rates={"every": {"kill": 4.0, "trim": 2.0}})
    (first,), (second,) = (run_seeds("mirrors", 1, 1, 1, scenario) for _ in range(2))
    assert first == second
    assert first.problem is None
    assert "reversal" in first.kinds
    assert {"copied batches checked", "compacted replicas compared"} <= dict(first.exercised).keys()

"""No record is lost or reordered while the scheduler has no time left, so that all work must queue."""

import pytest

from chaos.simulation.layers import run_seeds
from kraft.server.stepping import scheduler

pytestmark = [pytest.mark.cluster, pytest.mark.simulation]


@pytest.mark.parametrize(("layer", "count"), [("cluster", 4), ("replication", 6), ("disks", 1)])
def test_histories_hold_without_the_fast_path(monkeypatch, layer, count):
    monkeypatch.setattr(scheduler, "PASS_BUDGET", 0.0)
    assert [outcome for outcome in run_seeds(layer, 0, count, jobs=1) if outcome.problem is not None] == []

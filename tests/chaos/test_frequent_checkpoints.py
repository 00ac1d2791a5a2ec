"""No record is lost when recoveries begin at checkpoints. Other histories are too short to write one."""

import pytest

from chaos.simulation.layers import run_seeds
from logstore.recovery import checkpoint

pytestmark = [pytest.mark.cluster, pytest.mark.simulation]


@pytest.mark.parametrize(("layer", "count"), [("cluster", 3), ("disks", 1)])
def test_histories_hold_with_frequent_checkpoints(monkeypatch, layer, count):
    monkeypatch.setattr(checkpoint, "BATCHES_PER_CHECKPOINT", 3)
    assert [outcome for outcome in run_seeds(layer, 0, count, jobs=1) if outcome.problem is not None] == []

"""A cluster of fifty brokers keeps every invariant while brokers and controllers fail."""

import pytest

from chaos.cluster.machines.disconnects import Disconnect
from chaos.cluster.scenarios import small_cluster
from chaos.simulation.layers import run_seeds
from kraft.server.broker.cluster.broker_links import FEW_BROKERS

pytestmark = pytest.mark.cluster

FAULTS = {"kill": 2.0, "leave": 5.0, "pause": 6.0, "cut-peers": 8.0, "kill-controller": 12.0}
FIFTY_BROKERS = small_cluster(FAULTS, brokers=50, controllers=3, partitions=40, producers=2, readers=1)


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(0, marks=pytest.mark.simulation),
        *(pytest.param(seed, marks=pytest.mark.histories) for seed in range(1, 5)),
    ],
)
def test_fifty_brokers_lose_nothing(seed):
    (result,) = run_seeds("cluster", seed, 1, jobs=1, scenario=FIFTY_BROKERS)
    assert result.problem is None
    assert "kill" in result.kinds
    assert result.operations > 100


@pytest.mark.simulation
@pytest.mark.parametrize("disconnect", [Disconnect.NODE_PORT, Disconnect.PEERS])
def test_a_leader_is_replaced_when_its_resting_links_break(disconnect):
    scenario = small_cluster(
        {}, brokers=FEW_BROKERS + 1, producers=0, trial_disconnects=(disconnect,), lag=7.0
    )
    (result,) = run_seeds("cluster", 0, 1, jobs=1, scenario=scenario)
    assert result.problem is None

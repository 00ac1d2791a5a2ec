"""Scenarios of the damage layer. Each provokes some planted bugs within a few histories."""

from __future__ import annotations

from collections.abc import Mapping

from chaos.cluster.scenarios import small_cluster
from chaos.damage.files import FLIP, REMOVE, SHORTEN
from chaos.simulation.scenario import Scenario
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.files import LOG
from logstore.manifest import MANIFEST


def _small(faults: Mapping[str, float], *harms: str, repairs_fail: bool = False, **shape: object) -> Scenario:
    """Like `small_cluster`. With `harms`, only segments are damaged."""
    small = small_cluster(faults, **{"further_brokers": 0, "roll": 1.0, "scrub": None, **shape})
    damage = {"harms": harms, "rotting": (LOG,) if harms else (), "repairs_fail": repairs_fail}
    return Scenario(small.shape, {**small.rates, **damage})


_COMPACTED_QUEUE = ("key-writers", "queues", "compacted-queues")

LOST_SEGMENTS = _small({"damage-stopped": 1.5}, REMOVE)
LOST_COMPACTED_SEGMENTS = _small({"damage-stopped": 1.5}, REMOVE, producers=0, rare_clients=("key-writers",))
RUNNING_ROT = _small({"damage-running": 2.0}, FLIP)
DIVERGING_DAMAGED_LOGS = _small(
    {"damage-running": 0.3, "isolate": 1.0, "elect": 0.5}, SHORTEN, FLIP, min_isr=3, producers=3
)
FAILING_REPAIRS = _small({"damage-stopped": 1.5}, REMOVE, FLIP, repairs_fail=True)
REVERTS = _small({"revert": 1.0})
CLONES = _small({"clone": 2.0}, brokers=4, further_brokers=1)
WRONG_CLOCKS = _small({"wrong-clock": 2.0}, members=1)
JUMPING_CLOCKS = _small({"clock-jump": 2.0}, members=1, copiers=1)
MOVING_COMPACTED_LOGS = _small({"drain": 2.0, "kill": 3.0}, producers=0, rare_clients=("key-writers",))
COMPACTED_BACKLOGS = _small({}, producers=0, rare_clients=(*_COMPACTED_QUEUE, "backlogs"))
REVERTED_FOUNDERS = _small({"revert-founder": 1.0, "change-voters": 0.7})
FULL_QUEUES = _small({"no-space": 10.0}, producers=0, rare_clients=("queues", "backlogs"))
_LISTS = (LOG, MANIFEST, LEADER_EPOCHS)
_RESTARTS = _small({"damage-stopped": 0.7, "elect": 0.7, "cut-power": 3.0})
LOST_MANIFESTS = Scenario(_RESTARTS.shape, {**_RESTARTS.rates, "rotting": _LISTS})

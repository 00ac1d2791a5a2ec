"""Scenarios of the damage layer. Each provokes some planted bugs within a few histories."""

from collections.abc import Mapping

from chaos.cluster.scenarios import small_cluster
from chaos.damage.everywhere.conditions import ENTRIES, EVERYWHERE, KILLED, RUNNING, SEGMENTS, STOPPED
from chaos.damage.everywhere.harms import FOREIGN, HEADER_BIT, ZEROS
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


def _everywhere(state: str, *harms: str, **conditions: object) -> Scenario:
    """Harms to the segments of a plain topic's replicas, unless `conditions` differ."""
    plain = {"compacts": False, "expires": False, "deletes_records": False, "spares_cache": False}
    plain |= {"harms_groups": False}
    fixed = {"states": (state,), "harms": harms, "targets": (SEGMENTS,), "lagging": 0, "tail": 0}
    return Scenario({**plain, **fixed, **conditions}, operation=EVERYWHERE)


ALL_REPLICAS = Scenario(operation=EVERYWHERE)
KILLED_SINGLES = _everywhere(KILLED, FLIP, replicas=1, segment_batches=1000)
KILLED_REPLICAS = _everywhere(KILLED, FLIP, replicas=3, segment_batches=1000, tail=8, batches=8)
STOPPED_PAIRS = _everywhere(STOPPED, ZEROS, replicas=2, is_busy=True)
TORN_SINGLES = _everywhere(KILLED, FLIP, replicas=1, segment_batches=1000, tail=8, batches=8)
UNSYNCED_HEADERS = _everywhere(KILLED, HEADER_BIT, replicas=1, tail=8, batches=8)
LOST_HEADERS = _everywhere(
    KILLED, ZEROS, replicas=2, targets=(SEGMENTS, ENTRIES), most_harms=6, is_busy=True, segment_batches=1000
)
OLD_SIDE_FILES = _everywhere(KILLED, FLIP, harms_groups=True, is_busy=True)
MISSED_PURGES = _everywhere(
    STOPPED,
    FLIP,
    replicas=2,
    min_isr=1,
    lagging=1,
    compacts=True,
    segment_batches=4,
    batches=24,
    most_harms=1,
)
FOREIGN_PAGES = _everywhere(STOPPED, FOREIGN, replicas=2)
ROTTING_MEDIA = _everywhere(RUNNING, FLIP, replicas=2, spares_cache=True, is_interrupted=False)

"""Scenarios of the cluster layer. Each provokes some planted bugs within a few histories."""

from collections.abc import Mapping

from chaos.cluster.machines.disconnects import Disconnect
from chaos.simulation.scenario import Scenario
from logstore.checkpoints import LOG_STARTS

_SMALL = {
    "controllers": 1,
    "brokers": 3,
    "partitions": 1,
    "min_isr": 2,
    "flush": False,
    "producers": 1,
    "readers": 0,
    "members": 0,
    "copiers": 0,
    "rare_clients": (),
    "trial_disconnects": (),
}
_SINGLE_COPIES = {"flush": True, "replicas": 1, "partitions": 3}
"""No other replica hides what a broker loses."""


def small_cluster(faults: Mapping[str, float], **shape: object) -> Scenario:
    """Three brokers and one producer, unless `shape` differs. `faults` are mean intervals in seconds."""
    return Scenario(_SMALL | shape, {"every": faults, "down": 0.3, "lasting": 2.0})


def _rotting(scenario: Scenario, *kinds: str) -> Scenario:
    return Scenario(scenario.shape, {**scenario.rates, "rotting": kinds})


RESTARTS = small_cluster({"kill": 1.0, "one-way-cut": 1.0}, producers=3)
SHORT_ISR = small_cluster({"kill": 1.0, "elect": 0.5}, producers=6, latency=0.03)
ISOLATED_LEADERS = small_cluster({"isolate": 2.0}, producers=3, readers=1, lag=1.5)
ISOLATED_COORDINATORS = small_cluster({"isolate": 2.0, "kill-coordinators": 4.0}, members=2, copiers=2)
PAUSED_CLIENTS = small_cluster({"pause-client": 1.5}, producers=2, partitions=3, copiers=3, latency=0.03)
ZOMBIES = small_cluster({}, copiers=1, rare_clients=("zombies",), partitions=2, producers=2)
TORN_SEGMENTS = small_cluster({"bit-flip": 1.0, "power-cut": 1.0}, producers=3, roll=1.0)
POWER_LOSSES = small_cluster({"power-cut": 0.5, "isolate": 1.5}, min_isr=3, roll=None)
ROT = small_cluster({"bit-flip": 1.0, "elect": 1.0}, producers=2, readers=1)
FAILED_SYNCS = small_cluster({"failed-sync": 0.7, "power-cut-all": 6.0}, producers=3, **_SINGLE_COPIES)
FULL_DISKS = small_cluster({"no-space": 2.0, "kill": 4.0, "leave": 6.0}, producers=2, copiers=1, roll=1.0)
SLOW_COMMITS = small_cluster({"slow-disk": 1.0, "kill": 1.5})
NEW_TOPICS = small_cluster(
    {"elect": 9.0}, rare_clients=("new-topic-writers",), producers=0, brokers=4, latency=0.001
)
STARVED_GROUPS = small_cluster(
    {"pause-client": 3.0}, producers=0, partitions=3, rare_clients=("modern-members",)
)
RECREATED_TOPICS = small_cluster({"kill": 1.5}, rare_clients=("topic-recreators", "coordinator-kills"))
OLD_PRODUCERS = small_cluster({"reconnect": 1.0}, producers=0, rare_clients=("old-producers",))
LOST_MACHINES = small_cluster({"lose-machine": 2.0, "kill-controller": 15.0, "cut": 4.0}, partitions=3)
GROWING = small_cluster({"new-broker": 3.0, "kill": 8.0, "cut": 4.0}, brokers=1, partitions=3)
MOVING_SINGLES = small_cluster({"drain-for-good": 3.0, "kill": 8.0}, brokers=1, partitions=2)
ABSENCES = small_cluster({"stay-away": 2.0}, rare_clients=("key-writers",), producers=0, roll=1.0)
DRAINS = small_cluster({"drain": 2.0}, rare_clients=("key-writers",), producers=0, roll=1.0)
ROTTEN_FILES = small_cluster({"file-rot": 0.5}, rare_clients=("key-writers",), copiers=1, roll=1.0)
ROTTEN_TOPIC_IDS = _rotting(
    small_cluster({"outage-rot": 1.0}, producers=2, **_SINGLE_COPIES), "partition.metadata"
)
ROTTEN_ABORTS = _rotting(
    small_cluster({"file-rot": 0.5}, rare_clients=("key-writers",), producers=0), ".txnindex"
)
ROTTEN_CHECKPOINTS = _rotting(small_cluster({"file-rot": 0.3}), LOG_STARTS)
CHANGING_VOTERS = small_cluster({"change-voters": 0.7, "kill-controller": 12.0, "kill": 8.0})
FAILING_DIRECTORIES = small_cluster({"fail-directory": 0.5}, min_isr=1, partitions=3, producers=3)
MOVING_LOGS = small_cluster(
    {"move-logs": 0.5, "slow-disk": 3.0, "kill": 4.0}, producers=3, readers=1, roll=1.0
)
SWITCHED_FEATURES = small_cluster({"switch-features": 1.0, "kill": 1.0, "isolate": 3.0}, copiers=1)
LEADERS_WITHOUT_PEERS = small_cluster({}, producers=0, trial_disconnects=(Disconnect.PEERS,))
LEADERS_WITHOUT_PORT = small_cluster({}, producers=0, trial_disconnects=(Disconnect.NODE_PORT,), lag=7.0)
QUEUES = small_cluster({}, producers=0, rare_clients=("queues",))
QUEUE_FAILOVERS = small_cluster(
    {"kill": 2.0, "isolate": 4.0, "elect": 2.0}, producers=0, rare_clients=("queues",), latency=0.03
)
QUEUE_MAINTENANCE = small_cluster(
    {"leave": 3.0, "elect": 2.0, "reassign": 5.0},
    producers=0,
    partitions=2,
    rare_clients=("queues", "careful-workers"),
)
DEPOSED_QUEUE_LEADERS = small_cluster(
    {"late-metadata": 1.5, "elect": 1.0, "leave": 4.0, "pause": 4.0}, producers=0, rare_clients=("queues",)
)

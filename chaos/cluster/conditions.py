"""Cluster shape and fault rates of a history, all drawn from the seed."""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from chaos.cluster.machines.disconnects import Disconnect

CALM = 0.25
"""Fraction of histories without faults."""

FAULTS: Mapping[str, tuple[float, float, float]] = {
    "kill": (1.0, 8.0, 0.25),
    "kill-controller": (2.0, 10.0, 0.5),
    "power-cut": (2.0, 8.0, 0.4),
    "power-cut-all": (5.0, 15.0, 0.8),
    "pause": (2.0, 8.0, 0.5),
    "leave": (3.0, 12.0, 0.6),
    "cut": (1.0, 6.0, 0.4),
    "one-way-cut": (1.0, 6.0, 0.5),
    "partial-cut": (2.0, 8.0, 0.6),
    "isolate": (2.0, 8.0, 0.6),
    "delay": (2.0, 8.0, 0.6),
    "reconnect": (1.0, 5.0, 0.5),
    "slow-disk": (2.0, 8.0, 0.6),
    "full-disk": (4.0, 12.0, 0.75),
    "failed-sync": (3.0, 10.0, 0.7),
    "bit-flip": (3.0, 10.0, 0.7),
    "clock-step": (2.0, 8.0, 0.6),
    "add-topic": (3.0, 10.0, 0.7),
    "add-partitions": (3.0, 10.0, 0.7),
    "configure": (2.0, 8.0, 0.6),
    "elect": (2.0, 8.0, 0.6),
    "reassign": (3.0, 10.0, 0.6),
    "pause-client": (1.0, 6.0, 0.5),
}
"""Per fault kind: lowest and highest mean interval in seconds, and the fraction of histories without it."""

RARE_FAULTS: Mapping[str, tuple[float, float, float]] = {
    "late-metadata": (3.0, 10.0, 0.8),
    "replace-disk": (4.0, 12.0, 0.85),
    "kill-coordinators": (4.0, 12.0, 0.85),
    "starve": (6.0, 12.0, 0.9),
    "stay-away": (4.0, 12.0, 0.95),
    "drain": (4.0, 12.0, 0.92),
    "throttle": (3.0, 10.0, 0.8),
    "new-broker": (4.0, 10.0, 0.96),
    "lose-machine": (2.0, 6.0, 0.94),
    "drain-for-good": (4.0, 10.0, 0.96),
    "file-rot": (1.5, 5.0, 0.6),
    "outage-rot": (4.0, 10.0, 0.8),
    "controller-rot": (2.0, 8.0, 0.7),
    "change-voters": (0.7, 2.5, 0.87),
    "cut-clients": (6.0, 15.0, 0.88),
    "cut-peers": (6.0, 15.0, 0.85),
    "cut-port": (6.0, 15.0, 0.88),
    "no-space": (3.0, 10.0, 0.87),
    "fail-directory": (3.0, 8.0, 0.88),
    "move-logs": (1.0, 5.0, 0.88),
}
"""Like `FAULTS`. Each kind has its own random generator, so adding a kind changes few histories."""

AUTOPILOT_KINDS = ("new-broker", "lose-machine", "drain-for-good")
"""The autopilot is on in a history with one of these kinds."""
WITHOUT_AUTOPILOT = (
    "reassign",
    "drain",
    "stay-away",
    "change-voters",
    "controller-rot",
    "fail-directory",
    "move-logs",
)
"""Kinds that count on the first brokers or on the first voters, and that the autopilot therefore replaces."""

WITH_COMPACTION: Mapping[str, tuple[float, float, float]] = {
    "stay-away": (2.0, 6.0, 0.4),
    "drain": (2.0, 6.0, 0.4),
    "throttle-cleaner": (4.0, 12.0, 0.7),
}
"""Replaces entries of `RARE_FAULTS` in histories with key writers."""

GENTLE = 0.4
"""Fraction of histories with key writers in which elections replace `FAULTS`. The cleaner then does more."""

DISCONNECT_TRIALS = 0.5
"""Fraction of histories that end with a disconnect under which partitions must take writes."""
PATIENT_LAG = 7.0
"""Seconds of `replica.lag.time.max.ms` for such a disconnect with `min.insync.replicas` 1.

Like the default, the value exceeds the time in which a disconnect is noticed. Otherwise a leader would drop
its followers first, and no other replica could be elected safely.
"""

RARE_CLIENTS: Mapping[str, float] = {
    "topic-recreators": 0.25,
    "new-topic-writers": 0.1,
    "old-producers": 0.06,
    "modern-members": 0.08,
    "coordinator-kills": 0.3,
    "limit-writers": 0.04,
    "zombies": 0.05,
    "key-writers": 0.3,
    "queues": 0.12,
}
"""Rarer kinds of clients, and the share of histories that have them.

- Topic recreators delete and recreate a topic.
- New-topic writers create topics, and write a transaction to each at once.
- Coordinator kills need topic recreators: the group coordinators are killed just before the topic is deleted.
- Zombies need copiers: they freeze until their session has expired.
- Key writers write transactions and tombstones to a compacted topic. Only their histories run the cleaner.
- Queues have a topic, a writer and workers of their own.
"""


@dataclass(frozen=True, slots=True)
class ClusterShape:
    """The cluster of one history. Times are seconds."""

    controllers: int
    brokers: int
    partitions: int
    min_isr: int
    flush: bool
    """Every batch is synced before it is acknowledged, so that it survives any power loss."""
    roll: float | None
    """Seconds after which a segment is rolled."""
    lag: float
    latency: float
    producers: int
    readers: int
    members: int
    copiers: int
    index_interval: int
    """Bytes of log between two entries of its indexes."""
    rare_clients: tuple[str, ...] = ()
    """Keys of `RARE_CLIENTS`, and kinds that only other layers draw."""
    trial_disconnects: tuple[Disconnect, ...] = ()
    """The disconnects that the trial of `availability` chooses from. Empty in a history without the trial."""
    further_brokers: int = 0
    """How many of the `brokers` are second processes. The last brokers share the machines of the first."""
    scrub: float | None = None
    """Seconds between two verifications of all logs. None stands for the default, a week."""
    replicas: int = 3
    """The replication factor of the writers' topic."""
    fetch_bytes: int | None = None
    """The value of `replica.fetch.max.bytes`. None stands for the default."""

    @property
    def process_of(self) -> dict[int, int]:
        """The node of each further broker."""
        nodes = self.brokers - self.further_brokers
        return {nodes + node: node for node in range(1, self.further_brokers + 1)}

    @property
    def compacts(self) -> bool:
        """Whether the cleaner runs."""
        return "key-writers" in self.rare_clients

    def settings(self) -> dict[str, str]:
        """The nodes' configuration."""
        settings = {
            "coordinator.checkpoint.interval.records": "10",
            "offsets.topic.num.partitions": "2",
            "transaction.state.log.num.partitions": "2",
            "group.initial.rebalance.delay.ms": "0",
            "group.min.session.timeout.ms": "500",
            "broker.heartbeat.interval.ms": "900",
            "broker.session.timeout.ms": "2000",
            "min.insync.replicas": str(self.min_isr),
            "default.replication.factor": "3",
            "log.cleaner.enable": "false",
            "log.index.interval.bytes": str(self.index_interval),
            "replica.lag.time.max.ms": str(round(self.lag * 1000)),
            "replica.fetch.wait.max.ms": str(round(self.lag * 600)),
            "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
        }
        if self.roll is not None:
            settings["log.roll.ms"] = str(round(self.roll * 1000))
        if self.scrub is not None:
            settings["log.scrub.interval.ms"] = str(round(self.scrub * 1000))
        if self.fetch_bytes is not None:
            settings["replica.fetch.max.bytes"] = str(self.fetch_bytes)
        if self.flush:
            settings["log.flush.interval.messages"] = "1"
        return settings

    @staticmethod
    def quorum() -> dict[str, float]:
        """Quorum timings, slower than on real machines, where heartbeats are cheap."""
        return {
            "election_timeout_min": 1.2,
            "election_timeout_max": 2.4,
            "heartbeat_interval": 0.39,
            "check_quorum_timeout": 1.1,
        }


@dataclass(frozen=True, slots=True)
class FaultRates:
    """Fault rates and durations of a history, in seconds."""

    every: Mapping[str, float]
    """Mean time between two faults of a kind; kinds that are missing do not happen."""
    down: float
    """Mean downtime of a dead process."""
    lasting: float
    """Mean duration of disconnects, pauses and similar faults."""
    rotting: tuple[str, ...] = ()
    """The kinds of files that `bit_flips` damages. Empty stands for all kinds."""
    harms: tuple[str, ...] = ()
    """What `chaos.damage` does to a file. Empty stands for everything."""
    repairs_fail: bool = False
    """Whether `chaos.damage` makes every segment too large for a repair."""


def draw_shape(rng: random.Random) -> ClusterShape:
    """Draw a random cluster shape."""
    return ClusterShape(
        controllers=rng.choice((1, 1, 3)),
        brokers=rng.choice((3, 3, 3, 4)),
        partitions=rng.choice((1, 2, 3)),
        min_isr=rng.choice((1, 2, 2, 2)),
        flush=rng.random() < 0.25,
        roll=rng.choice((None, None, 1.0, 4.0)),
        lag=rng.choice((1.5, 3.0)),
        latency=rng.choice((0.001, 0.003, 0.01)),
        producers=rng.choice((1, 2, 2)),
        readers=rng.choice((0, 1)),
        members=rng.choice((0, 0, 2, 3)),
        copiers=rng.choice((0, 1, 2)),
        index_interval=rng.choice((300, 4096)),
    )


def with_rare_clients(shape: ClusterShape, chance: Callable[[str], random.Random]) -> ClusterShape:
    """The shape with its rarer clients. Topic recreators bring a writer and a reader, in place of others."""
    kinds = tuple(kind for kind, share in RARE_CLIENTS.items() if chance(kind).random() < share)
    if "topic-recreators" in kinds:
        shape = replace(shape, producers=1, readers=0, copiers=0)
    if "key-writers" in kinds:
        shape = replace(shape, producers=1, readers=0, copiers=min(1, shape.copiers), roll=1.0)
    return replace(shape, rare_clients=kinds)


def with_trial(shape: ClusterShape, rng: random.Random) -> ClusterShape:
    """The shape with or without a trial of its availability."""
    if rng.random() >= DISCONNECT_TRIALS:
        return shape
    return replace(
        shape, trial_disconnects=tuple(Disconnect), lag=PATIENT_LAG if shape.min_isr == 1 else shape.lag
    )


def draw_rates(rng: random.Random) -> FaultRates:
    """Draw random fault rates: some kinds are disabled, others are very frequent."""
    every = {}
    calm = rng.random() < CALM
    for kind, (low, high, missing) in FAULTS.items():
        mean = rng.uniform(low, high)
        present = rng.random() >= missing
        if present and not calm:
            every[kind] = mean
    return FaultRates(every, down=rng.uniform(0.1, 2.0), lasting=rng.uniform(0.2, 3.0))


def with_rare_faults(
    rates: FaultRates, shape: ClusterShape, chance: Callable[[str], random.Random]
) -> FaultRates:
    """Add the rarer fault kinds, unless the history is fault-free."""
    every = dict(rates.every)
    if shape.compacts and every and chance("gentle").random() < GENTLE:
        every = {"elect": 8.0}
    for kind, (low, high, missing) in {**RARE_FAULTS, **(WITH_COMPACTION if shape.compacts else {})}.items():
        rng = chance(f"whether {kind}")
        if rates.every and rng.random() >= missing:
            every[kind] = rng.uniform(low, high)
    if not every.keys().isdisjoint(AUTOPILOT_KINDS):
        every = {kind: mean for kind, mean in every.items() if kind not in WITHOUT_AUTOPILOT}
    return replace(rates, every=every)
